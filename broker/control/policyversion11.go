package control

import (
	"cmp"
	"slices"
	"strings"

	"weida/broker/wire/routing"
)

// Below feature.ComputedPolicies, the registry stores effective specs. This file gives the nodes the specs to propose,
// by the rules of release 0.7.0. It can go once no cluster runs beside that release.

// legacyRecord is the part of a PolicyRecord that only release 0.7.0 and this file write.
type legacyRecord struct {
	// SetBy is the client that had set the dead-letter route in Before.
	SetBy string `json:"setBy,omitzero"`
	// Absent names the policies that the cluster lacked when the queue was restored.
	Absent absentPolicies `json:"absent,omitzero"`
	// Imported has the policies whose values an import has written into the spec.
	Imported []namedPolicy `json:"imported,omitempty"`
}

type absentPolicies struct {
	Policy         string     `json:"policy,omitzero"`
	OperatorPolicy string     `json:"operator_policy,omitzero"`
	Definition     PolicyKeys `json:"definition,omitempty"`
}

type namedPolicy struct {
	Name       string     `json:"name"`
	Operator   bool       `json:"operator,omitzero"`
	Definition PolicyKeys `json:"definition,omitempty"`
}

// The types of definitions that only release 0.7.0 writes. From feature.ComputedPolicies on, they have no effect.
const (
	markType    = "imported-defaults" // marks the QueueDefaults of its name as made by an import
	pendingType = "pending-policies"  // suspends the policies of its virtual host
)

func (s *State) hasDefinition(prefix string, types ...string) bool {
	return slices.ContainsFunc(s.definitions.sorted, func(d Definition) bool {
		return slices.Contains(types, d.Spec.Type) && d.Spec.prefix() == prefix
	})
}

// HasImportedValues reports whether the virtual host with a prefix has values of policies that are not stored. It
// takes no policy until the cluster version has risen.
func (s *State) HasImportedValues(prefix string) bool {
	if s.computesPolicies() || len(s.policies.byPrefix[prefix]) > 0 {
		return !s.computesPolicies() && s.hasDefinition(prefix, pendingType)
	}
	for _, q := range s.queues {
		if q.prefix() == prefix && q.Metadata.DeletionTimestamp == 0 && len(q.Spec.PolicyRecord().Imported) > 0 {
			return true
		}
	}
	for name, e := range s.exchanges.byName {
		record := parseJSON[exchangeRecord](e.Spec.DeclaredArguments)
		if record.Imported != "" && routing.PrefixIn(name, e.Spec.VirtualHost) == prefix {
			return true
		}
	}
	return s.hasDefinition(prefix, markType, pendingType)
}

// isDeclarableInside reports whether a client may declare below the first part of a name in a virtual host. Release
// 0.7.0 gives such a name no policy.
func (s *State) isDeclarableInside(prefix, name string) bool {
	first, _, hasSlash := strings.Cut(name[len(prefix):], "/")
	isInside := func(entry string) bool {
		return strings.HasPrefix(entry, prefix+first+"/") && strings.HasSuffix(entry, "*")
	}
	return hasSlash && slices.ContainsFunc(s.clients.List(), func(c Client) bool {
		return slices.ContainsFunc(c.Spec.Admin, isInside) || slices.ContainsFunc(c.Spec.Exchanges.Admin, isInside)
	})
}

// setFor returns a set, or an empty one if the resource with a full name takes no policy.
func (s *State) setFor(set *policySet, prefix, name string) *policySet {
	if len(set.byPrefix[prefix]) > 0 && (s.hasDefinition(prefix, pendingType) || s.isDeclarableInside(prefix, name)) {
		return new(policySet)
	}
	return set
}

// lacks reports whether a name is not empty, and no policy of a virtual host has it.
func (set *policySet) lacks(prefix, name string, operator bool) bool {
	isIt := func(p *Policy) bool { return p.Name == name && p.Operator == operator }
	return name != "" && !slices.ContainsFunc(set.byPrefix[prefix], isIt)
}

// storedQueueValues returns the spec of a stored or proposed queue under a set of policies.
func (s *State) storedQueueValues(set *policySet, q *Queue) QueueSpec {
	record, prefix := q.Spec.PolicyRecord(), q.prefix()
	set = s.setFor(set, prefix, q.Metadata.Name)
	isUnstored := (len(record.Imported) > 0 && len(set.byPrefix[prefix]) == 0) ||
		set.lacks(prefix, record.Absent.Policy, false) || set.lacks(prefix, record.Absent.OperatorPolicy, true)
	if isUnstored || q.Spec.IsExclusive() || q.Spec.Restoring || q.Spec.Lifetime == LoadingLifetime {
		return q.Spec
	}
	declared := q.withoutPolicies(func(*option, *QueueSpec) bool { return true })
	spec := set.queue(&declared, false)
	if after := spec.PolicyRecord(); after.Before.has(argumentPrefix + keyExchange) {
		after.SetBy = cmp.Or(record.SetBy, q.Status.SetBy)
		spec.Policies = after.String()
	}
	return spec
}

// SetterOf returns the client whose permissions the dead-letter route of a queue needs after an effect.
func (e *QueueEffect) SetterOf() string {
	if e.After.PolicyRecord().GivesRoute() {
		return ""
	}
	return cmp.Or(e.Before.Status.SetBy, e.Before.Spec.PolicyRecord().SetBy)
}

// storedExchangeValues is storedQueueValues for an exchange.
func (s *State) storedExchangeValues(set *policySet, name string, spec ExchangeSpec) ExchangeSpec {
	record, prefix := parseJSON[exchangeRecord](spec.DeclaredArguments), routing.PrefixIn(name, spec.VirtualHost)
	set = s.setFor(set, prefix, name)
	if (record.Imported != "" && len(set.byPrefix[prefix]) == 0) || set.lacks(prefix, record.Absent, false) {
		return spec
	}
	declared := spec.withoutPolicy(name)
	if under := set.exchange(name, declared); under.AlternateExchange != declared.AlternateExchange {
		return under
	}
	if spec.DeclaredArguments != "" { // a mutation without a record would keep the present one
		declared.DeclaredArguments = cmp.Or(declared.DeclaredArguments, "{}")
	}
	return declared
}

// withStoredValues is State.WithPolicies. A new resource keeps the values of a policy that its virtual host lacks.
func (s *State) withStoredValues(m Mutation) Mutation {
	if m.Exchange != nil {
		return s.withStoredAlternate(m)
	}
	old := s.queues[m.Name]
	if m.Queue == nil || (old != nil && m.Defaults != nil) || ValidateQueue(m.Name, *m.Queue) != nil {
		return m
	}
	q := s.declareOf(&m)
	q.Spec = *m.Queue
	q.Status.SetBy = m.By
	record := q.Spec.PolicyRecord()
	isAbsent := s.policies.lacks(q.prefix(), record.Policy, false) ||
		s.policies.lacks(q.prefix(), record.OperatorPolicy, true)
	if old != nil {
		q.Spec.DeclaredArguments = cmp.Or(q.Spec.DeclaredArguments, old.Spec.DeclaredArguments)
		q.Status.Defaults = old.takenAfter(new(q.Spec.WithDefaults()))
	} else if isAbsent {
		record.Absent = absentPolicies{record.Policy, record.OperatorPolicy, record.Definition}
		record.Policy = ""
		record.OperatorPolicy = ""
		record.SparesPresent = false
		q.Spec.Policies = record.String()
	}
	effect := QueueEffect{q, s.storedQueueValues(&s.policies, &q)}
	if old != nil && effect.After.ExpiresSooner(&old.Spec) && effect.After.ExpiresSooner(&q.Spec) {
		effect.After.Delivery.TTL = old.Spec.Delivery.TTL // the control leader lowers it once that deletes no message
	}
	if effect.After.Policies != m.Queue.Policies {
		m.By = effect.SetterOf()
	}
	m.Queue = &effect.After
	return m
}

func (s *State) withStoredAlternate(m Mutation) Mutation {
	spec := *m.Exchange
	record := parseJSON[exchangeRecord](spec.DeclaredArguments)
	if old := s.exchanges.byName[m.Name]; old != nil {
		spec.DeclaredArguments = cmp.Or(spec.DeclaredArguments, old.Spec.DeclaredArguments)
	} else if s.policies.lacks(routing.PrefixIn(m.Name, spec.VirtualHost), record.Policy, false) {
		record.Absent = record.Policy
		record.Policy = ""
		spec.DeclaredArguments = jsonText(record)
	}
	m.Exchange = new(s.storedExchangeValues(&s.policies, m.Name, spec))
	if parseJSON[exchangeRecord](m.Exchange.DeclaredArguments).Policy != "" {
		m.By = ""
	}
	return m
}

// ExpiresSooner reports whether the spec deletes messages after a shorter time to live than another.
func (s *QueueSpec) ExpiresSooner(other *QueueSpec) bool {
	now, was := &s.Delivery, &other.Delivery
	return now.TTL != 0 && (was.TTL == 0 || now.TTL < was.TTL) && !now.KeepsDeadLetters()
}
