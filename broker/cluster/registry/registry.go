// Package registry owns a node's copy of the registry: the committed nodes, queues, exchanges, connectors and
// clients.
//
// [Registry] is the state machine of the control group. It applies the control log to a [control.State], proposes
// commands (through the leader, if that is another node), and drives the node's [control.Reconciler].
//
// Any goroutine may call it. The reconciler and its runtime run with the registry's lock held, so they may call only
// the methods whose names end in Locked.
package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// GroupID is the control group. A queue's group id is an index of the control log, and the genesis entry takes the
// first index, so no queue has this id.
const GroupID raftstore.GroupID = 1

// genesis is the first entry of a control log that began at cluster version 1. It changes nothing.
var genesis = []byte{0}

// Registry is the control group's state machine on this node.
type Registry struct {
	raftstore.BaseMachine // the control log has no bodies and no written entries

	log            *slog.Logger
	group          raftstore.Group
	wakeup         chan struct{} // capacity 1; the reconciler may have work
	clusterVersion atomic.Uint32 // of state
	started        time.Time
	allowed        chan struct{} // closed by AllowChanges

	copied lastCopy

	// Set by Connect; nil on a node without seeds.
	forward Forwarder
	observe func(*control.State)

	mu         sync.Mutex // guards the fields below
	state      *control.State
	borrowed   *control.State      // see Borrow; may be nil
	reconciler *control.Reconciler // nil until the log is replayed
	changes    changeQueue
	leadership Leadership
	turnover   chan struct{} // closed and replaced when leadership changes
	changed    chan struct{} // closed and replaced when state may have changed
	replicated bool          // the group runs Raft
	applied    raftstore.Index
	durable    raftstore.Index // the last entry that survives a crash: flushed by an owner, or committed by Raft
	raisedAt   raftstore.Index // the entry that set the cluster version
	unreported []appliedEntry  // not yet passed to the reconciler
	observed   uint64          // the version of state that observe saw last
	halted     error
	stale      chan struct{} // see Stale

	clients        []control.Client // cache of Clients
	clientsVersion uint64
}

// Leadership says who leads the control group.
type Leadership struct {
	Leads  bool             // this node leads or owns it
	Leader raftstore.NodeID // 0 if unknown
	Term   raftstore.Term
}

type appliedEntry struct {
	index   raftstore.Index
	command control.Command
	result  control.Result
}

// New returns an empty registry, ready to be opened as the control group's machine.
func New(log *slog.Logger) *Registry {
	return &Registry{
		log: log, wakeup: make(chan struct{}, 1), state: control.NewState(), started: time.Now(),
		changed: make(chan struct{}), turnover: make(chan struct{}), stale: make(chan struct{}),
		allowed: make(chan struct{}),
	}
}

// Connect makes the registry part of a cluster; call it before the group is opened. forward sends a command to the
// leader. observe is called after a reconciler step that saw a new state, with the lock held.
func (r *Registry) Connect(forward Forwarder, observe func(*control.State)) {
	r.forward, r.observe = forward, observe
}

// AllowChanges says that the cluster is known to have control.MinClusterVersion. Until then the reconciler does
// nothing, and Propose waits. It must be called at most once.
func (r *Registry) AllowChanges() {
	close(r.allowed)
	r.signal()
}

// Allowed returns a channel that AllowChanges closes.
func (r *Registry) Allowed() <-chan struct{} { return r.allowed }

// Reset empties the registry before another log is replayed into it.
func (r *Registry) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.unreported, r.applied, r.durable, r.halted = control.NewState(), nil, 0, 0, nil
	r.stale = make(chan struct{})
	r.leadership, r.observed, r.borrowed = Leadership{}, 0, nil
}

var _ raftstore.Machine = (*Registry)(nil)

// Attach implements raftstore.Machine.
func (r *Registry) Attach(g raftstore.Group) { r.group = g }

// Apply implements raftstore.Machine.
func (r *Registry) Apply(t raftstore.Term, i raftstore.Index, items []raftstore.Item) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = i
	result := control.Result{}
	for _, item := range items {
		if bytes.Equal(item.Command, genesis) {
			continue
		}
		c, err := control.Decode(item.Command)
		if err != nil {
			// This build does not know the command. Skipping it would make the copies of the registry differ.
			panic("bug: broker: control log: " + err.Error())
		}
		result = r.state.Apply(uint64(i), c)
		if r.reconciler != nil {
			r.unreported = append(r.unreported, appliedEntry{i, c, result})
			r.logUnbound(&c)
		}
	}
	if v := r.state.ClusterVersion(); r.clusterVersion.Swap(v) != v {
		r.raisedAt = i
	}
	if overwritten := r.changes.apply(t, i, result); len(overwritten) > 0 {
		r.finish(ErrNotLeader, overwritten...)
		r.proposeWaiting()
	}
}

// logUnbound logs, on the leader, the auto-delete exchanges that the last entry has deleted with their last binding.
func (r *Registry) logUnbound(c *control.Command) {
	if !r.leadership.Leads {
		return
	}
	changes, _ := r.state.Changes(r.state.Version()-1, control.HistoryMax)
	for _, x := range changes {
		if x.Exchange != nil && x.Event == control.Deleted && (c.Mutation == nil || c.Mutation.Name != x.Name) {
			r.log.Info("auto-delete exchange deleted with its last binding", "exchange", x.Name)
		}
	}
}

// Moved implements raftstore.Machine. Entries that have become durable are reported to the reconciler and to their
// proposers.
func (r *Registry) Moved(m raftstore.Marks) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.durable = m.Applied
	if !r.replicated {
		r.durable = min(m.Applied, m.Flushed)
	}
	n := 0
	for ; n < len(r.unreported) && r.unreported[n].index <= r.durable; n++ {
		r.reconciler.Applied(r.unreported[n].command, r.unreported[n].result)
	}
	r.unreported = slices.Delete(r.unreported, 0, n)
	r.finish(nil, r.changes.durable(r.durable)...)
	r.proposeWaiting()
	broadcast(&r.changed)
	r.signal()
}

// Role implements raftstore.Machine. A change that has an entry keeps waiting: the next leader commits or overwrites
// it.
func (r *Registry) Role(role raftstore.Role, t raftstore.Term, l raftstore.Leader) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leadership = Leadership{Leads: role == raftstore.Owner || role == raftstore.LeaderRole, Leader: l.Node, Term: t}
	r.replicated = role != raftstore.Owner
	switch {
	case r.reconciler == nil: // SetReconciler passes the role on
	case r.leadership.Leads:
		r.reconciler.Lead(r.state)
	default:
		r.reconciler.Follow()
	}
	broadcast(&r.turnover)
	r.signal()
}

// Halted implements raftstore.Machine.
func (r *Registry) Halted(err error) {
	stale := true
	switch {
	case errors.Is(err, raftstore.ErrForgot):
		err = fmt.Errorf("%w: its data directory was put back to an older state; the other replicas have the entries; "+
			"move groups/%d out of the data directory, and start the node again", err, GroupID)
	case errors.Is(err, raftstore.ErrDiverged):
		err = fmt.Errorf("%w: other replicas have lost changes that may be on this disk alone; to keep this node's data "+
			"instead of theirs, stop all nodes, and run `weida quorum recover --config FILE` on this one; to keep theirs, "+
			"move groups/%d from the data directory to a safe place, and start the node again", err, GroupID)
	default:
		stale = false
		r.log.Error("the control log is read-only: this node cannot change resources; queues keep serving", "err", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.halted = err; stale {
		close(r.stale)
	}
	r.finish(Indeterminate(err.Error()), r.changes.undecided()...)
	r.proposeWaiting()
}

// Stale returns a channel that is closed when this registry turns out not to be the cluster's. Err then says why.
func (r *Registry) Stale() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stale
}

// Snapshot implements raftstore.Machine.
func (r *Registry) Snapshot() raftstore.BodySource {
	r.mu.Lock()
	defer r.mu.Unlock()
	return lateSnapshot{encode: sync.OnceValue(r.state.Snapshotter())}
}

// lateSnapshot is encoded by the worker that writes it, because many queues would hold up the shard.
type lateSnapshot struct {
	raftstore.PlainSnapshot // is empty, and says that there are no bodies
	encode                  func() []byte
}

// WriteTo implements raftstore.Source.
func (s lateSnapshot) WriteTo(w io.Writer) (int64, error) {
	return raftstore.PlainSnapshot(s.encode()).WriteTo(w)
}

// Restore implements raftstore.Machine.
func (r *Registry) Restore(s raftstore.Source) error {
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		return err
	}
	state, err := control.Restore(b.Bytes())
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.unreported = state, nil
	r.clusterVersion.Store(state.ClusterVersion())
	r.finish(Indeterminate("This node lost the leadership of the control group and caught up from a snapshot, which "+
		"does not show whether the change was committed"), r.changes.undecided()...)
	if r.reconciler != nil { // the snapshot came from the leader
		r.reconciler.Load(r.state)
	}
	r.signal()
	return nil
}

// SetReconciler installs the reconciler, once the log is replayed.
func (r *Registry) SetReconciler(rec *control.Reconciler) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reconciler = rec
	rec.Load(r.state)
	if r.leadership.Leads {
		rec.Lead(r.state)
	}
	if r.applied <= r.durable && wait.Closed(r.allowed) {
		rec.Step(r.now(), r.state) // the node registers itself before it serves any request
	}
	r.signal()
}

// Reconcile steps the reconciler whenever it may have work, until ctx ends.
func (r *Registry) Reconcile(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wakeup:
		case <-timer.C:
		}
		if wait := r.step(); wait >= 0 {
			timer.Reset(time.Duration(wait) * time.Millisecond)
		}
	}
}

// now returns the reconciler's time. It starts at the time of day and then follows the monotonic clock, so a step of
// the wall clock fires no timer.
func (r *Registry) now() int64 { return r.started.Add(time.Since(r.started)).UnixMilli() }

// step steps the reconciler and returns the milliseconds until the next step; a negative result waits for a signal.
// The reconciler sees only durable state, so that a change to the disk never outlasts the entry that caused it.
func (r *Registry) step() int64 {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.applied > r.durable || r.reconciler == nil {
		return control.Idle // Moved signals when the state is durable
	}
	next := int64(control.Idle)
	if wait.Closed(r.allowed) {
		next = r.reconciler.Step(now, r.state)
	}
	if r.observe != nil && r.observed != r.state.Version() {
		r.observed = r.state.Version()
		r.observe(r.state)
	}
	broadcast(&r.changed)
	return next
}

// Wake tells the reconciler that something about a resource has changed.
func (r *Registry) Wake(uid uint64) { r.notify(func(rec *control.Reconciler) { rec.Wake(uid) }) }

// WakeAll tells the reconciler that the state of a node, a link or a disk has changed.
func (r *Registry) WakeAll() { r.notify((*control.Reconciler).WakeAll) }

func (r *Registry) notify(f func(*control.Reconciler)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reconciler != nil {
		f(r.reconciler)
		r.signal()
	}
}

func (r *Registry) signal() {
	wait.Notify(r.wakeup)
}

// broadcast wakes all goroutines that wait on a channel, and replaces it.
func broadcast(c *chan struct{}) {
	close(*c)
	*c = make(chan struct{})
}

// Failures returns the errors that the reconciler keeps meeting.
func (r *Registry) Failures() (list []status.Failure) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reconciler == nil {
		return nil
	}
	for _, f := range r.reconciler.Failures(r.now()) {
		list = append(list, status.Failure{UID: max(f.UID, uint64(GroupID)), Reason: f.Reason, Message: f.Message})
	}
	return list
}

// Group returns the control group.
func (r *Registry) Group() raftstore.Group { return r.group }

// Err returns why the control log is read-only, or nil.
func (r *Registry) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.halted
}

// Leadership returns who leads the control group, and a channel that is closed when that changes.
func (r *Registry) Leadership() (Leadership, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leadership, r.turnover
}

// Changed returns a channel that is closed when the state may have changed.
func (r *Registry) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// Read calls f with the lock held. f must not change or keep the state.
func (r *Registry) Read(f func(*control.State)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.state)
}

// ReadAsLeader is Read if this node leads the control group. Otherwise it returns false without calling f.
func (r *Registry) ReadAsLeader(f func(*control.State)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leadership.Leads {
		f(r.state)
	}
	return r.leadership.Leads
}

// ConfirmLeader reports whether a majority still has this node as the control leader. The state then has every change
// that was committed before the call. A leader that was paused or cut off learns of its successor only later.
func (r *Registry) ConfirmLeader(ctx context.Context) bool {
	result := make(chan error, 1)
	if r.group.Confirm(func(err error) { result <- err }) != nil {
		return false
	}
	select {
	case err := <-result:
		return err == nil
	case <-ctx.Done():
		return false
	}
}

// LeadsMajorityWith reports whether this node leads in a term, and is a majority of the voters together with one other
// node. If that node is in the term too, there is no later leader.
func (r *Registry) LeadsMajorityWith(other raftstore.NodeID, term raftstore.Term) bool {
	group := r.group.Status().Replication
	l, _ := r.Leadership()
	if !l.Leads || l.Term != term || group == nil || group.Joint || !slices.Equal(group.Committed, group.Current) {
		return false
	}
	voters, agreeing := 0, 0
	for _, m := range group.Current {
		if m.Learner {
			continue
		}
		voters++
		if m.Node == l.Leader || m.Node == other {
			agreeing++
		}
	}
	return 2*agreeing > voters
}

// StateLocked returns the state to the reconciler's runtime.
func (r *Registry) StateLocked() *control.State { return r.state }

// Await waits until cond holds or ctx ends. cond is called as by Read.
func (r *Registry) Await(ctx context.Context, cond func(*control.State) bool) error {
	for {
		r.mu.Lock()
		done, changed := cond(r.state), r.changed
		r.mu.Unlock()
		if done {
			return nil
		}
		if !wait.For(ctx, changed) {
			return ctx.Err()
		}
	}
}

// AwaitIndex waits until the state has the entry of the control log with an index, or ctx ends.
func (r *Registry) AwaitIndex(ctx context.Context, index uint64) error {
	return r.Await(ctx, func(s *control.State) bool { return s.Version() >= index })
}

// Queue returns the queue with a name.
func (r *Registry) Queue(name string) (control.Queue, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.Queue(name)
}

// QueueOf returns the queue with a uid.
func (r *Registry) QueueOf(uid uint64) (control.Queue, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.QueueOf(uid)
}

// QueueVersion returns the resource version of the queue with a uid, or 0 if there is none.
func (r *Registry) QueueVersion(uid uint64) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.QueueVersion(uid)
}

// Nodes returns the nodes, as control.State.Nodes does.
func (r *Registry) Nodes() []control.Node {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.Nodes()
}

// Clients returns the clients of Copy. Its cost does not depend on the queues.
func (r *Registry) Clients() []control.Client {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.clientsLocked()
}

func (r *Registry) clientsLocked() []control.Client {
	table := control.ClientsOf(r.state)
	if table.Version() != r.clientsVersion {
		r.clients = table.List()
		r.clientsVersion = table.Version()
	}
	return r.clients
}

// Try returns the result that a mutation would have.
func (r *Registry) Try(m control.Mutation) control.Result {
	return r.TryCommand(control.Command{Mutation: &m})
}

// TryCommand is Try for any command. If control.State.Try does not take it, it needs a copy of the whole state.
func (r *Registry) TryCommand(c control.Command) (res control.Result) {
	var makeCopy func() *control.State
	r.Read(func(s *control.State) {
		var tried bool
		res, tried = s.Try(c)
		if !tried {
			makeCopy = s.Copier()
		}
	})
	if makeCopy == nil {
		return res
	}
	s := makeCopy()
	return s.Apply(s.Version()+1, c)
}

// AppliedClusterVersion returns the cluster version of the state. It takes no lock.
func (r *Registry) AppliedClusterVersion() uint32 { return r.clusterVersion.Load() }

// DurableClusterVersion returns the cluster version of the state, or 0 while the entry that set it is not durable.
func (r *Registry) DurableClusterVersion() uint32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.raisedAt > r.durable && !r.replicated {
		return 0
	}
	return r.state.ClusterVersion()
}
