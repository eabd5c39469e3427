package control

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// The registry itself makes a policy when it knows the values and some names, and not the pattern. The pattern of such
// a policy lists those names. One policy may need several parts, which all have its name in PolicyValue.PartOf. They
// end together when the policy of that name is written or deleted.

const (
	// listedPriority keeps the names of such a policy from others until it is replaced.
	listedPriority = 1000
	// FallbackPriority is that of such a policy if it comes from a file. The cluster's own policies win over it.
	FallbackPriority = -listedPriority
	// listedPatternMax limits the JSON of such a pattern, in bytes.
	listedPatternMax = 8000
)

// listing is a policy without its pattern.
type listing struct {
	prefix, name, applyTo string
	operator              bool
	definition            string // its JSON
}

// addPart stores a part of a policy under the first free name.
func (s *State) addPart(l listing, pattern string, priority, at int64) {
	if flaw(l.name, 1, NameMax-len("-10000")) != "" {
		l.name = "imported"
	}
	value := PolicyValue{
		Pattern: pattern, ApplyTo: l.applyTo, Definition: parseJSON[PolicyKeys](l.definition),
		Priority: priority, PartOf: l.name,
	}
	spec := DefinitionSpec{PolicyType(l.operator), hostOfPrefix(l.prefix), l.name, value.String()}
	if created := s.policies.hosts[l.prefix]; created != "" {
		spec.VirtualHost = created
	}
	isTaken := func(d Definition) bool {
		return d.Metadata.Name == spec.RecordName() ||
			(d.Spec.Type == spec.Type && d.Spec.Name == spec.Name && d.Spec.prefix() == l.prefix)
	}
	for n := 2; slices.ContainsFunc(s.definitions.sorted, isTaken); n++ {
		spec.Name = fmt.Sprintf("%s-%d", l.name, n)
	}
	s.storeDefinition(spec.RecordName(), spec, at)
}

// RecordName returns the name for a new Definition.
func (s *DefinitionSpec) RecordName() string {
	name := s.Type + ":" + strings.NewReplacer("%", "%25", ":", "%3A").Replace(s.VirtualHost)
	if s.Name != "" {
		name += ":" + s.Name
	}
	if len(name) > NameMax {
		return fmt.Sprintf("%s:%x", s.Type, sha256.Sum256([]byte(name)))
	}
	return name
}

func (s *State) storeDefinition(name string, spec DefinitionSpec, at int64) {
	s.definitions.mutate(&Mutation{Verb: Apply, Kind: KindDefinition, Name: name, Definition: &spec, At: at}, &s.history)
	s.policies = s.policies.next(s.definitions.sorted)
}

func (s *State) dropDefinition(name string) {
	s.definitions.mutate(&Mutation{Verb: Delete, Kind: KindDefinition, Name: name}, &s.history)
	s.policies = s.policies.next(s.definitions.sorted)
}

// partsEndedBy returns the names of the other definitions that end with the mutation of a definition.
func (s *State) partsEndedBy(m *Mutation) (names []string) {
	old := s.definitions.byName[m.Name]
	if old == nil || !s.computesPolicies() {
		return nil
	}
	first := s.policies.bySpec[old.Spec]
	if first == nil || (m.Definition != nil && parseJSON[PolicyValue](m.Definition.Value).PartOf != "") {
		return nil
	}
	for _, d := range s.definitions.sorted {
		p := s.policies.bySpec[d.Spec]
		isPart := p != nil && p.prefix == first.prefix && p.Operator == first.Operator && p.Value.PartOf == first.Name
		if isPart && p != first {
			names = append(names, d.Metadata.Name)
		}
	}
	return names
}

// namedPolicies returns the policies whose values a record has.
func (r *PolicyRecord) namedPolicies() []namedPolicy {
	if len(r.Imported) > 0 {
		return r.Imported
	}
	return []namedPolicy{
		{r.Policy + r.Absent.Policy, false, r.Definition}, {r.OperatorPolicy + r.Absent.OperatorPolicy, true, r.Definition},
	}
}

// listingOf returns the listing that gives a type of resource the values of a policy, or the zero one without any.
func listingOf(p namedPolicy, kind, prefix string) listing {
	keys := maps.Clone(p.Definition)
	maps.DeleteFunc(keys, func(key string, _ json.RawMessage) bool {
		return !slices.Contains(EffectiveKeys, key) || keys.CheckKey(key, p.Operator) != nil
	})
	if p.Name == "" || len(keys) == 0 || keys.check(p.Operator) != nil {
		return listing{}
	}
	return listing{prefix, p.Name, targetOf(kind), p.Operator, jsonText(keys)}
}

// listedName is the name of a queue or an exchange whose record has the values of policies.
type listedName struct {
	kind, prefix, name string
	policies           []namedPolicy
	imported           bool // by release 0.7.0
}

func (q *Queue) listedName(record *PolicyRecord) listedName {
	counts := func(p namedPolicy) bool { return p.Name != "" && q.takesPolicies() }
	policies := lists.Filter(record.namedPolicies(), counts)
	return listedName{q.Spec.declaredType(), q.prefix(), q.Metadata.Name, policies, len(record.Imported) > 0}
}

func (s *ExchangeSpec) listedName(name string, record *exchangeRecord) listedName {
	n := listedName{typeExchange, routing.PrefixIn(name, s.VirtualHost), name, nil, record.Imported != ""}
	if record.Alternate != "" {
		n.policies = []namedPolicy{record.namedPolicy()}
	}
	return n
}

// is reports whether a policy, which may be nil, has a name or is a part of the one that has it.
func (p *Policy) is(name string) bool { return p != nil && (p.Name == name || p.Value.PartOf == name) }

// missing returns those policies of a name that nobody has written, and that do not match it yet.
func (s *State) missing(n listedName) []namedPolicy {
	matches := s.policies.match(n.kind, n.prefix, n.name)
	return lists.Filter(n.policies, func(p namedPolicy) bool {
		isWritten := func(other *Policy) bool {
			return other.Name == p.Name && other.Operator == p.Operator && other.Value.PartOf == ""
		}
		return listingOf(p, n.kind, n.prefix) != (listing{}) && !(*matches.slot(p.Operator)).is(p.Name) &&
			!slices.ContainsFunc(s.policies.byPrefix[n.prefix], isWritten)
	})
}

// unreplaced is missing without those whose place a policy of the cluster takes. The name of an import wins over a
// converted prefix.
func (s *State) unreplaced(n listedName) []namedPolicy {
	matches := s.policies.match(n.kind, n.prefix, n.name)
	counts := func(p *Policy) bool { return p != nil && (!n.imported || p.Value.PartOf == "") }
	return slices.DeleteFunc(s.missing(n), func(p namedPolicy) bool {
		return counts(matches.policy) || (p.Operator && counts(matches.operator))
	})
}

// listUnreplaced lets the name of a mutation keep the values of the policies that its virtual host lacks.
func (s *State) listUnreplaced(n listedName, at int64) {
	priority := int64(FallbackPriority)
	if n.imported {
		priority = listedPriority + 1
	}
	for _, p := range s.unreplaced(n) {
		s.listName(p, n, priority, at)
	}
}

// listMissing lets a stored name keep its values in the rise of the cluster version, whichever policies match it.
func (s *State) listMissing(n listedName, at int64) {
	for _, p := range s.missing(n) {
		s.listName(p, n, listedPriority+1, at)
	}
}

// leavesPolicy reports whether a new name does not get the first policy of its record. It also returns the policy
// that takes its place, or nil.
func (s *State) leavesPolicy(n listedName) (instead *Policy, leaves bool) {
	if len(n.policies) == 0 || !s.computesPolicies() {
		return nil, false
	}
	first, matches := n.policies[0], s.policies.match(n.kind, n.prefix, n.name)
	isFirst := func(p namedPolicy) bool { return p.Operator == first.Operator }
	if (*matches.slot(first.Operator)).is(first.Name) || slices.ContainsFunc(s.unreplaced(n), isFirst) {
		return nil, false
	}
	return cmp.Or(matches.policy, *matches.slot(first.Operator)), true
}

func (r *exchangeRecord) namedPolicy() namedPolicy {
	p := namedPolicy{Name: r.policy(), Definition: make(PolicyKeys)}
	p.Definition.setText(keyAlternate, r.Alternate)
	return p
}

// listName adds a name to a part of a policy.
func (s *State) listName(p namedPolicy, n listedName, priority, at int64) {
	const start = "^(?:"
	l, term := listingOf(p, n.kind, n.prefix), regexp.QuoteMeta(n.name[len(n.prefix):])+"$"
	part, found := lists.Lookup(s.definitions.sorted, func(d Definition) bool {
		o := s.policies.bySpec[d.Spec]
		return o != nil && o.Value.Priority == priority && len(d.Spec.Value) < listedPatternMax &&
			strings.HasPrefix(o.Value.Pattern, start) &&
			l == listing{o.prefix, o.Value.PartOf, o.Value.ApplyTo, o.Operator, jsonText(o.Value.Definition)}
	})
	if !found {
		s.addPart(l, start+term+")", priority, at)
		return
	}
	value := s.policies.bySpec[part.Spec].Value
	value.Pattern = start + term + "|" + strings.TrimPrefix(value.Pattern, start)
	part.Spec.Value = value.String()
	s.storeDefinition(part.Metadata.Name, part.Spec, at)
}
