package jetstream

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"weida/broker/connector/driver"
)

// Driver is the protocol jetstream.
type Driver struct{}

// Protocol returns "jetstream".
func (Driver) Protocol() string { return "jetstream" }

// remote is a parsed spec.
type remote struct {
	source  bool
	servers []string // URLs
	tls     bool
	domain  string
	stream  string
	subject string // a source's filter, or a sink's destination

	consumer string // empty for the connector's name
	atEnd    bool   // a new consumer skips the messages that the stream has

	subjectFromKey bool
	idFromMessage  bool

	memory memory
}

var (
	sourceKeys = []string{"stream", "subject", "consumer", "startAt", "domain"}
	sinkKeys   = []string{"stream", "subject", "subjectFrom", "idFrom", "domain"}

	choices = map[string][2]string{
		"startAt": {"begin", "end"}, "subjectFrom": {"policy", "key"}, "idFrom": {"queue", "message"},
	}
)

// maxSubject keeps a protocol line below the server's default limit of 4096 bytes.
const maxSubject = 2048

// Parse checks the address and the policy.
func (Driver) Parse(s driver.Spec) (driver.Remote, error) {
	p := s.Policy
	r := &remote{
		source: s.Source, domain: p["domain"], stream: p["stream"], subject: p["subject"], consumer: p["consumer"],
		atEnd: p["startAt"] == "end", subjectFromKey: p["subjectFrom"] == "key", idFromMessage: p["idFrom"] == "message",
	}
	if err := r.parseAddress(s.Address); err != nil {
		return nil, err
	}
	known, direction := sinkKeys, "sink"
	if s.Source {
		known, direction = sourceKeys, "source"
	}
	for _, key := range slices.Sorted(maps.Keys(p)) {
		if !slices.Contains(known, key) {
			return nil, &driver.SpecError{Field: "spec.policy", Why: fmt.Sprintf(
				"has the unknown key %q; the keys of a jetstream %s are %s", key, direction, strings.Join(known, ", "))}
		}
		if why := r.invalid(key, p[key]); why != "" {
			return nil, &driver.SpecError{Field: "spec.policy." + key, Why: why}
		}
	}
	switch {
	case r.stream == "":
		return nil, &driver.SpecError{Field: "spec.policy.stream", Why: "is required; write the name of the stream"}
	case !s.Source && r.subject == "":
		return nil, &driver.SpecError{Field: "spec.policy.subject", Why: "is required; write a subject of the stream"}
	}
	return r, nil
}

// invalid returns what is wrong with the value of a known policy key, or "".
func (r *remote) invalid(key, value string) string {
	switch key {
	case "stream", "consumer", "domain":
		if !printable(value) || len(value) > 255 || strings.ContainsAny(value, `.*>/\`) {
			return `must be 1 to 255 printable characters without spaces and without . * > / \`
		}
	case "subject":
		wildcards := r.source || r.subjectFromKey
		if !validSubject(value, true) {
			return "must be a subject without spaces and without empty tokens, such as orders.new"
		}
		if !validSubject(value, wildcards) {
			return "has a wildcard; write one subject, or add subjectFrom: key"
		}
	default:
		if two, ok := choices[key]; ok && value != two[0] && value != two[1] {
			return "must be " + two[0] + " or " + two[1]
		}
	}
	return ""
}

// parseAddress does not repeat the address in its error, because a malformed one may contain a password.
func (r *remote) parseAddress(address string) error {
	bad := &driver.SpecError{
		Field: "spec.address", Why: "must be nats://HOST[:PORT] or tls://HOST[:PORT], with commas between several hosts",
	}
	scheme, hosts, _ := strings.Cut(address, "://")
	if scheme != "nats" && scheme != "tls" {
		return bad
	}
	r.tls = scheme == "tls"
	for host := range strings.SplitSeq(strings.TrimSuffix(hosts, "/"), ",") {
		u, err := url.Parse(scheme + "://" + host)
		if err != nil || u.Host != host || u.Hostname() == "" || strings.HasSuffix(host, ":") {
			return bad
		}
		if n, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || n == 0) {
			return bad
		}
		r.servers = append(r.servers, u.String())
	}
	return nil
}

func printable(s string) bool {
	return s != "" && utf8.ValidString(s) &&
		!strings.ContainsFunc(s, func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) })
}

func validSubject(s string, wildcards bool) bool {
	if !printable(s) || len(s) > maxSubject {
		return false
	}
	tokens := strings.Split(s, ".")
	for i, t := range tokens {
		if t == "" || !wildcards && (t == "*" || t == ">") || t == ">" && i < len(tokens)-1 {
			return false
		}
	}
	return true
}

// matches reports whether a subject without wildcards matches a pattern.
func matches(pattern, subject string) bool {
	for {
		p, patternRest, patternMore := strings.Cut(pattern, ".")
		s, subjectRest, subjectMore := strings.Cut(subject, ".")
		switch {
		case p == ">":
			return true
		case p != "*" && p != s:
			return false
		case !patternMore || !subjectMore:
			return patternMore == subjectMore
		}
		pattern, subject = patternRest, subjectRest
	}
}
