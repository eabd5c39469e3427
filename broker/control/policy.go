package control

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/wire/routing"
	"weida/internal/text/pattern"
)

// This file reads RabbitMQ's policies from their Definitions, and finds those of a queue or an exchange.

// PolicyType returns the DefinitionSpec.Type of a policy or an operator policy.
func PolicyType(operator bool) string {
	if operator {
		return "operator-policy"
	}
	return "policy"
}

// IsPolicy reports whether the definition is a policy or an operator policy.
func (s *DefinitionSpec) IsPolicy() bool {
	return s.Type == PolicyType(false) || s.Type == PolicyType(true)
}

// PolicyValue is the DefinitionSpec.Value of a policy.
type PolicyValue struct {
	Pattern    string     `json:"pattern"`
	ApplyTo    string     `json:"apply-to"`
	Definition PolicyKeys `json:"definition"`
	Priority   int64      `json:"priority"`
	// Imported has no effect but to need cluster version 12. The queues of an import depend on its policies.
	Imported bool `json:"imported,omitzero"`
	// PartOf is set in a policy that the registry has made; see policylists.go.
	PartOf string `json:"part-of,omitzero"`
}

// String returns the JSON of the value.
func (v PolicyValue) String() string { return jsonText(v) }

func jsonText[T any](v T) string {
	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // the values have been decoded from JSON, or are plain
	return strings.TrimSpace(text.String())
}

// parseJSON returns the zero value for a text that is empty, or that somebody has damaged in a manifest.
func parseJSON[T any](text string) T {
	var v, none T
	if text == "" || json.Unmarshal([]byte(text), &v) != nil {
		return none
	}
	return v
}

// Policy is a valid policy or operator policy. It is never changed, so it can be shared.
type Policy struct {
	Name     string
	Operator bool
	Value    PolicyValue

	prefix  string // of its virtual host
	pattern pattern.RabbitMQ
}

// The values of PolicyValue.ApplyTo that name no single type of queue.
const (
	applyToAll       = "all"
	applyToQueues    = "queues"
	applyToStreams   = "streams"
	applyToExchanges = "exchanges"
)

// PolicyTargets lists the values of PolicyValue.ApplyTo.
var PolicyTargets = []string{
	applyToAll, applyToExchanges, applyToQueues, "classic_queues", "quorum_queues", applyToStreams,
}

// ParsePolicy reads a definition that is a policy.
func ParsePolicy(spec *DefinitionSpec) (*Policy, error) {
	p := &Policy{Name: spec.Name, Operator: spec.Type == PolicyType(true), prefix: spec.prefix()}
	var read struct {
		PolicyValue

		Priority json.Number `json:"priority"` // it may be in quotes
	}
	if json.Unmarshal([]byte(spec.Value), &read) != nil {
		return nil, errors.New("a policy has the texts pattern and apply-to, the object definition and the number priority")
	}
	priority, err := cmp.Or(read.Priority, "0").Float64()
	p.Value = read.PolicyValue
	p.Value.ApplyTo = cmp.Or(p.Value.ApplyTo, applyToAll)
	p.Value.Priority = int64(max(min(priority, 1<<53), -1<<53))
	var valid bool
	p.pattern, valid = pattern.CompileRabbitMQ(p.Value.Pattern)
	switch {
	case !valid:
		return nil, fmt.Errorf("the pattern %.200q is no regular expression in the syntax of RE2, or one with a negative "+
			"lookahead at its start", p.Value.Pattern)
	case err != nil || float64(p.Value.Priority) != priority:
		return nil, errors.New("the priority must be a whole number")
	case !slices.Contains(PolicyTargets, p.Value.ApplyTo):
		return nil, fmt.Errorf("apply-to must be one of %s", strings.Join(PolicyTargets, ", "))
	}
	return p, p.Value.Definition.check(p.Operator)
}

// prefix returns the prefix of the names in the definition's virtual host.
func (s *DefinitionSpec) prefix() string {
	return strings.TrimPrefix(strings.Trim(s.VirtualHost, "/")+"/", "/")
}

func hostOfPrefix(prefix string) string { return cmp.Or(strings.TrimSuffix(prefix, "/"), "/") }

// RabbitMQ's types of queues. An exchange has typeExchange.
const (
	typeClassic  = "classic"
	typeQuorum   = "quorum"
	typeStream   = "stream"
	typeExchange = "exchange"
)

// RabbitMQType returns the type of queue whose behaviour the spec has.
func (s *QueueSpec) RabbitMQType() string {
	switch {
	case s.Stream:
		return typeStream
	case s.OmitDeliveryCount || s.Durability == Written || s.Lifetime.AutoDelete || s.IsExclusive():
		return typeClassic
	}
	return typeQuorum
}

var mirroringKeys = []string{
	"ha-mode", "ha-params", "ha-sync-mode", "ha-promote-on-shutdown", "ha-promote-on-failure", "queue-master-locator",
	"queue-mode",
}

// foreignKeys has the keys for which RabbitMQ withholds a whole policy from a type of queue.
var foreignKeys = map[string][]string{
	typeClassic: {
		keyMaxAge, "stream-max-segment-size-bytes", "initial-cluster-size", keyDeliveryLimit, keyStrategy,
		"max-in-memory-length", "max-in-memory-bytes", "target-group-size",
	},
	typeQuorum: append([]string{keyMaxAge, "stream-max-segment-size-bytes", "initial-cluster-size"}, mirroringKeys...),
	typeStream: append([]string{
		keyTTL, keyExpires, keyMaxLength, keyOverflow, keyDeliveryLimit, keyExchange, keyRoutingKey, keyStrategy,
		"max-in-memory-length", "max-in-memory-bytes", "target-group-size",
	}, mirroringKeys...),
}

// targetOf returns the narrowest ApplyTo that covers both classic and quorum queues if it covers a type.
func targetOf(kind string) string {
	switch kind {
	case typeExchange:
		return applyToExchanges
	case typeStream:
		return applyToStreams
	}
	return applyToQueues
}

// fits reports whether the policy is for a type of queue, or for exchanges.
func (p *Policy) fits(kind string) bool {
	to := p.Value.ApplyTo
	if p.Value.PartOf != "" { // its names have had its values, whatever their type
		return to == targetOf(kind)
	}
	fits := to == applyToAll || to == targetOf(kind) || to == kind+"_queues" ||
		(to == applyToQueues && kind == typeStream)
	return fits && !slices.ContainsFunc(foreignKeys[kind], p.Value.Definition.has)
}

// policySet is what the registry's definitions say of virtual hosts and their policies. It is replaced, never changed.
type policySet struct {
	bySpec   map[DefinitionSpec]*Policy // nil for an invalid one
	byPrefix map[string][]*Policy       // the winner of a match first
	hosts    map[string]string          // the created virtual hosts by prefix
}

// next returns the set of a list of definitions. It compiles only the policies that are new.
func (set *policySet) next(list []Definition) policySet {
	var made policySet
	for i := range list {
		spec := &list[i].Spec
		if spec.Type == routing.HostDefinition {
			insert(&made.hosts, spec.prefix(), spec.VirtualHost)
		}
		if !spec.IsPolicy() {
			continue
		}
		p, known := set.bySpec[*spec]
		if !known {
			p = validPolicy(spec)
		}
		insert(&made.bySpec, *spec, p)
		if p != nil {
			insert(&made.byPrefix, p.prefix, append(made.byPrefix[p.prefix], p))
		}
	}
	for _, policies := range made.byPrefix {
		slices.SortStableFunc(policies, func(a, b *Policy) int {
			return cmp.Or(cmp.Compare(b.Value.Priority, a.Value.Priority), cmp.Compare(a.Name, b.Name))
		})
	}
	return made
}

func validPolicy(spec *DefinitionSpec) *Policy {
	p, err := ParsePolicy(spec)
	if err != nil {
		return nil
	}
	return p
}

// inOtherHost reports whether a full name lies in a created virtual host within the one that has a prefix.
func (set *policySet) inOtherHost(prefix, name string) bool {
	for i := len(prefix); i < len(name); i++ {
		if name[i] == '/' && set.hosts[name[:i+1]] != "" {
			return true
		}
	}
	return false
}

// IsInOtherHost reports whether a full name lies in a created virtual host within the one that has a prefix.
func (s *State) IsInOtherHost(prefix, name string) bool { return s.policies.inOtherHost(prefix, name) }

// InInnermostHost returns the mutation of a queue or an exchange that enters a virtual host, with the innermost host
// around its name that is created or has policies. A declare through an outer host thus evades no policy.
func (s *State) InInnermostHost(m Mutation) Mutation {
	var stated *string
	var present string
	exists := false
	switch q, e := s.queues[m.Name], s.exchanges.byName[m.Name]; {
	case m.Queue != nil:
		m.Queue = new(*m.Queue)
		stated = &m.Queue.VirtualHost
		exists = q != nil
		if exists {
			present = q.Spec.VirtualHost
		}
	case m.Exchange != nil:
		m.Exchange = new(*m.Exchange)
		stated = &m.Exchange.VirtualHost
		exists = e != nil
		if exists {
			present = e.Spec.VirtualHost
		}
	default:
		return m
	}
	prefix := routing.PrefixIn(m.Name, *stated)
	if exists && prefix == routing.PrefixIn(m.Name, present) {
		return m
	}
	for i := len(prefix) + 1; i < len(m.Name)-1; i++ {
		if inner := m.Name[:i+1]; m.Name[i] == '/' && (s.policies.hosts[inner] != "" || s.policies.byPrefix[inner] != nil) {
			*stated = hostOfPrefix(inner)
		}
	}
	return m
}

// matched is the policy and the operator policy of a resource. Each may be nil.
type matched struct{ policy, operator *Policy }

// match returns the policies of the resource with a type and a full name.
func (set *policySet) match(kind, prefix, name string) (m matched) {
	if len(set.byPrefix[prefix]) == 0 || set.inOtherHost(prefix, name) {
		return m
	}
	for _, p := range set.byPrefix[prefix] {
		if winner := m.slot(p.Operator); *winner == nil && p.fits(kind) && p.pattern.Matches(name[len(prefix):]) {
			*winner = p
		}
	}
	return m
}

func (m *matched) slot(operator bool) **Policy {
	if operator {
		return &m.operator
	}
	return &m.policy
}

// definition merges the two definitions. Of two limits the lower counts, and of two first delays the higher.
func (m matched) definition() PolicyKeys {
	merged := make(PolicyKeys)
	if m.policy != nil {
		maps.Copy(merged, m.policy.Value.Definition)
	}
	if m.operator == nil {
		return merged
	}
	operator := m.operator.Value.Definition
	for key, value := range operator {
		own, most := merged.number(key), operator.number(key)
		if !merged.has(key) || most == own || (most < own) != (key == keyRetryMin) {
			merged[key] = value
		}
	}
	return merged
}

func (p *Policy) name() string {
	if p == nil {
		return ""
	}
	return p.Name
}
