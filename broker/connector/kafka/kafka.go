package kafka

import (
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// Driver is the protocol kafka.
type Driver struct{}

// Protocol returns kafka.
func (Driver) Protocol() string { return "kafka" }

// remote is a topic, with the policy of one connector.
type remote struct {
	source    bool
	brokers   []string
	tls       bool
	topic     string
	mechanism string // empty if the credentials decide

	group      string // source; empty for the default
	startAtEnd bool   // source
	groupByKey bool   // source: a record's key names its message group
	// asked has the queue's answers by partition, until an attempt of the source has all that it needs.
	asked map[string]driver.Progress

	leaderAck   bool // sink: acks=1
	compression string
	confirmed   confirmedOffsets // sink
}

// The SASL mechanisms.
const (
	saslPlain    = "plain"
	saslScram256 = "scram-sha-256"
	saslScram512 = "scram-sha-512"
	saslOAuth    = "oauthbearer"
)

var (
	sourceKeys = []string{"topic", "sasl", "group", "startAt", "messageGroup"}
	sinkKeys   = []string{"topic", "sasl", "acks", "compression"}
	// choices has the values of the policy keys that have a fixed set.
	choices = map[string][]string{
		"sasl":         {saslPlain, saslScram256, saslScram512, saslOAuth},
		"startAt":      {"begin", "end"},
		"messageGroup": {"none", "key"},
		"acks":         {"all", "1"},
		"compression":  {"none", "gzip", "snappy", "lz4", "zstd"},
	}
	validName = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)
	validHost = regexp.MustCompile(`^[a-zA-Z0-9._:-]+$`)
)

const nameRule = "1 to 249 letters, digits, dots, underscores and hyphens"

// Parse checks the address and the policy.
func (Driver) Parse(spec driver.Spec) (driver.Remote, error) {
	p := spec.Policy
	r := &remote{
		source: spec.Source, topic: p["topic"], mechanism: p["sasl"], group: p["group"],
		startAtEnd: p["startAt"] == "end", leaderAck: p["acks"] == "1", compression: p["compression"],
		groupByKey: p["messageGroup"] == "key", asked: make(map[string]driver.Progress),
	}
	if !r.parseAddress(spec.Address) {
		return nil, &driver.SpecError{
			Field: "spec.address",
			Why:   "must be kafka://HOST:PORT, or kafkas://HOST:PORT for TLS; separate several brokers with commas",
		}
	}
	if err := checkPolicy(spec); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *remote) parseAddress(address string) bool {
	scheme, list, _ := strings.Cut(address, "://")
	r.tls = scheme == "kafkas"
	r.brokers = strings.Split(list, ",")
	for _, b := range r.brokers {
		host, port, err := net.SplitHostPort(b)
		if err != nil || !validHost.MatchString(host) {
			return false
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return false
		}
	}
	return r.tls || scheme == "kafka"
}

func checkPolicy(spec driver.Spec) error {
	known, direction := sinkKeys, "sink"
	if spec.Source {
		known, direction = sourceKeys, "source"
	}
	for _, key := range slices.Sorted(maps.Keys(spec.Policy)) {
		if !slices.Contains(known, key) {
			return &driver.SpecError{Field: "spec.policy", Why: fmt.Sprintf(
				"has the unknown key %q; the keys of a Kafka %s are %s", key, direction, strings.Join(known, ", "))}
		}
		if values, ok := choices[key]; ok && !slices.Contains(values, spec.Policy[key]) {
			return &driver.SpecError{Field: "spec.policy." + key, Why: "must be one of " + strings.Join(values, ", ")}
		}
	}
	if topic := spec.Policy["topic"]; !validName.MatchString(topic) || topic == "." || topic == ".." {
		return &driver.SpecError{Field: "spec.policy.topic", Why: "must name a topic with " + nameRule}
	}
	if group, ok := spec.Policy["group"]; ok && !validName.MatchString(group) {
		return &driver.SpecError{Field: "spec.policy.group", Why: "must name a consumer group with " + nameRule}
	}
	return nil
}

// Bounds returns the guarantee of the best possible topic.
func (r *remote) Bounds() driver.Guarantee {
	switch {
	case r.source:
		return driver.Guarantee{Basis: "Kafka offsets identify each record"}
	case r.leaderAck:
		return driver.Guarantee{
			Evidence: wire.Stored(wire.Written),
			Basis:    "with acks=1, Kafka confirms a record once the leader has written it, without a flush",
		}
	}
	return driver.Guarantee{
		Evidence: wire.Replicated(wire.ReplicasMax, wire.Written),
		Basis:    "Kafka confirms a record once the in-sync replicas have written it, without a flush",
	}
}
