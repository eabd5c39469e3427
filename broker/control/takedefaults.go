package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control/feature"
	"weida/internal/varint"
)

// TakeDefaults makes the mutation of a queue use the QueueDefaults. It needs cluster version 9.
//
// A new queue takes them for its zero fields and for its replicas. For an existing queue, the mutation must have the
// spec that State.OutdatedQueues gives, so that nothing changes but what its sender has seen.
type TakeDefaults struct {
	// Keep has the paths of fields that take no default, such as delivery.maxAttempts.
	Keep []string `json:"keep,omitempty"`
	// Restored is the Status.Defaults of a queue that a restore creates. That queue's spec is exact.
	Restored *TakenDefaults `json:"restored,omitempty"`
}

// TakenDefaults says where the values of a queue's spec came from. Its lists have paths in that spec.
type TakenDefaults struct {
	From    string           `json:"from,omitempty"`   // the name of the QueueDefaults
	Fields  []string         `json:"fields,omitempty"` // have their values from there
	Kept    []string         `json:"kept,omitempty"`   // were stated, although they look open
	LeftOut []LeftOutDefault `json:"leftOut,omitempty"`
	// WantedReplicas is how many replicas the queue gets once the nodes and its dead-letter queue allow that. It is 0 if
	// the queue has them, or ReplicasUnknown. It needs cluster version 13.
	WantedReplicas int `json:"wantedReplicas,omitempty"`
}

// LeftOutDefault is a default that does not fit its queue.
type LeftOutDefault struct {
	Field string `json:"field"`
	Why   string `json:"why"`
}

// clone returns a copy, or nil if there is nothing to say. t may be nil.
func (t *TakenDefaults) clone() *TakenDefaults {
	if t == nil || len(t.Fields)+len(t.Kept)+len(t.LeftOut)+t.WantedReplicas == 0 {
		return nil
	}
	c := &TakenDefaults{t.From, cloneList(t.Fields), cloneList(t.Kept), cloneList(t.LeftOut), t.WantedReplicas}
	if len(c.Fields)+len(c.LeftOut) == 0 {
		c.From = ""
	}
	return c
}

func (q *Queue) taken() TakenDefaults { return *cmp.Or(q.Status.Defaults, new(TakenDefaults)) }

// HasDefaultTTL reports whether the queue has a time to live from its defaults, perhaps beneath that of a policy. The
// end of such a policy spares the present messages, because nobody has named the lower time.
func (q *Queue) HasDefaultTTL() bool {
	return slices.ContainsFunc(q.taken().Fields, func(path string) bool { return strings.HasPrefix(path, "delivery.ttl") })
}

// OwnSpec returns the queue's spec without the values that it has from defaults. It keeps the replicas.
func (q *Queue) OwnSpec() QueueSpec {
	spec, taken := q.Spec, q.taken().Fields
	for _, s := range settings {
		for i, f := range s.fields {
			if !s.isReplicas() && slices.Contains(taken, s.paths[i]) {
				f.Value(&spec).SetZero()
			}
		}
	}
	return spec
}

func (s *State) takesDefaults(name string, spec *QueueSpec) bool {
	return s.whyNoDefaults(name, spec) == ""
}

const (
	whyRouteIsLeftOut  = "it removes messages, and the dead-letter route is left out"
	whyRejectIsLeftOut = "it would remove messages, because the refusal of publishes is left out"
)

// fill gives the open fields of a queue's spec the defaults that fit.
func (s *State) fill(name string, spec QueueSpec, keep []string) (QueueSpec, *TakenDefaults) {
	if !s.takesDefaults(name, &spec) {
		return spec, nil
	}
	var taken TakenDefaults
	var values QueueSpec
	if d := s.defaults.matching(name); d != nil {
		taken.From, values = d.Metadata.Name, d.Spec.valuesFor(&spec)
	}
	whyNoRemovals, cannotReject := "", false
	ofPolicies := spec.pathsOfPolicies()
	for _, one := range settings {
		open, paths := one.isReplicas() || one.isOpen(new(unfilled(spec))), one.setIn(&values)
		if open && one.in(keep) {
			taken.Kept = append(taken.Kept, one.paths[0])
		}
		if one.in(ofPolicies) || (one.isReplicas() && spec.Pool != "") {
			continue
		}
		if !open || one.in(keep) || len(paths) == 0 || one.isReplicas() && s.queues[name] != nil &&
			values.Replicas < spec.Replicas {
			continue
		}
		if spec.VirtualHost != "" { // the queue keeps its own beside a route from defaults
			paths = slices.DeleteFunc(paths, func(path string) bool { return path == pathVirtualHost })
		}
		with := spec
		one.fill(&with, &values)
		why := s.misfit(name, one, &spec, &with)
		switch {
		case one.isRoute() && why != "":
			whyNoRemovals = whyRouteIsLeftOut
		case one.isRoute() && s.returnsDeadLetters(name, &with.Delivery):
			whyNoRemovals = whyRouteReturns
		case whyNoRemovals != "" && one.removesMessages(&with.Delivery):
			why = whyNoRemovals
		case one.isOverflow() && why != "":
			cannotReject = s.ClusterVersion() >= feature.KeptDefaultRoutes
		case cannotReject && one.isMaxLength():
			why = cmp.Or(why, whyRejectIsLeftOut)
		}
		if why == "" {
			spec, taken.Fields = with, append(taken.Fields, paths...)
			continue
		}
		taken.LeftOut = append(taken.LeftOut, LeftOutDefault{paths[0], clip(why, messageMax)})
	}
	return spec, taken.clone()
}

// unfilled returns a spec without the values that WithDefaults stores for omitted fields.
func unfilled(spec QueueSpec) QueueSpec {
	if spec.DrainDeadline == Duration(DrainDefault) {
		spec.DrainDeadline = 0
	}
	if spec.Compression == CompressionNone {
		spec.Compression = ""
	}
	return spec
}

// misfit returns why a queue cannot have the spec with, which adds one setting to the spec without, or "".
func (s *State) misfit(name string, one setting, without, with *QueueSpec) string {
	if err := ValidateQueue(name, *with); err != nil {
		return err.Message
	}
	toOtherQueue := with.Delivery.DeadLetterQueue != "" && with.Delivery.DeadLetterQueue != name
	switch {
	case one.isReplicas() && with.Replicas > max(s.nodesForDefaults(), without.Replicas, 1):
		return fmt.Sprintf("the cluster has too few nodes for %d replicas", with.Replicas)
	case one.isRoute() && toOtherQueue && s.ClusterVersion() >= feature.KeptDefaultRoutes:
		return "" // without the route, a reject would delete its message
	case one.isRoute() && !s.queues[name].keepsRoute(&with.Delivery) && s.returnsDeadLetters(name, &with.Delivery):
		return "dead letters would return to this queue"
	case !one.isReplicas() && !one.isRoute():
		return ""
	}
	var sources []string
	if one.isReplicas() && with.Replicas < without.Replicas {
		sources = s.DeadLetterSources(name)
	}
	if err := s.queues.admitDeadLetters(name, with, sources, s.ClusterVersion()); err != nil {
		return err.Message
	}
	return ""
}

// nodesForDefaults returns for how many replicas from defaults the cluster has nodes.
func (s *State) nodesForDefaults() int {
	if s.ClusterVersion() < feature.WantedReplicas {
		return s.nodes.placeable()
	}
	return s.nodes.forNewQueue()
}

// returnsDeadLetters reports whether a route leads back to the queue with a name, which need not exist yet.
func (s *State) returnsDeadLetters(name string, p *DeliveryPolicy) bool {
	if q := s.queues[name]; q != nil && p.DeadLetterExchange != "" {
		return s.exchanges.reachedBy(p.exchangeRoute())[q.Metadata.UID]
	}
	return p.DeadLetterQueue == name || s.queues.deadLetterPath(s.queues[p.DeadLetterQueue], name) != nil
}

// refill returns what the present defaults make of an existing queue. Its replicas never decrease.
func (s *State) refill(q *Queue) (QueueSpec, *TakenDefaults) {
	spec, taken := s.fill(q.Metadata.Name, unfilled(s.declaredQueue(q).OwnSpec()), q.taken().Kept)
	if slices.Contains(q.taken().Fields, pathPool) {
		taken = cmp.Or(taken, new(TakenDefaults))
		taken.From = cmp.Or(taken.From, q.taken().From)
		taken.Fields = append(taken.Fields, pathPool)
	}
	return spec.WithDefaults(), taken
}

// OutdatedQueue is a queue whose spec the present defaults would change.
type OutdatedQueue struct {
	Name     string         `json:"name"`
	Spec     QueueSpec      `json:"spec"`
	Updated  QueueSpec      `json:"updated"`
	Defaults *TakenDefaults `json:"defaults,omitempty"` // after the update

	ResourceVersion uint64 `json:"resourceVersion"`
}

// OutdatedQueues returns the queues that differ from their defaults, in order of name.
func (s *State) OutdatedQueues() (list []OutdatedQueue) {
	for name, q := range s.queues {
		if q.Metadata.DeletionTimestamp != 0 || !s.takesDefaults(name, &q.Spec) {
			continue
		}
		q = s.declaredQueue(q)
		if spec, taken := s.refill(q); valuesOf(&spec) != valuesOf(&q.Spec) {
			list = append(list, OutdatedQueue{name, q.clone().Spec, spec, taken, q.Metadata.ResourceVersion})
		}
	}
	slices.SortFunc(list, func(a, b OutdatedQueue) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// withDefaults returns the mutation of a queue as it takes effect, and the Status.Defaults that it leaves.
func (s *State) withDefaults(m *Mutation) (*Mutation, *TakenDefaults, *Error) {
	old, filled := s.queues[m.Name], *m
	switch {
	case m.Queue == nil || m.Defaults == nil && old == nil:
		return m, nil, nil
	case m.Defaults == nil:
		return m, old.takenAfter(new(m.Queue.WithDefaults())), nil
	case m.Defaults.Restored != nil:
		return m, m.Defaults.Restored.clone(), nil
	case old == nil:
		spec, taken := s.fill(m.Name, *m.Queue, m.Defaults.Keep)
		if !s.takesDefaults(m.Name, &spec) && !spec.IsExclusive() && s.ClusterVersion() >= feature.Definitions {
			taken = (&TakenDefaults{Kept: m.Defaults.Keep}).clone() // a stated value also wins over a policy
		}
		if !slices.Contains(m.Defaults.Keep, pathReplicas) && !spec.IsExclusive() && spec.Pool == "" {
			spec.Replicas = max(spec.Replicas, s.replicasForDefaultSources(m.Name))
		}
		filled.Queue = &spec
		m, taken = s.withDefaultPool(&filled, taken)
		return m, taken, nil
	}
	spec, taken := s.refill(old)
	if !s.takesDefaults(m.Name, &old.Spec) || !sameQueueSpec(&spec, new(m.Queue.WithDefaults())) {
		return m, nil, &Error{
			Reason: Conflict, Kind: m.Kind, Name: m.Name, Now: old.Metadata.ResourceVersion,
			Message: "its defaults give it another spec than this one; look at the difference again",
		}
	}
	filled.By = old.Status.SetBy // the queue's own route stays that client's, and one from defaults has no client
	return &filled, taken, nil
}

// dependsOnDefaults reports whether defaults have decided what a queue needs of its dead-letter queue.
// t may be nil.
func (t *TakenDefaults) dependsOnDefaults() bool {
	return t != nil && slices.ContainsFunc(t.Fields, func(path string) bool {
		return path == pathDeadLetterQueue || path == pathReplicas || path == pathPool
	})
}

// hasReplicasFromDefaults reports whether defaults have set the replicas of a queue, or its pool. q may be nil.
func (q *Queue) hasReplicasFromDefaults() bool {
	return q != nil && (slices.Contains(q.taken().Fields, pathReplicas) || slices.Contains(q.taken().Fields, pathPool))
}

// replicasForDefaultSources returns the replicas that defaults require of a dead-letter queue, if the nodes suffice.
func (s *State) replicasForDefaultSources(name string) (replicas int) {
	for source := range s.deadLetters[name] {
		if q := s.queues[source]; q.Status.Defaults.dependsOnDefaults() && q.Spec.Replicas <= s.nodesForDefaults() {
			replicas = max(replicas, q.Spec.Replicas)
		}
	}
	return replicas
}

// admitDeadLetters is queueTable.admitDeadLetters for a mutation. A default never makes a declare fail. Where one has
// left a dead-letter queue too weak, the queue is admitted, and the dead letters wait. From
// feature.KeptDefaultRoutes on, both queues can then be changed in any way that leaves the route no weaker. taken is
// the queue's Status.Defaults after the mutation.
func (s *State) admitDeadLetters(m *Mutation, taken *TakenDefaults) *Error {
	spec, sources := *m.Queue, s.DeadLetterSources(m.Name)
	sources = slices.DeleteFunc(sources, func(source string) bool { // a policy never makes a declare fail either
		return s.declaredQueue(s.queues[source]).Spec.Delivery.DeadLetterQueue != m.Name
	})
	old, replicas := s.queues[m.Name], max(spec.Replicas, 1)
	fromDefaults := func(source string) bool { return s.queues[source].Status.Defaults.dependsOnDefaults() }
	if s.ClusterVersion() >= feature.KeptDefaultRoutes {
		if old != nil && replicas >= old.Spec.Replicas {
			sources = slices.DeleteFunc(sources, fromDefaults)
		}
		hasRoute := taken != nil && slices.Contains(taken.Fields, pathDeadLetterQueue)
		if hasRoute && (m.Defaults != nil || replicas <= old.Spec.Replicas) {
			spec.Delivery.DeadLetterQueue = ""
		}
	}
	if m.Defaults != nil && old == nil {
		sources = slices.DeleteFunc(sources, fromDefaults)
		if s.queues[spec.Delivery.DeadLetterQueue].hasReplicasFromDefaults() || m.Defaults.Restored.dependsOnDefaults() {
			spec.Delivery.DeadLetterQueue = ""
		}
	}
	return s.queues.admitDeadLetters(m.Name, &spec, sources, s.ClusterVersion())
}

// takenAfter returns the Status.Defaults of a queue after an exact apply. A value that changes, or that a policy
// has too, no longer follows the defaults.
func (q *Queue) takenAfter(spec *QueueSpec) *TakenDefaults {
	t, ofPolicies := q.Status.Defaults.wanting(0), spec.pathsOfPolicies()
	for _, one := range settings {
		if t == nil || (one.same(&q.Spec, spec) && (!one.in(ofPolicies) || one.in(t.Kept))) {
			continue
		}
		isOne := func(path string) bool { return slices.Contains(one.paths, path) }
		t.Fields, t.Kept = slices.DeleteFunc(t.Fields, isOne), slices.DeleteFunc(t.Kept, isOne)
		t.LeftOut = slices.DeleteFunc(t.LeftOut, func(l LeftOutDefault) bool { return isOne(l.Field) })
		byPolicy := q.Spec.Policies != spec.Policies // the field that a policy leaves is open to defaults
		if one.isReplicas() || (one.isOpen(new(unfilled(*spec))) && !byPolicy) {
			t.Kept = append(t.Kept, one.paths[0])
		}
	}
	return t.clone()
}

func (t *TakeDefaults) validate(m *Mutation, refuse func(string, string, ...any) *Error) *Error {
	if t == nil {
		return nil
	}
	if m.Queue == nil {
		return refuse("defaults", "only the spec of a queue takes defaults")
	}
	if t.Restored != nil {
		return cmp.Or(t.Restored.validate(m, refuse), validateWanted(t.Restored.WantedReplicas, refuse))
	}
	for i, path := range t.Keep {
		if !isSettingPath(path) || slices.Contains(t.Keep[:i], path) {
			return refuse("keep", "keep has %.80q, which is repeated or is no field that can have a default", path)
		}
	}
	return nil
}

// validate refuses a record that no queue could have. Only a restore states one, for a queue that it creates.
func (t *TakenDefaults) validate(m *Mutation, refuse func(string, string, ...any) *Error) *Error {
	const field = "status.defaults"
	if m.Verb != Create || len(m.Defaults.Keep) > 0 {
		return refuse(field, "only a new queue with an exact spec states where its values came from")
	}
	if why := flaw(t.From, min(len(t.Fields)+len(t.LeftOut), 1), NameMax); why != "" {
		return refuse(field, "%s.from %s", field, why)
	}
	paths := slices.Concat(t.Fields, t.Kept)
	for _, l := range t.LeftOut {
		if paths = append(paths, l.Field); l.Why != clip(l.Why, messageMax) {
			return refuse(field, "%s.leftOut has a reason that is no line of at most %d bytes", field, messageMax)
		}
	}
	for i, path := range paths {
		if !isSettingPath(path) || slices.Contains(paths[:i], path) {
			return refuse(field, "%s has %.80q, which is repeated or is no field that can have a default", field, path)
		}
	}
	return nil
}

func (m *Mutation) writeTakeDefaults(add func([]byte)) {
	if m.Defaults == nil {
		return
	}
	b := appendTexts(nil, m.Defaults.Keep)
	if m.Defaults.Restored != nil {
		b = m.Defaults.Restored.append(b)
	}
	add(b)
}

func (m *Mutation) readTakeDefaults(d *decoder) {
	if m.Defaults = (&TakeDefaults{Keep: d.texts()}); len(d.Rest) > 0 {
		m.Defaults.Restored = d.takenDefaults()
	}
}

func (t *TakenDefaults) append(b []byte) []byte {
	b = varint.Append(appendTexts(appendTexts(appendText(b, t.From), t.Fields), t.Kept), uint64(len(t.LeftOut)))
	for _, l := range t.LeftOut {
		b = appendText(appendText(b, l.Field), l.Why)
	}
	if t.WantedReplicas != 0 {
		b = varint.Append(b, uint64(t.WantedReplicas))
	}
	return b
}

func (d *decoder) takenDefaults() *TakenDefaults {
	t := &TakenDefaults{From: d.text(), Fields: d.texts(), Kept: d.texts()}
	for range d.count(2) {
		t.LeftOut = append(t.LeftOut, LeftOutDefault{d.text(), d.text()})
	}
	if len(d.Rest) > 0 {
		t.WantedReplicas = d.wantedReplicas()
	}
	return t
}

// writeTakenDefaults adds a uid and the Status.Defaults of each queue that has that, in order of uid.
func (s *State) writeTakenDefaults(add func([]byte)) {
	for _, q := range s.ordered {
		if t := q.Status.Defaults; t != nil {
			add(t.append(varint.Append(nil, q.Metadata.UID)))
		}
	}
}

func (s *State) readTakenDefaults(d *decoder) {
	q, t := s.findUID(KindQueue, d.Uint()).queue, d.takenDefaults()
	if q == nil || q.Status.Defaults != nil || t.clone() == nil {
		d.Fail("the queue is unknown or repeated, or the value is the default")
		return
	}
	q.Status.Defaults = t
}
