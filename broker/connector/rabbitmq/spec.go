package rabbitmq

import (
	"cmp"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// shortMax is the size limit of an AMQP short string. The client library truncates longer ones without an error.
const shortMax = 255

// Driver implements driver.Driver.
type Driver struct{}

// Protocol returns "rabbitmq".
func (Driver) Protocol() string { return "rabbitmq" }

// remote is a parsed spec.
type remote struct {
	source     bool
	host, port string
	tls        bool
	vhost      string
	queue      string // empty for a sink with an exchange
	exchange   string
	routingKey string
	messageKey bool   // a message's own key replaces routingKey
	management string // URL without a final slash, or empty
	startAt    uint64 // a stream's offset
	hasStartAt bool

	bodyLimit atomic.Pointer[bodyLimit] // passed from one sink to the next
	// undecodable says that a source has ended with errUndecodable. No other one connects, because a quorum queue would
	// count each attempt against all prefetched messages. The remedy is another spec, which has a new remote.
	undecodable atomic.Bool
}

// Parse checks a spec. Its errors repeat no value, because a value may contain a password.
func (Driver) Parse(spec driver.Spec) (driver.Remote, error) {
	r := &remote{source: spec.Source}
	if err := r.parseAddress(spec.Address); err != nil {
		return nil, err
	}
	known, parse := []string{"queue", "exchange", "routingKey", "routeByKey", "managementURL"}, r.parseSink
	if spec.Source {
		known, parse = []string{"queue", "startAt"}, r.parseSource
	}
	for _, key := range slices.Sorted(maps.Keys(spec.Policy)) {
		if !slices.Contains(known, key) {
			return nil, policyError(key, "is unknown; in this direction rabbitmq has "+strings.Join(known, ", "))
		}
		if key != "managementURL" && len(spec.Policy[key]) > shortMax {
			return nil, policyError(key, "must have at most 255 bytes")
		}
	}
	if err := parse(spec.Policy); err != nil {
		return nil, err
	}
	return r, nil
}

func policyError(key, why string) error {
	return &driver.SpecError{Field: "spec.policy." + key, Why: why}
}

// parseURL accepts a URL with a host and one of two schemes, and without a user, a query or a fragment.
func parseURL(text, plain, secure string) (*url.URL, bool) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != plain && u.Scheme != secure || u.Hostname() == "" || strings.ContainsAny(text, "@?#") {
		return nil, false
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	return u, u.Port() == "" || err == nil && port > 0
}

func (r *remote) parseAddress(address string) error {
	u, ok := parseURL(address, "amqp", "amqps")
	if !ok || strings.Count(u.EscapedPath(), "/") > 1 || len(u.Path) > shortMax+1 {
		return &driver.SpecError{
			Field: "spec.address",
			Why:   "must be amqp://HOST[:PORT][/VHOST] or amqps://HOST[:PORT][/VHOST], with %2F for a slash in VHOST",
		}
	}
	r.host, r.port, r.tls, r.vhost = u.Hostname(), u.Port(), u.Scheme == "amqps", strings.TrimPrefix(u.Path, "/")
	r.port = cmp.Or(r.port, map[string]string{"amqp": "5672", "amqps": "5671"}[u.Scheme])
	r.vhost = cmp.Or(r.vhost, "/")
	return nil
}

func (r *remote) address() string { return net.JoinHostPort(r.host, r.port) }

func (r *remote) parseSource(policy map[string]string) error {
	if r.queue = policy["queue"]; r.queue == "" {
		return policyError("queue", "is required: the name of the RabbitMQ queue or stream")
	}
	if text, ok := policy["startAt"]; ok && text != "begin" {
		offset, err := strconv.ParseUint(text, 10, 64)
		if err != nil || offset > offsetMax {
			return policyError("startAt", "must be begin, or an offset of the stream")
		}
		r.startAt, r.hasStartAt = offset, true
	}
	return nil
}

func (r *remote) parseSink(policy map[string]string) error {
	r.queue, r.exchange, r.routingKey = policy["queue"], policy["exchange"], policy["routingKey"]
	if (r.queue == "") == (r.exchange == "") {
		return policyError("queue", "or spec.policy.exchange is required, but not both")
	}
	for _, key := range []string{"routingKey", "routeByKey"} {
		if _, ok := policy[key]; ok && r.exchange == "" {
			return policyError(key, "needs spec.policy.exchange in place of spec.policy.queue")
		}
	}
	if r.queue != "" {
		r.routingKey = r.queue
	}
	text, ok := policy["routeByKey"]
	if r.messageKey = text == "true"; ok && !r.messageKey && text != "false" {
		return policyError("routeByKey", `must be "true" or "false"`)
	}
	if text, ok := policy["managementURL"]; ok {
		u, ok := parseURL(text, "http", "https")
		if !ok {
			return policyError("managementURL", "must be http[s]://HOST[:PORT][/PREFIX], without a user or a query")
		}
		if r.tls && u.Scheme == "http" {
			return policyError("managementURL", "must begin with https:// if the address uses TLS: it gets the password")
		}
		r.management = strings.TrimSuffix(strings.TrimRight(u.String(), "/"), "/api")
	}
	return nil
}

// Bounds returns the most that a connector with this spec can find out.
func (r *remote) Bounds() driver.Guarantee {
	switch {
	case r.source:
		return driver.Guarantee{Basis: "A stream has offsets; other queues do not."}
	case r.management != "":
		return sinkGuarantee(wire.Replicated(wire.ReplicasMax, wire.Flushed), "A quorum queue confirms a flushed majority.")
	case r.queue != "":
		return sinkGuarantee(wire.Stored(wire.Flushed), "AMQP does not show a queue's members; "+askManagement+".")
	}
	return sinkGuarantee(wire.Accepted(), "AMQP does not show the queues of an exchange; "+askManagement+".")
}
