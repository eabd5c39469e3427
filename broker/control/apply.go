package control

import (
	"cmp"
	"fmt"
	"slices"
)

func (s *State) mutate(m *Mutation, rules int) Result {
	if err := m.validate(rules); err != nil {
		return s.find(m.Kind, m.Name).unlessPool().result(false, err)
	}
	if why := clientNameFlaw(m.By); m.By != "" && why != "" {
		return Result{Err: invalid(m.Kind, m.Name, "status.setBy", "status.setBy %s", why)}
	}
	if m.Verb == Remember {
		return s.remember(m)
	}
	if m.Kind == KindNode {
		return s.mutateNode(m)
	}
	if err := s.admitQueueName(m); err != nil {
		return Result{Err: err}
	}
	m = s.withPool(m)
	switch {
	case m.Kind == KindPool && s.hasPools():
		return s.mutatePool(m)
	case !s.computesPolicies():
	case m.Queue != nil:
		return s.mutateQueue(m)
	case m.Exchange != nil:
		return s.mutateDeclaredExchange(m)
	}
	return s.mutateValid(m)
}

// mutateValid applies a valid mutation of any kind but a node.
func (s *State) mutateValid(m *Mutation) Result {
	m = s.keepInherited(s.keepDeclared(m), m)
	tooEarly := m.CheckVersion(s.ClusterVersion())
	switch unplaced := unplacedRules(m.Kind); {
	case unplaced == nil:
	case tooEarly == nil:
		return unplaced.mutate(s, m)
	case m.Kind == KindClient:
		return Result{Client: s.clients.byName[m.Name].clone(), Err: tooEarly}
	default:
		return Result{Err: tooEarly}
	}
	o := s.find(m.Kind, m.Name)
	if err := cmp.Or(s.admit(m, o), tooEarly); err != nil {
		return o.result(false, err)
	}
	if m.Verb == Delete {
		return o.result(s.markDeleted(m, o), nil)
	}
	if err := s.queues.admitSink(m.Name, m.Connector); err != nil {
		return o.result(false, err)
	}
	if err := s.admitDelays(m, o.queue); err != nil {
		return o.result(false, err)
	}
	m, taken, err := s.withDefaults(m)
	if err != nil {
		return o.result(false, err)
	}
	if m.Queue != nil {
		err := cmp.Or(s.nodes.admitExclusive(m, o.queue), m.admitHistory(o.queue), s.admitPooled(m, o.queue),
			s.admitDeadLetters(m, taken))
		if err != nil {
			return o.result(false, err)
		}
		taken = taken.wanting(m.wantedAfter(o.queue))
	}
	if o.meta == nil {
		return s.create(m, taken).result(true, nil)
	}
	setBy := s.setterAfter(m, o)
	inherits := s.inherits(m, o.queue)
	if m.reroutes(o) || setBy == "" {
		delete(s.otherSetters, o.meta.UID)
	}
	specChanged := s.updateSpec(m, o)
	marks := inherits && !o.queue.Spec.isInherited()
	if marks {
		o.queue.Spec.markInherited()
	}
	if !specChanged && setBy == o.status.SetBy {
		s.addSetter(o, m.By)
		statesReplicas := o.queue != nil && m.WantedReplicas != 0 && o.queue.taken().WantedReplicas != 0
		if statesReplicas {
			o.status.Defaults = o.status.Defaults.wanting(0)
		}
		if marks || statesReplicas {
			s.history.bumpVersion(o)
		}
		return o.result(marks || statesReplicas, nil)
	}
	o.status.SetBy, o.status.Defaults = setBy, taken
	s.history.bumpVersion(o)
	return o.result(true, nil)
}

// mutateExchange changes an exchange. An alternate exchange can close a loop with the dead-letter route of defaults.
func (s *State) mutateExchange(m *Mutation) Result {
	if err := cmp.Or(s.admitToQuotas(m), s.admitDelayed(m)); err != nil {
		return Result{Err: err}
	}
	res := s.exchanges.mutate(m, s.limits().Exchanges, &s.clients, &s.history)
	if res.Removed {
		s.deleteDelayQueue(m, &res)
	}
	if res.Changed && m.Exchange != nil && m.Exchange.AlternateExchange != "" {
		s.reviewDefaultRoutes(s.queuesIn(s.index.defaultRoutes), &res)
	}
	return res
}

// mutateClient changes a client, and then stops or resumes what acts on its behalf.
func (s *State) mutateClient(m *Mutation) Result {
	old := s.clients.byName[m.Name]
	res := s.clients.mutate(new(s.withNarrowedClient(*m)), s.ClusterVersion(), &s.nodes, &s.history)
	if res.Changed {
		s.noteSecrets(m.Name, old.secrets(), s.clients.byName[m.Name].secrets())
		s.exchanges.reviewBindings(m.Name, old, s.clients.byName[m.Name], &s.clients, &s.history)
		s.reviewSetters()
		s.exchanges.reviewAlternates(&s.clients, &s.history)
	}
	return res
}

// admit is Mutation.admit for a queue or a connector.
func (s *State) admit(m *Mutation, o object) *Error {
	if m.Kind == KindConnector {
		return m.admit(o.meta, len(s.connectors), ConnectorsMax)
	}
	if m.Queue != nil && m.Queue.Delays {
		return m.admit(o.meta, 0, QueuesMax)
	}
	if m.Queue != nil && m.Queue.IsPool {
		return m.admit(o.meta, len(s.index.pools), PoolsMax)
	}
	limit := s.limits().Queues
	err := m.admit(o.meta, len(s.queues)-len(s.index.delayQueues)-len(s.index.pools), limit)
	if err == nil && o.meta == nil {
		err = cmp.Or(s.admitToQuotas(m), s.admitTemporary(m))
	}
	return noteHigherLimit(err, limit, QueuesMax)
}

// admit checks a mutation against the current resource, and returns why it is refused or nil. old is nil if there is
// none. count is the number of resources of its kind.
func (m *Mutation) admit(old *Metadata, count, limit int) *Error {
	refuse := func(r Reason, format string, args ...any) *Error {
		return &Error{Reason: r, Kind: m.Kind, Name: m.Name, Message: fmt.Sprintf(format, args...)}
	}
	if old == nil {
		if m.Verb == Delete {
			return notFound(m.Kind, m.Name)
		}
		if m.Expected != nil && *m.Expected != 0 {
			err := refuse(Conflict, "version %d was expected, but no resource has that name",
				*m.Expected)
			err.Expected = *m.Expected
			return err
		}
		if count >= limit {
			return refuse(TooMany, "the registry is at its limit of %d; delete one first", count)
		}
		return nil
	}
	deleting := old.DeletionTimestamp != 0
	if m.Verb == Create && deleting {
		return refuse(Exists, "the name is taken by one that is being deleted, uid %d; create it when that is gone",
			old.UID)
	}
	if m.Verb == Create {
		return refuse(Exists, "the name is taken, by uid %d at version %d; apply changes it", old.UID,
			old.ResourceVersion)
	}
	if m.Expected != nil && *m.Expected != old.ResourceVersion {
		err := refuse(Conflict, "version %d was expected, but the current version is %d", *m.Expected,
			old.ResourceVersion)
		err.Now, err.Expected = old.ResourceVersion, *m.Expected
		return err
	}
	if m.Verb == Apply && deleting {
		return refuse(Removing, "it is being deleted, uid %d, and cannot change; apply again when it is gone", old.UID)
	}
	return nil
}

// create adds a queue or connector. Its uid is the index of this entry.
func (s *State) create(m *Mutation, taken *TakenDefaults) object {
	meta := Metadata{
		Name: m.Name, UID: s.version, Generation: 1, ResourceVersion: s.version, CreationTimestamp: m.At,
	}
	status := Status{Phase: Pending, Conditions: []Condition{notPlaced}, SetBy: s.setterAfter(m, object{})}
	status.Defaults = taken
	var o object
	if m.Kind == KindQueue {
		o = (&Queue{Kind: KindQueue, Metadata: meta, Spec: m.Queue.WithDefaults(), Status: status}).object()
	} else {
		o = (&Connector{Kind: KindConnector, Metadata: meta, Spec: m.Connector.WithDefaults(), Status: status}).object()
	}
	s.put(o)
	s.history.record(Added, o)
	wantsGroup := o.queue != nil && o.queue.HasGroup() && len(m.Want) == o.queue.Spec.Replicas
	if wantsGroup && s.nodes.spotsFlaw(KindQueue, m.Want, nil, false) == "" {
		s.placements.placeQueue(&Place{Want: m.Want}, o, &s.nodes, &s.history)
	}
	return o
}

// updateSpec replaces the spec of a resource and reports whether it changed. The caller records the change.
func (s *State) updateSpec(m *Mutation, o object) bool {
	if o.queue != nil {
		spec := m.Queue.WithDefaults()
		if sameQueueSpec(&spec, &o.queue.Spec) {
			return false
		}
		s.deadLetters.remove(o.queue)
		o.queue.Spec = spec
		s.deadLetters.add(o.queue)
	} else {
		spec := m.Connector.WithDefaults()
		if sameConnectorSpec(&spec, &o.connector.Spec) {
			return false
		}
		o.connector.Spec = spec
	}
	o.meta.Generation++
	return true
}

// markDeleted records the request to delete a resource and reports whether anything changed. A repeated request can
// only shorten the drain, and only if it carries its own deadline.
func (s *State) markDeleted(m *Mutation, o object) bool {
	drain := Duration(DrainDefault)
	if o.queue != nil {
		drain = o.queue.Spec.DrainDeadline
	}
	if m.Drain != nil {
		drain = *m.Drain
	}
	until := m.At + drainMillis(drain)
	if o.meta.DeletionTimestamp != 0 {
		until = max(until, o.meta.DeletionTimestamp)
		if m.Drain == nil || until >= o.meta.DrainUntil {
			return false
		}
		o.meta.DrainUntil = until
	} else {
		o.meta.DeletionTimestamp, o.meta.DrainUntil = m.At, until
		delete(s.declared, o.meta.UID)
		o.status.Phase = Deleting
		o.status.Conditions = []Condition{draining}
		if o.queue == nil {
			o.status.Conditions = []Condition{stopping}
		}
		if !s.isTrial && s.exchanges.routes.CloseQueue(o.meta.UID) {
			s.exchanges.routes.SetVersion(s.version)
		}
	}
	s.history.bumpVersion(o)
	return true
}

// observe records the status that a reconciler reports.
func (s *State) observe(c *Observe, rules int) Result {
	o := s.findUID(c.Kind, c.UID)
	if o.node != nil {
		return observeNode(c, o, &s.history)
	}
	if o.meta == nil {
		return Result{Err: gone(c.Kind, c.UID)}
	}
	refuse := func(r Reason, format string, args ...any) Result {
		return o.result(false, &Error{
			Reason: r, Kind: c.Kind, Name: o.meta.Name, Message: fmt.Sprintf(format, args...), Now: o.meta.ResourceVersion,
		})
	}
	if err := validateStatus(c.Kind, o.meta.Name, &c.Status); err != nil {
		return o.result(false, err)
	}
	deleting := o.meta.DeletionTimestamp != 0
	switch {
	case c.Status.ObservedGeneration > c.Generation || c.Generation > o.meta.Generation:
		return refuse(Invalid, "observed generation %d is reported for work on generation %d, but the current generation "+
			"is %d", c.Status.ObservedGeneration,
			c.Generation, o.meta.Generation)
	case c.Status.ObservedGeneration < o.status.ObservedGeneration:
		return refuse(Conflict, "generation %d was already observed, and %d is older", o.status.ObservedGeneration,
			c.Status.ObservedGeneration)
	case deleting && c.Status.Phase != Deleting:
		return refuse(Removing, "it is being deleted and cannot be %s any more", c.Status.Phase)
	case !deleting && (c.Status.Phase == Deleting || c.Status.Destroying):
		return refuse(Invalid, "its deletion was not requested")
	case o.status.Destroying && !c.Status.Destroying:
		return refuse(Conflict, "it is being destroyed, which cannot be undone")
	case rules >= 2 && c.Epoch != o.status.Epoch:
		return refuse(Conflict, "its placement is at epoch %d, but the status is for epoch %d", o.status.Epoch, c.Epoch)
	}
	to := c.Status.clone()
	to.SetBy, to.Defaults = o.status.SetBy, o.status.Defaults
	if rules >= 2 {
		made := c.Made
		if p := o.status.Placement; len(p) == 1 && p[0].Owner && to.ObservedGeneration > 0 {
			made = []uint64{p[0].Replica}
		}
		to.Placement = markMade(o.status.Placement, made)
		to.Epoch, to.Step, to.Founders = o.status.Epoch, o.status.Step, o.status.Founders
	}
	if sameStatus(&to, o.status) {
		return o.result(false, nil)
	}
	s.placements.loads.count(o, -1)
	*o.status = to
	s.placements.loads.count(o, 1)
	s.history.bumpVersion(o)
	return o.result(true, nil)
}

// observeNode records a node's conditions. The rest of its status comes from mutations and registrations.
func observeNode(c *Observe, o object, h *history) Result {
	st := Status{Phase: Ready, Conditions: c.Status.Conditions}
	if err := validateStatus(KindNode, o.meta.Name, &st); err != nil {
		return o.result(false, err)
	}
	if slices.Equal(c.Status.Conditions, o.node.Status.Conditions) {
		return o.result(false, nil)
	}
	o.node.Status.Conditions = cloneList(c.Status.Conditions)
	h.bumpVersion(o)
	return o.result(true, nil)
}

// remove deletes the record of a resource, and retires its remaining replicas.
func (s *State) remove(c *Remove, rules int) Result {
	o := s.findUID(c.Kind, c.UID)
	if o.meta == nil {
		return Result{Err: gone(c.Kind, c.UID)}
	}
	refuse := func(r Reason, format string, args ...any) Result {
		return o.result(false, &Error{
			Reason: r, Kind: c.Kind, Name: o.meta.Name, Now: o.meta.ResourceVersion, Message: fmt.Sprintf(format, args...),
		})
	}
	if o.meta.DeletionTimestamp == 0 {
		return refuse(Invalid, "its deletion was not requested, so the record stays")
	}
	if o.node != nil {
		if why := s.removalBlocker(o.node); why != "" {
			return refuse(Conflict, "%s", why)
		}
		return s.drop(o)
	}
	rows := slices.DeleteFunc(slices.Clone(o.status.Placement), func(r Replica) bool { return r.Replica == c.Replica })
	if rules >= 2 && o.queue != nil && len(o.status.Placement) > 0 && !o.status.Destroying {
		return refuse(Conflict, "its data is not yet marked for destruction, so the record stays")
	}
	if waiting := s.placements.retired.count; waiting+len(rows) > s.limits().Retired {
		return refuse(TooMany, "%d replicas wait for nodes that are away: bring them back, or remove them", waiting)
	}
	s.placements.retire(c.Kind, c.UID, rows, &s.nodes)
	return s.drop(o)
}

// drop deletes a record from the registry.
func (s *State) drop(o object) Result {
	res := o.result(true, nil)
	res.Removed = true
	if o.status != nil {
		s.placements.loads.count(o, -1)
	}
	s.history.record(Deleted, o)
	delete(s.names, o.meta.UID)
	delete(s.otherSetters, o.meta.UID)
	delete(s.placements.chosenLeaders, o.meta.UID)
	switch {
	case o.queue != nil:
		delete(s.queues, o.meta.Name)
		i, _ := slices.BinarySearchFunc(s.ordered, o.queue, compareUIDs)
		s.ordered = slices.Delete(s.ordered, i, i+1)
		s.deadLetters.remove(o.queue)
		s.dropNotes(o.meta.UID)
		s.exchanges.drop(s.exchanges.dropBindings(o.meta.UID, &s.history), &s.history)
	case o.connector != nil:
		delete(s.connectors, o.meta.Name)
	default:
		s.nodes.remove(o.node)
		s.placements.retired.forgetNode(o.meta.UID, "")
	}
	return res
}

// removalBlocker returns why the record of a node must stay, or "" if nothing is placed on the node.
func (s *State) removalBlocker(n *Node) string {
	l := s.LoadOf(n.Number())
	if l != (Load{}) {
		return fmt.Sprintf("%d replicas and %d connectors are on it: they move first", l.Replicas+l.Exclusive, l.Connectors)
	}
	if slices.ContainsFunc(s.cluster.Replicas, func(r Replica) bool { return r.Number == n.Number() }) {
		return "it is in the control group: it leaves that first"
	}
	return ""
}

func gone(k Kind, uid uint64) *Error {
	return &Error{Reason: NotFound, Kind: k, Message: fmt.Sprintf("there is none with uid %d", uid)}
}
