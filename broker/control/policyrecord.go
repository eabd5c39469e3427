package control

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/wire/routing"
)

// An effective spec records its policies, and what was declared in their place. It can therefore be written back, or
// to another cluster. This file takes the declare from such a spec.
//
// Exports, backups and editors therefore need no rule of their own. If a new queue names a policy that its host lacks,
// and no other matches, the registry stores one for exactly that name. A restore of one queue thus keeps its
// dead-letter route.

// PolicyRecord is the field Policies of a queue's spec.
type PolicyRecord struct {
	Policy         string     `json:"policy,omitzero"`
	OperatorPolicy string     `json:"operator_policy,omitzero"`
	Definition     PolicyKeys `json:"definition,omitempty"` // of both
	// Own has what the queue itself states of the arguments that the policies decide. null is no value.
	Own PolicyKeys `json:"own,omitempty"`
	// Before has the values of those arguments that the policies replace, such as those of QueueDefaults.
	Before PolicyKeys `json:"before,omitempty"`
	// SparesPresent says that the time to live is a policy's, and does not act on the messages that are present.
	SparesPresent bool `json:"sparesPresent,omitzero"`

	// These two are declared. KeepArguments lets the queue's arguments win, and with Exempt it takes no policy.
	KeepArguments bool `json:"keepArguments,omitzero"`
	Exempt        bool `json:"exempt,omitzero"`

	legacyRecord
}

// PolicyRecord returns the field Policies.
func (s *QueueSpec) PolicyRecord() PolicyRecord { return parseJSON[PolicyRecord](s.Policies) }

// SparesPresentMessages reports whether the spec's time to live acts only on the messages that are published later.
func (s *QueueSpec) SparesPresentMessages() bool {
	return (s.Delivery.TTL != 0 || s.Delivery.TTLZero) && s.PolicyRecord().SparesPresent
}

// String returns the text for a spec. A long one leaves out the keys without effect.
func (r PolicyRecord) String() string {
	if text := jsonText(r); len(text) <= declaredArgumentsMax {
		return strings.TrimPrefix(text, "{}")
	}
	r.Definition = maps.Clone(r.Definition)
	for _, key := range keysWithoutEffect {
		delete(r.Definition, key)
	}
	return jsonText(r)
}

// GivesRoute reports whether the queue has its dead-letter exchange from a policy.
func (r PolicyRecord) GivesRoute() bool {
	return r.Definition.has(keyExchange) && !r.Own.has(argumentPrefix+keyExchange)
}

func (r PolicyRecord) declaredPart() PolicyRecord {
	return PolicyRecord{KeepArguments: r.KeepArguments, Exempt: r.Exempt}
}

// noteArguments adds some keys to a table of a record, as arguments.
func noteArguments(table *PolicyKeys, values PolicyKeys, keys []string) {
	for _, key := range keys {
		insert(table, argumentPrefix+key, values[key])
	}
}

// withoutPolicies returns the declared queue of one whose spec has a record. A value that somebody has edited in that
// spec counts as declared. yields says whether a value of the record's Before is one that policies replace.
func (q Queue) withoutPolicies(yields func(*option, *QueueSpec) bool) Queue {
	record, prefix, given := q.Spec.PolicyRecord(), q.prefix(), q.Spec
	q.Spec.Policies = record.declaredPart().String()
	own := record.Own.ofArguments()
	for _, o := range optionsOf(&given) {
		if !o.isIn(record.Definition) {
			continue
		}
		gives := func(declared *Queue) bool {
			spec, _ := declared.under(record.Definition)
			return o.same(&spec, &given)
		}
		declared := q
		o.set(&declared.Spec, prefix, own)
		if !gives(&declared) {
			continue
		}
		q = declared
		if before := record.Before.ofArguments(); o.isIn(before) {
			o.set(&declared.Spec, prefix, before)
			if yields != nil && yields(&o, &declared.Spec) && !o.in(q.taken().Fields) {
				taken := q.taken()
				taken.Fields = append(cloneList(taken.Fields), o.setIn(&declared.Spec)...)
				declared.Status.Defaults = &taken
			}
			if gives(&declared) {
				q = declared
			}
		}
	}
	return q
}

// declareOf returns the queue that a mutation declares.
func (s *State) declareOf(m *Mutation) Queue {
	q := Queue{Metadata: Metadata{Name: m.Name}, Spec: *m.Queue}
	old := s.queues[m.Name]
	switch {
	case old != nil:
		q.Status.Defaults = old.Status.Defaults
	case m.Defaults != nil && m.Defaults.Restored != nil:
		q.Status.Defaults = m.Defaults.Restored
	case m.Defaults != nil:
		q.Status.Defaults = &TakenDefaults{Kept: m.Defaults.Keep}
	}
	if q.Spec.Policies == "" {
		return q
	}
	if old == nil {
		return s.declareOfNew(q)
	}
	if old.Spec.Policies != q.Spec.Policies {
		return q.withoutPolicies(nil)
	}
	declared := s.declaredQueue(old).Spec // the record rounds some values
	for _, o := range optionsOf(&old.Spec) {
		if o.same(&q.Spec, &old.Spec) {
			o.copy(&q.Spec, &declared)
		}
	}
	if q.Spec.VirtualHost == old.Spec.VirtualHost && sameDeadLetterRoute(&m.Queue.Delivery, &old.Spec.Delivery) {
		q.Spec.VirtualHost = declared.VirtualHost
	}
	q.Spec.Policies = declared.Policies
	return q
}

// declareOfNew returns the declare of a new queue whose spec has a record. If no policy gives it the values of its
// spec, they are its own. Another policy replaces them, but it ends no dead-letter route.
func (s *State) declareOfNew(q Queue) Queue {
	record, declared := q.Spec.PolicyRecord(), q.withoutPolicies(nil)
	instead, leaves := s.leavesPolicy(q.listedName(&record))
	for _, o := range optionsOf(&q.Spec) {
		isRoute := o.keys[0] == keyExchange || o.keys[0] == keyStrategy
		if leaves && (instead == nil || (isRoute && !instead.Value.Definition.has(keyExchange))) {
			o.copy(&declared.Spec, &q.Spec)
		}
	}
	return declared
}

// OverruledValues returns a sentence for each value that a queue states and that its policies replace. It leaves out
// those that the queue has stated in an earlier spec.
func (q *Queue) OverruledValues(earlier *QueueSpec) (sentences []string) {
	record, effective := q.Spec.PolicyRecord(), make(PolicyKeys)
	for _, o := range optionsOf(&q.Spec) {
		o.show(&q.Spec, q.prefix(), effective)
	}
	own, before := record.Own.ofArguments(), earlier.PolicyRecord().Own.ofArguments()
	names := strings.TrimSuffix(strings.TrimPrefix(record.Policy+" or "+record.OperatorPolicy, " or "), " or ")
	for _, key := range slices.Sorted(maps.Keys(own)) {
		isNew := !bytes.Equal(own[key], before[key])
		if isNew && effective.has(key) && record.Definition.has(key) && !bytes.Equal(own[key], effective[key]) {
			sentences = append(sentences, fmt.Sprintf("the policy %s keeps its %s at %s; %s takes effect only once the "+
				"policy allows it", names, key, effective[key], own[key]))
		}
	}
	return sentences
}

// exchangeRecord is the field DeclaredArguments of an exchange's spec.
type exchangeRecord struct {
	Durable    bool       `json:"durable,omitzero"`
	AutoDelete bool       `json:"auto_delete,omitzero"`
	Arguments  PolicyKeys `json:"arguments,omitzero"`
	Exempt     bool       `json:"exempt,omitzero"` // as in a PolicyRecord

	// Policy matches the exchange. It has given it the alternate exchange Alternate, unless that is empty.
	Policy    string `json:"policy,omitzero"`
	Alternate string `json:"alternate-exchange,omitzero"`
	// Release 0.7.0 has written these in place of Policy, for a policy that it did not store.
	Absent   string `json:"absent,omitzero"`
	Imported string `json:"imported,omitzero"`
}

func (r *exchangeRecord) policy() string { return r.Policy + r.Absent + r.Imported }

// RecordsOtherPolicy reports whether an exchange's spec records a policy, and not as an earlier spec does.
func (s *ExchangeSpec) RecordsOtherPolicy(earlier *ExchangeSpec) bool {
	now, was := parseJSON[exchangeRecord](s.DeclaredArguments), parseJSON[exchangeRecord](earlier.DeclaredArguments)
	isSame := now.policy() == was.policy() && now.Alternate == was.Alternate && now.Imported == was.Imported
	return now.policy() != "" && !isSame
}

// withoutPolicy returns the declared spec of the exchange with a name.
func (s ExchangeSpec) withoutPolicy(name string) ExchangeSpec {
	r := parseJSON[exchangeRecord](s.DeclaredArguments)
	if r.policy()+r.Alternate == "" {
		return s
	}
	if r.Alternate != "" && s.AlternateExchange == routing.PrefixIn(name, s.VirtualHost)+r.Alternate {
		s.AlternateExchange = ""
	}
	declared := exchangeRecord{Durable: r.Durable, AutoDelete: r.AutoDelete, Arguments: r.Arguments, Exempt: r.Exempt}
	s.DeclaredArguments = strings.TrimPrefix(jsonText(declared), "{}")
	return s
}

// Exempt returns the mutation of a queue or an exchange so that this takes no policy.
//
// A client that may declare only below x/ must not reach the dead-letter exchange of a policy of the host /. What it
// creates is therefore exempt. No later change of permissions ends that.
func (m Mutation) Exempt() Mutation {
	if m.Queue != nil {
		record := m.Queue.PolicyRecord()
		record.Exempt = true
		m.Queue = new(*m.Queue)
		m.Queue.Policies = record.String()
		return m
	}
	record := parseJSON[exchangeRecord](m.Exchange.DeclaredArguments)
	record.Exempt = true
	m.Exchange = new(*m.Exchange)
	m.Exchange.DeclaredArguments = jsonText(record)
	return m
}

// IsExempt reports whether the exchange takes no policy.
func (s *ExchangeSpec) IsExempt() bool { return parseJSON[exchangeRecord](s.DeclaredArguments).Exempt }
