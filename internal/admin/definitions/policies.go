package definitions

import (
	"cmp"
	"slices"
	"strings"

	"weida/internal/admin/wording"
	"weida/internal/lists"
	"weida/internal/rabbitspec"
	"weida/internal/text/input/document"
)

// The types of queues. A resource that is no queue has the type exchangeKind here.
const (
	classic      = "classic"
	quorum       = "quorum"
	stream       = rabbitspec.Stream
	exchangeKind = "exchange"
)

// foreignKeys has the keys for which RabbitMQ withholds a whole policy from a type of queue.
var foreignKeys = map[string][]string{
	classic: {
		"max-age", "stream-max-segment-size-bytes", "initial-cluster-size", "delivery-limit", "dead-letter-strategy",
		"max-in-memory-length", "max-in-memory-bytes", "target-group-size",
	},
	quorum: {
		"max-age", "stream-max-segment-size-bytes", "initial-cluster-size", "max-priority", "queue-mode", "ha-mode",
		"ha-params", "ha-sync-mode", "ha-promote-on-shutdown", "ha-promote-on-failure", "queue-master-locator",
	},
	stream: {
		keyTTL, keyExpires, keyMaxLength, keyOverflow, keyDeliveryLimit, keyDeadLetterExchange, keyDeadLetterKey,
		keyDeadLetterStrategy, "max-priority", "queue-mode", "max-in-memory-length", "max-in-memory-bytes", "ha-mode",
		"ha-params", "ha-sync-mode", "ha-promote-on-shutdown", "ha-promote-on-failure", "queue-master-locator",
		"target-group-size",
	},
}

// carriedKeys are the keys of a policy that become fields of a spec, or that ask for what every queue does.
var carriedKeys = append([]string{
	keyOverflow, keyDeadLetterExchange, keyDeadLetterKey, keyAlternate, keyDeadLetterStrategy, keyMaxAge,
	keyRetryType, keyRetryMin, keyRetryMax,
}, limitKeys...)

type compiledPolicy struct {
	policy
	compiled pattern
	defaults []string // the names of the QueueDefaults that an import has made of it
}

func (p *policy) subject() string {
	if p.operator {
		return inHost("operator policy", p.name, p.host)
	}
	return inHost("policy", p.name, p.host)
}

func (c *converter) compilePolicies() {
	for _, p := range c.file.policies {
		if slices.Contains(c.o.StoredPolicies, p.host) {
			c.note(p.subject(), "left out, because its virtual host has stored policies")
			continue
		}
		compiled, ok := compilePattern(p.pattern)
		if !ok {
			c.note(p.subject(), "left out, because its pattern %s cannot be evaluated; a policy of lower priority may "+
				"take its place", shown(p.pattern))
			continue
		}
		c.policies = append(c.policies, compiledPolicy{policy: p, compiled: compiled})
		var lost []string
		for _, key := range p.definition.Keys() {
			if !slices.Contains(carriedKeys, key) {
				lost = append(lost, shown(key))
			}
		}
		if len(lost) > 0 {
			c.note(p.subject(), "left out of it: %s%s", wording.Join(lost, "and"), c.replicasHint(lost))
		}
	}
	slices.SortStableFunc(c.policies, func(a, b compiledPolicy) int { return cmp.Compare(b.priority, a.priority) })
}

func (c *converter) replicasHint(keys []string) string {
	if slices.Contains(keys, "ha-mode") || slices.Contains(keys, "target-group-size") ||
		slices.Contains(keys, "initial-cluster-size") {
		return c.flagHint("--replicas sets the replicas")
	}
	return ""
}

func (p *compiledPolicy) appliesTo(h *host, kind, name string) bool {
	return p.host == h.name && p.fits(kind) && p.compiled.matches(name)
}

// fits reports whether RabbitMQ gives the policy to a type of queue, or to exchanges.
func (p *compiledPolicy) fits(kind string) bool {
	fits := p.applyTo == "all" || p.applyTo == kind+"_queues" || p.applyTo == "exchanges" && kind == exchangeKind ||
		p.applyTo == "queues" && kind != exchangeKind || p.applyTo == "streams" && kind == stream
	isSet := func(key string) bool { return !p.definition.Field(key).IsNull() }
	return fits && !slices.ContainsFunc(foreignKeys[kind], isSet)
}

// policyFor returns the one policy, or operator policy, that a resource has. If none matches, its definition is null.
func (c *converter) policyFor(h *host, kind, name string, operator bool) *compiledPolicy {
	var first *compiledPolicy
	for i := range c.policies {
		switch p := &c.policies[i]; {
		case first != nil && p.priority < first.priority:
			return first
		case p.operator != operator || !p.appliesTo(h, kind, name):
		case first == nil:
			first = p
		default:
			c.note(p.subject(), "not applied where %s matches too; they have the same priority, so RabbitMQ uses either",
				shown(first.name))
		}
	}
	return cmp.Or(first, new(compiledPolicy))
}

// firstSet returns the first value that is not null.
func firstSet(values ...document.Value) document.Value {
	return lists.First(values, func(v document.Value) bool { return !v.IsNull() })
}

// isVersion3 reports whether RabbitMQ 3 has written the file.
func (f *file) isVersion3() bool { return strings.HasPrefix(f.version, "3.") }
