// Package container runs the node of the image for development and tests. The node takes the place of RabbitMQ's
// image, so it reads that image's variables and files. docs/reference/deployment.md describes them.
package container

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"weida/broker/api/wording"
	"weida/broker/control/password"
	"weida/broker/rabbit/rabbitspec"
)

// guest is the name and the password of RabbitMQ's default login.
const guest = "guest"

// settings are what RabbitMQ's variables and configuration files say.
type settings struct {
	root      string            // the directory in which absolute paths begin
	variables map[string]string // those that are not empty

	user, password     string // "" if nothing states it
	amqpHost, amqpPort string // the host "" is every interface
	listener           string // the key that has set them, or ""
	httpHost, httpPort string
	definitions        string   // a file or a directory, or ""
	notes              []string // for the log
}

// errIgnored says that a setting has no effect here.
var errIgnored = errors.New("the setting is ignored")

// keyOfVariable has the variables that stand for a key of rabbitmq.conf.
var keyOfVariable = map[string]string{
	"RABBITMQ_DEFAULT_USER":    "default_user",
	"RABBITMQ_DEFAULT_PASS":    "default_pass",
	"RABBITMQ_DEFAULT_VHOST":   "default_vhost",
	"RABBITMQ_NODE_PORT":       "listeners.tcp.default",
	"RABBITMQ_NODE_IP_ADDRESS": "listeners.tcp.ip",
}

// The variables that name files, and the one with arguments for Erlang.
const (
	configFile      = "RABBITMQ_CONFIG_FILE"
	configFiles     = "RABBITMQ_CONFIG_FILES"
	advancedFile    = "RABBITMQ_ADVANCED_CONFIG_FILE"
	erlangArguments = "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"
)

// readSettings reads the files first, because a variable wins over them. An empty variable counts as absent.
func readSettings(root string, environment []string) (*settings, error) {
	s := &settings{root: root, variables: make(map[string]string), amqpPort: "5672", httpPort: "15672"}
	for _, entry := range environment {
		name, value, _ := strings.Cut(entry, "=")
		if value != "" {
			s.variables[name] = value
		}
	}
	if err := s.readFiles(); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(s.variables)) {
		if err := s.takeVariable(name, s.variables[name]); errors.Is(err, errIgnored) {
			s.note("the variable %s is ignored", name)
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if s.amqpPort == s.httpPort && s.amqpPort != "0" {
		return nil, fmt.Errorf("AMQP and HTTP both have the port %s; give each its own", s.amqpPort)
	}
	return s, nil
}

func (s *settings) takeVariable(name, value string) error {
	switch key, known := keyOfVariable[name]; {
	case known:
		return s.take(key, value)
	case name == erlangArguments:
		return s.takeErlang(name, value)
	case name == "RABBITMQ_DEFAULT_USER_FILE", name == "RABBITMQ_DEFAULT_PASS_FILE":
		// Ignoring it would open the node to guest.
		return fmt.Errorf("this image does not read it, and neither does RabbitMQ's; set %s, or mount a file with "+
			"default_user and default_pass in /etc/rabbitmq/conf.d", strings.TrimSuffix(name, "_FILE"))
	case name == configFile, name == configFiles, name == advancedFile, !strings.HasPrefix(name, "RABBITMQ_"):
		return nil
	}
	return errIgnored
}

// take applies a key of rabbitmq.conf. It returns errIgnored for one that has no counterpart.
func (s *settings) take(key, value string) (err error) {
	switch key {
	case "default_user":
		s.user = value
		err = checkUser(value)
	case "default_pass":
		s.password = value
		err = password.Check(value)
	case "default_vhost": // every virtual host exists
		_, err = rabbitspec.PrefixOf(value)
	case "listeners.tcp":
		err = errors.New("this image serves only plain AMQP, so it needs that listener; for TLS, use the production image")
	case "listeners.tcp.ip":
		s.amqpHost = hostOf(value)
		err = checkHost(value)
	case "management.tcp.port", "management.listener.port":
		s.httpPort = value
		err = checkPort(value)
	case "management.tcp.ip", "management.listener.ip":
		s.httpHost = hostOf(value)
		err = checkHost(value)
	case "load_definitions", "management.load_definitions", "definitions.local.path":
		s.definitions = s.path(value)
	default:
		if strings.HasPrefix(key, listenerPrefix) {
			err = s.takeListener(key, value)
		} else if alwaysSo[key] != value {
			err = errIgnored
		}
	}
	return err
}

// alwaysSo has the settings that say what the image does anyway.
var alwaysSo = map[string]string{
	"loopback_users": "none", "loopback_users.guest": "false", "log.console": "true",
	"definitions.import_backend": "local_filesystem", "management.listener.ssl": "false",
}

func checkPort(text string) error {
	if _, err := strconv.ParseUint(text, 10, 16); err != nil {
		return fmt.Errorf("%.80q is not a port, such as 5672", text)
	}
	return nil
}

func checkHost(text string) error {
	if _, err := netip.ParseAddr(text); err != nil && text != "" {
		return fmt.Errorf("%.80q is not an IP address, such as 0.0.0.0", text)
	}
	return nil
}

func (s *settings) path(name string) string { return filepath.Join(s.root, name) }

func (s *settings) note(format string, args ...any) {
	s.notes = append(s.notes, wording.Printable(fmt.Sprintf(format, args...)))
}
