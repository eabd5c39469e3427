package control

import (
	"cmp"
	"container/heap"
	"math"
	"slices"
)

// Idle is what Step returns when nothing is outstanding.
const Idle = -1

// Keys of the tasks that belong to no resource. No uid is as large as the last one.
const (
	keySelf    = math.MaxUint64 - iota // this node's own record
	keyCluster                         // the members of the control group
	keyBalance                         // the balance of leaderships
	keyMoves                           // repairs, drains and rebalances
	keyDelays                          // the queues of delayed exchanges
)

// loop is the work queue of both reconcilers. It tracks only resources with outstanding work, so the cost of a step
// depends on what changed. All of its state can be discarded.
type loop struct {
	o       Options
	work    func(t *task, s *State) (outcome, bool) // false: the resource is gone
	propose func(Command) error

	tasks         map[uint64]*task
	proposals     map[string]*task // in-flight proposals, by encoded command
	ready         []uint64         // FIFO of the tasks that are queued
	timers        timers           // tasks that wait for a time
	all           bool             // the next step schedules every resource
	unsettled     uidSet           // the resources whose last outcome was not settled
	allUnsettled  bool             // the next step schedules those
	allConnectors bool             // the next step schedules every connector
	changedQueues map[string]bool  // names of queues and exchanges that were created or deleted, for connectors
	now           int64            // of the last step

	dampers map[uint64]*statusDamper // by uid; of resources that had an error
	drains  drainEnds                // the reconcilers of one node share it
	changes uint64                   // counts entries that changed the registry, and loads of it
}

// task is the outstanding work on one resource.
type task struct {
	uid       uint64
	queued    bool   // on the ready list
	due       int64  // when its timer fires; 0 is never
	place     int    // index in the timer heap, while due is set
	notBefore int64  // the runtime is not asked again before this
	proposeAt int64  // nothing is proposed before this
	proposed  string // the encoded command that is in flight, or ""
	fails     uint   // consecutive runtime errors
	drops     uint   // consecutive failed proposals
	last      outcome
	asked     bool  // last is set
	since     int64 // when the current problem was first seen, or 0
	madeAt    int64 // when a replica was first seen to hold the log without being marked Made, or 0
	failure   failure
	futile    futile
}

// outcome is the result of working on a resource: a status to write, or a command to propose.
type outcome struct {
	status  *Status // nil keeps the current status
	made    []uint64
	command *Command
	why     string // if command ends a queue's lifetime
	wait    int64  // milliseconds until the next attempt; 0 if nothing is outstanding
	settled bool   // no link or disk of a node can change the outcome
}

func newLoop(o Options) loop {
	set := func(v *int64, d int64) {
		if *v <= 0 {
			*v = d
		}
	}
	set(&o.BackoffMin, 100)
	set(&o.BackoffMax, 30_000)
	set(&o.Poll, 1_000)
	set(&o.Patience, 10_000)
	if o.StepMax <= 0 {
		o.StepMax = 256
	}
	return loop{
		o: o, tasks: make(map[uint64]*task), proposals: make(map[string]*task), changedQueues: make(map[string]bool),
		dampers: make(map[uint64]*statusDamper), drains: make(drainEnds),
	}
}

// load schedules every resource, in order of uid.
func (r *loop) load(s *State) {
	r.drains.retain(s)
	uids := make([]uint64, 0, len(s.names)+len(s.placements.retired.byUID))
	for uid := range s.names {
		uids = append(uids, uid)
	}
	for uid := range s.placements.retired.byUID {
		if _, known := s.names[uid]; !known {
			uids = append(uids, uid)
		}
	}
	slices.Sort(uids)
	for _, uid := range uids {
		r.restart(uid)
	}
}

// restartUnsettled schedules the resources that are not settled, in order of uid.
func (r *loop) restartUnsettled() {
	for _, uid := range r.unsettled.sorted() {
		r.restart(uid)
	}
}

// forget removes a task.
func (r *loop) forget(uid uint64) {
	if t := r.tasks[uid]; t != nil {
		r.timers.set(t, 0)
		delete(r.proposals, t.proposed)
		delete(r.tasks, uid)
	}
}

// applied is called for every entry.
func (r *loop) applied(c Command, res Result) {
	if res.Changed {
		r.changes++
	}
	if t := r.resolve(c, res.Err != nil); t != nil && !res.Changed {
		t.futile = futile{futileKey(c), r.changes}
	}
	r.noteDeletion(c, res)
}

// proposalKey identifies a command apart from the placement that State.Prepare adds on its way.
func proposalKey(c Command) string {
	if c.Mutation != nil {
		unplaced := *c.Mutation
		unplaced.Want = nil
		c.Mutation = &unplaced
	}
	return string(c.Append(nil))
}

// resolve ends the wait for a proposal and returns its task, or nil if another node or incarnation proposed it.
func (r *loop) resolve(c Command, failed bool) *task {
	if len(r.proposals) == 0 {
		return nil
	}
	key := proposalKey(c)
	t := r.proposals[key]
	if t == nil {
		return nil
	}
	delete(r.proposals, key)
	t.proposed = ""
	if failed {
		r.deferProposal(t)
		return r.enqueue(t.uid)
	}
	t.drops = 0
	if c.Mutation != nil && c.Mutation.Verb == Delete && r.o.Expired != nil {
		r.o.Expired(c.Mutation.Name, t.last.why)
	}
	if c.Observe != nil && c.Observe.Kind != KindCluster {
		r.wrote(t, &c.Observe.Status)
		r.enqueue(t.uid)
	} else {
		r.restart(t.uid)
	}
	return t
}

// Dropped reports that a proposal will not be applied. It is repeated after a backoff if it is still needed.
func (r *loop) Dropped(c Command) { r.resolve(c, true) }

// deferProposal delays the next proposal, and the work that would lead to it.
func (r *loop) deferProposal(t *task) {
	t.proposeAt = r.now + r.backoff(t.drops)
	t.notBefore = max(t.notBefore, t.proposeAt)
	t.drops++
}

// Wake reports that a resource needs attention: work on it has finished, an error has begun or ended, or its leader has
// changed. Unknown uids are harmless.
func (r *loop) Wake(uid uint64) { r.enqueue(uid).notBefore = 0 }

// WakeAll wakes every resource that may depend on a node. Call it when a node becomes reachable or unreachable.
func (r *loop) WakeAll() { r.allUnsettled = true }

// restart schedules a task without its backoff, because the desired state has changed.
func (r *loop) restart(uid uint64) {
	t := r.enqueue(uid)
	t.notBefore, t.fails = 0, 0
}

// enqueue puts a task on the ready list, creating it if necessary.
func (r *loop) enqueue(uid uint64) *task {
	t := r.tasks[uid]
	if t == nil {
		t = &task{uid: uid}
		r.tasks[uid] = t
	}
	if !t.queued {
		t.queued = true
		r.ready = append(r.ready, uid)
	}
	return t
}

// Step works on the tasks that are ready at the time now, in milliseconds since 1970. It returns the milliseconds until
// it should be called again: 0 if more is ready, or Idle if nothing is outstanding.
func (r *loop) Step(now int64, s *State) (wait int64) {
	if now < r.now {
		r.clockWentBack()
	}
	r.now = now
	if r.all {
		r.all = false
		r.load(s)
	}
	if r.allUnsettled {
		r.allUnsettled = false
		r.restartUnsettled()
	}
	r.recheck(s)
	for t := r.timers.next(now); t != nil; t = r.timers.next(now) {
		r.enqueue(t.uid)
	}
	// Tasks that are enqueued meanwhile wait for the next step, so that this one ends.
	n := min(len(r.ready), r.o.StepMax)
	for range n {
		uid := r.ready[0]
		r.ready = r.ready[1:]
		if t := r.tasks[uid]; t != nil && t.queued {
			t.queued = false
			r.run(t, s)
		}
	}
	switch {
	case len(r.ready) > 0 || len(r.changedQueues) > 0 || r.all || r.allUnsettled || r.allConnectors:
		return 0
	case len(r.timers) > 0:
		return max(r.timers[0].due-now, 1)
	}
	return Idle
}

// clockWentBack fires every timer, because its deadline was computed from the old clock.
func (r *loop) clockWentBack() {
	for t := r.timers.next(math.MaxInt64); t != nil; t = r.timers.next(math.MaxInt64) {
		t.notBefore, t.proposeAt, t.since, t.madeAt = 0, 0, 0, 0
		r.enqueue(t.uid)
	}
}

// recheck schedules the connectors of queues and exchanges that were created or deleted, or all of them.
func (r *loop) recheck(s *State) {
	if len(r.changedQueues) == 0 && !r.allConnectors {
		return
	}
	var uids []uint64
	for _, c := range s.connectors {
		if r.allConnectors || r.changedQueues[c.Spec.Queue] || r.changedQueues[c.Spec.Exchange] {
			uids = append(uids, c.Metadata.UID)
		}
	}
	clear(r.changedQueues)
	r.allConnectors = false
	slices.Sort(uids)
	for _, uid := range uids {
		r.restart(uid)
	}
}

// run works on one task and schedules its next attempt.
func (r *loop) run(t *task, s *State) {
	if t.proposed != "" {
		// The task resumes when its proposal is resolved. Until then the runtime is left alone: a queue whose streams were
		// ended must not be reopened while its destruction is being committed.
		r.timers.set(t, 0)
		return
	}
	if !t.asked || r.now >= t.notBefore {
		t.failure.fresh = false
		out, ok := r.work(t, s)
		r.unsettled.set(t.uid, ok && !out.settled && t.uid < keyDelays)
		if !ok {
			delete(r.dampers, t.uid)
			r.forget(t.uid)
			return
		}
		r.damp(t, s.objectOf(t.uid), &out)
		t.last, t.asked = out, true
		t.notBefore = 0
		if out.wait > 0 {
			t.notBefore = r.now + out.wait
		}
	}
	c := t.last.entry(s.objectOf(t.uid))
	if c != nil && r.now >= t.proposeAt {
		r.submit(t, *c)
	}
	if r.tasks[t.uid] != t || t.queued {
		return // the proposal was resolved during the call
	}
	if t.proposed != "" {
		r.timers.set(t, 0)
		return
	}
	due := t.notBefore
	if c != nil {
		due = earlier(due, t.proposeAt)
	}
	r.timers.set(t, due)
	if due == 0 {
		r.forget(t.uid) // nothing is outstanding
	}
}

// entry returns the command that the outcome requires given the current resource, or nil.
func (out *outcome) entry(o object) *Command {
	switch {
	case out.command != nil || out.status == nil || o.meta == nil:
		return out.command
	case o.node != nil:
		if slices.Equal(out.status.Conditions, o.node.Status.Conditions) {
			return nil
		}
		return &Command{Observe: &Observe{Kind: KindNode, UID: o.meta.UID, Status: out.status.clone()}}
	}
	news := slices.ContainsFunc(o.status.Placement, func(p Replica) bool {
		return !p.Made && slices.Contains(out.made, p.Replica)
	})
	if sameFindings(out.status, o.status) && !news {
		return nil
	}
	st := out.status.clone()
	st.Placement, st.Step, st.Founders, st.Epoch = nil, Steady, nil, 0
	return &Command{Observe: &Observe{
		Kind: o.kind(), UID: o.meta.UID, Generation: o.meta.Generation, Epoch: out.status.Epoch, Status: st,
		Made: slices.Clone(out.made),
	}}
}

// submit proposes a command, unless it is known to change nothing.
func (r *loop) submit(t *task, c Command) {
	if t.futile.command != "" && t.futile == (futile{futileKey(c), r.changes}) {
		r.deferProposal(t)
		return
	}
	key := proposalKey(c)
	t.proposed, r.proposals[key] = key, t // first, because propose may resolve it before returning
	if err := r.propose(c); err != nil && t.proposed == key {
		delete(r.proposals, key)
		t.proposed = ""
		r.deferProposal(t)
	}
}

// pollsMax is about how many tasks are polled within Options.Poll.
const pollsMax = 500

// poll returns the wait for something that nothing signals. It grows with the tasks that wait, because their polls
// would otherwise take the CPUs from the work that they wait for.
func (r *loop) poll() int64 { return r.o.Poll * int64(max(len(r.timers), pollsMax)) / pollsMax }

// failed counts a failure of the runtime and returns the wait.
func (r *loop) failed(t *task) int64 {
	wait := r.backoff(t.fails)
	t.fails++
	return wait
}

// overdue reports whether the task's problem has lasted for Options.Patience, and otherwise the time left.
func (r *loop) overdue(t *task) (bool, int64) { return r.overdueSince(&t.since) }

func (r *loop) overdueSince(at *int64) (bool, int64) {
	*at = cmp.Or(*at, r.now)
	left := *at + r.o.Patience - r.now
	return left <= 0, max(left, 0)
}

// backoff returns the wait after a number of earlier failures.
func (r *loop) backoff(before uint) int64 {
	wait := r.o.BackoffMin
	for ; before > 0 && wait < r.o.BackoffMax; before-- {
		wait *= 2
	}
	return min(wait, r.o.BackoffMax)
}

// earlier returns the smaller of two times, where 0 means never.
func earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// resource schedules the resource that an entry has changed.
func (r *loop) resource(c Command, res Result) {
	if res.Exchange != nil && c.Mutation != nil {
		r.changedQueues[res.Exchange.Metadata.Name] = true
	}
	if res.otherQueues != nil {
		for _, uid := range *res.otherQueues {
			r.restart(uid)
		}
	}
	m := res.meta()
	if m == nil {
		if c.Gone != nil {
			r.restart(c.Gone.UID)
		}
		return
	}
	if res.Queue != nil && (m.UID == m.ResourceVersion || m.DeletionTimestamp != 0) {
		r.changedQueues[m.Name] = true
	}
	switch {
	case res.Removed:
		r.restart(m.UID) // its retired replicas remain to be destroyed
	case c.Observe != nil && c.Observe.Status.Phase != Ready:
		r.enqueue(m.UID) // keep the backoff of the error that was just written
	default:
		r.restart(m.UID) // a queue that is ready now is opened to its users
	}
}

// timers is a heap of tasks, ordered by due time and then by uid. It holds each task with a due time once.
type timers []*task

func (h timers) Len() int { return len(h) }

func (h timers) Less(i, j int) bool {
	return h[i].due < h[j].due || h[i].due == h[j].due && h[i].uid < h[j].uid
}

func (h timers) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i, j
}

// Push and Pop are for package heap.
func (h *timers) Push(x any) {
	t := x.(*task)
	t.place = len(*h)
	*h = append(*h, t)
}

func (h *timers) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return t
}

// set changes a task's due time. 0 removes its timer.
func (h *timers) set(t *task, due int64) {
	had := t.due != 0
	switch {
	case had && due == 0:
		heap.Remove(h, t.place)
		t.due = 0
	case had:
		t.due = due
		heap.Fix(h, t.place)
	case due != 0:
		t.due = due
		heap.Push(h, t)
	}
}

// next removes and returns a task that is due, or nil.
func (h *timers) next(now int64) *task {
	if len(*h) == 0 || (*h)[0].due > now {
		return nil
	}
	t := (*h)[0]
	h.set(t, 0)
	return t
}
