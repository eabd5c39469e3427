package control

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// From feature.ComputedPolicies on, the specs in the registry's tables are effective ones. This file keeps them
// current. Mutations act on the declared specs, and a snapshot has only those. A queue that is being deleted keeps
// its last effective spec.

func (s *State) computesPolicies() bool { return s.ClusterVersion() >= feature.ComputedPolicies }

// declaredQueue returns a shallow copy of a queue with its declared spec.
func (s *State) declaredQueue(q *Queue) *Queue {
	declared := *q
	if spec, differs := s.declared[q.Metadata.UID]; differs {
		declared.Spec = spec
	}
	return &declared
}

func (s *State) setSpec(q *Queue, spec QueueSpec) {
	s.deadLetters.remove(q)
	q.Spec = spec
	s.deadLetters.add(q)
}

// stripPolicies gives a queue its declared spec. addPolicies must follow within the same entry.
func (s *State) stripPolicies(q *Queue) {
	s.setSpec(q, s.declaredQueue(q).Spec)
	delete(s.declared, q.Metadata.UID)
}

// addPolicies gives a queue that has its declared spec the effective one.
func (s *State) addPolicies(q *Queue) {
	if !s.computesPolicies() || q.Metadata.DeletionTimestamp != 0 {
		return
	}
	s.setEffective(q, s.policies.queue(q))
}

func (s *State) setEffective(q *Queue, spec QueueSpec) {
	if spec.Policies != q.Spec.Policies {
		insert(&s.declared, q.Metadata.UID, q.Spec)
		s.setSpec(q, spec)
	}
}

// noteChange records a queue whose spec differs from what it was before this entry. It reports whether it does.
func (s *State) noteChange(q, before *Queue) bool {
	if sameQueueSpec(&q.Spec, &before.Spec) {
		return false
	}
	q.Metadata.Generation = before.Metadata.Generation + 1
	s.history.bumpVersion(q.object())
	return true
}

// mutateQueue applies or creates a queue.
func (s *State) mutateQueue(m *Mutation) Result {
	declared := *m
	declared.Queue = new(s.declareOf(m).Spec)
	var before *Queue
	if old := s.queues[m.Name]; old != nil {
		before = new(*old)
		s.stripPolicies(old)
	}
	res := s.mutateValid(&declared)
	q := s.queues[m.Name]
	if q == nil {
		return res
	}
	if record := m.Queue.PolicyRecord(); res.Err == nil && (before == nil || len(record.Imported) > 0) {
		s.listUnreplaced(q.listedName(&record), m.At)
	}
	if before == nil {
		s.endRightsOn(m.Name)
	}
	s.addPolicies(q)
	if (before == nil || !s.noteChange(q, before)) && res.Changed {
		s.history.record(Modified, q.object()) // with the effective spec
	}
	return q.object().result(q.Metadata.ResourceVersion == s.version, res.Err)
}

// effectiveExchange returns the mutation of an exchange with its effective spec.
func (s *State) effectiveExchange(set *policySet, m Mutation) *Mutation {
	declared := m.Exchange.withoutPolicy(m.Name)
	if old := s.exchanges.byName[m.Name]; old != nil {
		declared.DeclaredArguments = cmp.Or(declared.DeclaredArguments, old.Spec.withoutPolicy(m.Name).DeclaredArguments)
	} else {
		record := parseJSON[exchangeRecord](m.Exchange.DeclaredArguments)
		instead, leaves := s.leavesPolicy(m.Exchange.listedName(m.Name, &record))
		if leaves && (instead == nil || !instead.Value.Definition.has(keyAlternate)) {
			declared.AlternateExchange = m.Exchange.AlternateExchange
		}
	}
	m.Exchange = new(set.exchange(m.Name, declared))
	if declared.AlternateExchange == "" { // the route of a policy needs nobody's permissions
		m.By = ""
	}
	return &m
}

// mutateDeclaredExchange applies or creates an exchange.
func (s *State) mutateDeclaredExchange(m *Mutation) Result {
	if err := m.CheckVersion(s.ClusterVersion()); err != nil {
		return Result{Err: err}
	}
	isNew := s.exchanges.byName[m.Name] == nil
	res := s.mutateExchange(s.effectiveExchange(&s.policies, *m))
	record := parseJSON[exchangeRecord](m.Exchange.DeclaredArguments)
	if e := s.exchanges.byName[m.Name]; res.Err == nil && (isNew || record.Imported != "") {
		s.listUnreplaced(e.Spec.listedName(m.Name, &record), m.At)
		res.Changed = s.reviewExchange(e) || res.Changed
		res.Exchange = new(*e)
		s.endRightsOn(m.Name)
	}
	return res
}

// reviewExchange gives an exchange its effective spec, and reports whether that is another one.
func (s *State) reviewExchange(e *Exchange) bool {
	declared := e.Spec.withoutPolicy(e.Metadata.Name)
	spec := s.policies.exchange(e.Metadata.Name, declared)
	setters := s.exchanges.alternateSetters[e.Metadata.UID]
	if declared.AlternateExchange == "" {
		setters = nil
	}
	if spec == e.Spec && len(setters) == len(s.exchanges.alternateSetters[e.Metadata.UID]) {
		return false
	}
	e.Spec = spec
	s.exchanges.setAlternateSetters(e, setters, &s.clients)
	if e.Metadata.ResourceVersion != s.version {
		e.Metadata.Generation++
		e.Metadata.ResourceVersion = s.version
		e.Status.ObservedGeneration = e.Metadata.Generation
	}
	s.exchanges.record(Modified, e, &s.history)
	return true
}

// mutateDefinition changes a definition, and with it the queues and exchanges that it concerns.
func (s *State) mutateDefinition(m *Mutation) Result {
	before := s.policies
	parts := s.partsEndedBy(m)
	res := s.definitions.mutate(m, &s.history)
	if !res.Changed {
		return res
	}
	for _, name := range parts {
		s.dropDefinition(name)
	}
	s.policies = before.next(s.definitions.sorted)
	if !s.computesPolicies() {
		return res
	}
	concerns := before.differsFor(&s.policies)
	var changed []uint64
	for _, q := range s.ordered {
		if !concerns(q.prefix(), q.Metadata.Name) {
			continue
		}
		was := *q
		s.stripPolicies(q)
		s.addPolicies(q)
		if s.noteChange(q, &was) {
			changed = append(changed, q.Metadata.UID)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.exchanges.byName)) {
		s.reviewExchange(s.exchanges.byName[name])
	}
	if changed != nil {
		res.otherQueues = &changed
	}
	return res
}

// differsFor returns a function that is true at least of the queues to which two sets give different policies.
func (set *policySet) differsFor(other *policySet) func(prefix, name string) bool {
	var changed []*Policy
	for _, pair := range [][2]*policySet{{set, other}, {other, set}} {
		for spec, p := range pair[0].bySpec {
			if p != nil && pair[1].bySpec[spec] == nil {
				changed = append(changed, p)
			}
		}
	}
	return func(prefix, name string) bool {
		matches := func(p *Policy) bool { return p.prefix == prefix && p.pattern.Matches(name[len(prefix):]) }
		return set.inOtherHost(prefix, name) != other.inOtherHost(prefix, name) || slices.ContainsFunc(changed, matches)
	}
}

// withDeclaredSpecs returns a shallow copy of the registry that has the declared specs, for a snapshot.
func (s *State) withDeclaredSpecs() *State {
	if !s.computesPolicies() || len(s.policies.byPrefix) == 0 {
		return s
	}
	declared := *s
	declared.ordered = slices.Clone(s.ordered) // encoder takes the specs from this list
	for i, q := range s.ordered {
		if _, differs := s.declared[q.Metadata.UID]; differs {
			declared.ordered[i] = s.declaredQueue(q)
		}
	}
	declared.exchanges.byName = make(map[string]*Exchange, len(s.exchanges.byName))
	for name, e := range s.exchanges.byName {
		declared.exchanges.byName[name] = &Exchange{e.Kind, e.Metadata, e.Spec.withoutPolicy(name), e.Status}
	}
	return &declared
}

// restorePolicies undoes withDeclaredSpecs in a registry that has been decoded.
func (s *State) restorePolicies() {
	s.policies = s.policies.next(s.definitions.sorted)
	if !s.computesPolicies() {
		return
	}
	for _, q := range s.queues {
		s.addPolicies(q)
	}
	for name, e := range s.exchanges.byName {
		e.Spec = s.policies.exchange(name, e.Spec)
		s.exchanges.routes.Configure(e.Metadata.UID, e.options())
	}
}

// WithPolicies returns a mutation whose queue, exchange or client has the spec that would take effect.
func (s *State) WithPolicies(m Mutation) Mutation {
	switch {
	case m.Exchange != nil:
		return *s.effectiveExchange(&s.policies, m)
	case m.Queue == nil:
		return s.withNarrowedClient(m)
	}
	m = *s.withPool(&m)
	q := s.declareOf(&m)
	if old := s.queues[m.Name]; old != nil {
		q.Spec.DeclaredArguments = cmp.Or(q.Spec.DeclaredArguments, old.Spec.DeclaredArguments)
		if m.Defaults == nil {
			q.Status.Defaults = s.declaredQueue(old).takenAfter(new(q.Spec.WithDefaults()))
		}
	}
	m.Queue = new(s.policies.queue(&q))
	return m
}

// QueueEffect is what a change of policies does to a queue.
type QueueEffect struct {
	Before Queue
	After  QueueSpec
}

// DefaultBounds returns the spec After without the lengths, attempts and history that the queue or a policy states.
func (e *QueueEffect) DefaultBounds() QueueSpec {
	spec, ofPolicies := e.After, e.After.pathsOfPolicies()
	for _, one := range settings {
		path := one.paths[0]
		isBound := one.isMaxLength() || path == "delivery.maxAttempts" || strings.HasPrefix(path, "history.")
		if isBound && (one.in(ofPolicies) || !one.in(e.Before.taken().Fields)) {
			(&option{setting: one}).copy(&spec, new(QueueSpec))
		}
	}
	return spec
}

// ExchangeEffect is the same for an exchange. A standard exchange that is not stored yet has no uid.
type ExchangeEffect struct {
	Before Exchange
	After  ExchangeSpec
}

// PolicyEffects returns the queues and exchanges whose specs would differ after the mutation of a definition, in order
// of name. With nil, it returns the standard exchanges that have to be stored for the present policies.
func (s *State) PolicyEffects(m *Mutation) (queues []QueueEffect, exchanges []ExchangeEffect) {
	list := s.definitions.sorted
	if m != nil {
		ended := append(s.partsEndedBy(m), m.Name)
		ends := func(d Definition) bool { return slices.Contains(ended, d.Metadata.Name) }
		list = slices.DeleteFunc(slices.Clone(list), ends)
		if m.Definition != nil {
			list = append(list, Definition{Spec: *m.Definition})
		}
	}
	set := s.policies.next(list)
	concerns := s.policies.differsFor(&set)
	for _, name := range slices.Sorted(maps.Keys(s.queues)) {
		q := s.queues[name]
		if q.Metadata.DeletionTimestamp != 0 || !concerns(q.prefix(), name) {
			continue
		}
		if after := set.queue(s.declaredQueue(q)); !sameQueueSpec(&after, &q.Spec) {
			queues = append(queues, QueueEffect{q.clone(), after})
		}
	}
	for _, e := range append(s.Exchanges(), s.unstoredExchanges(&set)...) {
		after := set.exchange(e.Metadata.Name, e.Spec.withoutPolicy(e.Metadata.Name))
		if after != e.Spec && (e.Metadata.UID != 0 || after.AlternateExchange != "") {
			exchanges = append(exchanges, ExchangeEffect{e, after})
		}
	}
	return queues, exchanges
}

// unstoredExchanges returns the standard exchanges that the registry lacks, of the virtual hosts with policies.
func (s *State) unstoredExchanges(set *policySet) (list []Exchange) {
	for _, prefix := range slices.Sorted(maps.Keys(set.byPrefix)) {
		for _, name := range slices.Sorted(maps.Keys(routing.StandardExchanges)) {
			e := Exchange{Kind: KindExchange, Metadata: Metadata{Name: prefix + name}}
			e.Spec.Type = ExchangeType(routing.StandardExchanges[name])
			if routing.PrefixIn(prefix+name, "") != prefix {
				e.Spec.VirtualHost = hostOfPrefix(prefix)
			}
			if s.exchanges.byName[prefix+name] == nil {
				list = append(list, e)
			}
		}
	}
	return list
}
