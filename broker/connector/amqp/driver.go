package amqp

import (
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// Driver implements driver.Driver.
type Driver struct{}

// Protocol implements driver.Driver.
func (Driver) Protocol() string { return "amqp" }

// The values of policy.sasl.
const (
	saslPlain     = "plain"
	saslExternal  = "external"
	saslAnonymous = "anonymous"
)

// messageMaxDefault is the default of policy.maxMessageBytes.
const messageMaxDefault = 128 << 20

// remote is one node of an AMQP 1.0 broker.
type remote struct {
	source       bool
	secure       bool
	host         string
	hostPort     string
	vhost        string // RabbitMQ's virtual host, or "" for its default
	terminus     string // the address of the link's source or target
	capabilities []string
	sasl         string // "" lets the credentials decide
	durable      bool
	messageMax   uint64 // of a source's encoded messages, in bytes; 0 for a sink

	// refusal is set when a source has refused a message that it would refuse again.
	refusal atomic.Pointer[refusal]
}

// Parse implements driver.Driver.
func (Driver) Parse(spec driver.Spec) (driver.Remote, error) {
	r := &remote{source: spec.Source, durable: true}
	if r.source {
		r.messageMax = messageMaxDefault
	}
	if err := r.parseAddress(spec.Address); err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(spec.Policy)) {
		if why := r.setPolicy(key, spec.Policy[key]); why != "" {
			return nil, &driver.SpecError{Field: "spec.policy." + key, Why: why}
		}
	}
	if r.terminus == "" {
		return nil, &driver.SpecError{
			Field: "spec.policy." + r.terminusKey(),
			Why:   "is required; write the AMQP address of the queue, such as /queues/orders for RabbitMQ",
		}
	}
	return r, nil
}

// terminusKey returns the policy key that has the link's address.
func (r *remote) terminusKey() string {
	if r.source {
		return "source"
	}
	return "target"
}

// parseAddress never repeats the address in its error, because an invalid address may contain a password.
func (r *remote) parseAddress(address string) error {
	invalid := &driver.SpecError{Field: "spec.address", Why: "must be amqp://HOST[:PORT][/VHOST], or amqps:// for TLS"}
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.ContainsAny(address, "?#") {
		return invalid
	}
	port, ok := map[string]string{"amqp": "5672", "amqps": "5671"}[u.Scheme]
	if !ok {
		return invalid
	}
	if u.Port() != "" {
		if n, err := strconv.ParseUint(u.Port(), 10, 16); err != nil || n == 0 {
			return invalid
		}
		port = u.Port()
	}
	r.secure, r.host, r.hostPort = u.Scheme == "amqps", u.Hostname(), net.JoinHostPort(u.Hostname(), port)
	if r.vhost = strings.TrimPrefix(u.Path, "/"); !utf8.ValidString(r.vhost) {
		return invalid
	}
	return nil
}

// setPolicy returns why a key or its value is invalid, or "".
func (r *remote) setPolicy(key, value string) string {
	switch {
	case key == r.terminusKey():
		r.terminus = value
	case key == "capabilities":
		for name := range strings.SplitSeq(value, ",") {
			if name = strings.TrimSpace(name); name == "" || !isASCII(name) {
				return "must be a comma-separated list of ASCII names, such as queue"
			}
			r.capabilities = append(r.capabilities, name)
		}
	case key == "sasl":
		if value != saslPlain && value != saslExternal && value != saslAnonymous {
			return "must be plain, external or anonymous"
		}
		if value == saslExternal && !r.secure {
			return "can be external only with an amqps:// address"
		}
		r.sasl = value
	case key == "durable" && !r.source:
		if value != "true" && value != "false" {
			return `must be "true" or "false"`
		}
		r.durable = value == "true"
	case key == "maxMessageBytes" && r.source:
		n, err := strconv.ParseUint(value, 10, 31)
		if err != nil || n == 0 {
			return "must be a number of bytes from 1 to 2147483647"
		}
		r.messageMax = n
	case r.source:
		return "is unknown; the keys of an amqp source are source, capabilities, maxMessageBytes and sasl"
	default:
		return "is unknown; the keys of an amqp sink are target, capabilities, durable and sasl"
	}
	return ""
}

// Bounds implements driver.Remote. AMQP 1.0 has no way to ask for more, so every link has this evidence and loss.
func (r *remote) Bounds() driver.Guarantee {
	if r.source {
		return driver.Guarantee{
			Losses: []string{driver.LossDuplicates},
			Basis:  "An AMQP 1.0 message has no position, so a message whose accepted outcome is lost is stored again.",
		}
	}
	return driver.Guarantee{
		Evidence: wire.Accepted(),
		Losses:   []string{driver.LossDuplicates, driver.LossRestart},
		Basis:    "The AMQP 1.0 outcome accepted says nothing about a disk or about replicas.",
	}
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}
