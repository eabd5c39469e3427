package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/dev"
	"weida/cmd/weida/internal/nodefile"
)

// devSetup holds the flags with which dev prepares a cluster for an application.
type devSetup struct {
	listen, amqp, user, password string
	files                        []string
	yes                          bool
}

func (s *devSetup) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.listen, "listen", "", "loopback `ADDRESS` of n1's messaging and admin ports; further nodes take the "+
		"next ports")
	f.StringVar(&s.amqp, "amqp", "", "`ADDRESS` of n1's AMQP listener; beyond loopback it needs --password")
	f.StringVar(&s.user, "user", "app", "with --password: the `NAME` of the login")
	f.StringVar(&s.password, "password", "", "create an admin login for AMQP with this `PASSWORD`")
	f.StringArrayVar(&s.files, "apply", nil, "apply the manifests in this `FILE` or directory at each start; can be "+
		"repeated")
}

// flagsFromEnvironment gives each flag that the command line lacks the value of WEIDA_DEV_NAME, if that is not empty.
func flagsFromEnvironment(cmd *cobra.Command, names ...string) error {
	for _, name := range names {
		variable := "WEIDA_DEV_" + strings.ToUpper(name)
		if value := os.Getenv(variable); value != "" && !cmd.Flags().Changed(name) {
			if err := cmd.Flags().Set(name, value); err != nil {
				return fmt.Errorf("%s: %w; nothing was started", variable, err)
			}
		}
	}
	return nil
}

// complete checks the flags, reads the manifests, and fills in their part of the options.
func (s *devSetup) complete(o *dev.Options) (err error) {
	if o.Listen, err = parseListenAddress("--listen", s.listen); err != nil {
		return err
	}
	if o.AMQP, err = parseListenAddress("--amqp", s.amqp); err != nil {
		return err
	}
	var all []*adminclient.Manifest
	if len(s.files) > 0 {
		if all, err = readManifests(s.files); err != nil {
			return err
		}
	}
	for _, m := range all {
		var spec control.QueueSpec
		hasReplicas := m.Kind == control.KindQueue || m.Kind == control.KindPool
		if hasReplicas && json.Unmarshal(m.Spec, &spec) == nil && spec.Replicas > o.Largest.Replicas {
			o.Largest = dev.Queue{Kind: m.Kind, Name: m.Name, Replicas: spec.Replicas}
		}
	}
	if s.password != "" {
		if invalid := control.ValidateClient(s.user, s.login(control.ClientSpec{})); invalid != nil {
			return fmt.Errorf("--user: %s; nothing was started", invalid.Message)
		}
		o.User, o.NoGuest = s.user, s.user == "guest"
	}
	if len(all) == 0 && s.password == "" {
		return nil
	}
	o.Setup = func(ctx context.Context, a *adminclient.Client) error {
		if s.yes {
			ctx = adminclient.WithConsent(ctx)
		}
		if err := apply.AtStart(ctx, a, all, o.Stderr); err != nil || s.password == "" {
			return err
		}
		return s.applyLogin(adminclient.WithConsent(ctx), a) // the flag names the password, also an earlier one
	}
	return nil
}

// devToken is the name of the token that holds the password.
const devToken = "dev"

// login returns a client's spec with the role admin and the password. The client keeps its key and its other tokens.
func (s *devSetup) login(now control.ClientSpec) control.ClientSpec {
	hash := control.HashToken(s.password)
	others := slices.DeleteFunc(now.Tokens, func(t control.Token) bool { return t.Name == devToken || t.Hash == hash })
	// This hash is of no public key, so no key has it.
	noKey := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("no key; made by dev: "+s.user)))
	return control.ClientSpec{
		Fingerprint: cmp.Or(now.Fingerprint, noKey), Role: control.AdminRole,
		Tokens: append(others, control.Token{Name: devToken, Hash: hash}),
	}
}

func (s *devSetup) applyLogin(ctx context.Context, a *adminclient.Client) error {
	var now control.ClientSpec
	it, err := a.Get(ctx, control.KindClient, s.user)
	if err == nil {
		err = json.Unmarshal(it.Spec, &now)
	}
	if err == nil || adminclient.HasCode(err, wire.NoSuchResource) {
		_, err = a.Apply(ctx, adminclient.NewManifest(control.KindClient, s.user, s.login(now)), adminclient.ChangeOptions{})
	}
	if err != nil {
		return fmt.Errorf("%s: %w", wording.Resource(control.KindClient, s.user), err)
	}
	return nil
}

// parseListenAddress reads HOST:PORT, or nothing. Unlike a node's own address, it may name all interfaces.
func parseListenAddress(flag, text string) (nodefile.Address, error) {
	if text == "" {
		return nodefile.Address{}, nil
	}
	host, digits, err := net.SplitHostPort(text)
	port, portErr := strconv.ParseUint(digits, 10, 16)
	if err != nil || portErr != nil || host == "" || port == 0 {
		return nodefile.Address{}, fmt.Errorf("%s: %q is not of the form HOST:PORT, such as 127.0.0.1:5672; nothing was "+
			"started", flag, text)
	}
	return nodefile.Address{Host: host, Port: int(port)}, nil
}
