package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"weida/broker/cluster/clocks"
	"weida/broker/cluster/dormant"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/control/clusterid"
	"weida/broker/internal/datadir"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/raftstore"
	"weida/wal"
)

// Replicas opens, sets aside and destroys this node's replicas of queues. Calls that change one queue must not
// overlap; jobRunner ensures that.
type Replicas struct {
	self     *self
	dir      datadir.Dir
	store    *wal.Store
	tails    *dormant.Tails
	host     *raftstore.Host
	registry *registry.Registry
	queues   *Queues
	alone    bool // the node has no seeds
	cluster  clusterid.ID
	clocks   *clocks.Set
	version  func() uint32
	observe  func(wire.Evidence, time.Duration, int) // may be nil
	moveDue  func(*engine.Queue)
	unused   func(*engine.Queue)
	changed  func(uid uint64)
	served   func(uid uint64) // a member of a pool has begun to lead

	exclusiveLost atomic.Pointer[func(string, control.Exclusive, uint64)]

	caughtUp     atomic.Bool // the registry has caught up with the control leader since the node started
	restoreEnded atomic.Bool // see restoring
	begun        begunSet
	diverged     divergedSet
	Damage       DamageLog // also counts a damaged control log
	// LossTimes says when the replicas learned of data-loss events.
	LossTimes LossTimes
}

func (r *Replicas) load() error {
	if err := r.begun.load(r.dir); err != nil {
		return err
	}
	return r.diverged.load(r.dir)
}

// rewriteBegun replaces a damaged begunFile once the control log is open, before it places another replica here.
//
// The node has created only replicas that its control log had placed, so the end of that log bounds their ids. A
// control log that is being copied again bounds nothing until it has reached the entry that placed it.
func (r *Replicas) rewriteBegun() {
	status := r.registry.Group().Status()
	whole := status.Replication == nil
	r.registry.Read(func(s *control.State) {
		whole = whole || slices.ContainsFunc(s.Cluster().Replicas, func(p control.Replica) bool {
			return p.Replica == uint64(status.Replication.Self)
		})
	})
	if !whole {
		return
	}
	newest := raftstore.ReplicaID((uint64(status.Marks.Written)+1)*control.ReplicasPerEntry - 1)
	if err := r.begun.rewrite(max(newest, r.newestReplica())); err != nil {
		r.dir.Log.Warn("a damaged file is not rewritten yet", "file", begunFile, "err", err)
	}
}

// mustCatchUp reports whether the registry must catch up before a replica is opened.
//
// Opening creates a replica that has no log here and is not marked Made. After a start the mark may be missing only
// because the registry is out of date. A replica that has voted and acknowledged must not start again under its id.
func (r *Replicas) mustCatchUp(k *control.Queue, row *control.Replica) (bool, error) {
	if row.Made || r.alone || r.caughtUp.Load() {
		return false, nil
	}
	exists, err := r.store.HasLog(raftstore.GroupID(k.Metadata.UID))
	return !exists, err
}

// open opens this node's replica of a queue, and creates it if it never existed. An open queue is returned as it is.
// past may be nil. summary is nil unless the replica was dormant.
func (r *Replicas) open(k *control.Queue, row *control.Replica, past *engine.Past, summary *dormant.Summary) (
	*engine.Queue, error,
) {
	if q := r.queues.Of(k); q != nil {
		return q, nil
	}
	q, p, err := r.openLog(k, row, past, summary)
	if err != nil {
		return nil, err
	}
	if err := r.start(q); err != nil {
		r.queues.stop(q)
		return nil, r.classify(k, row, err)
	}
	r.queues.putGroup(q, p)
	return q, nil
}

// start calls engine.Queue.Start. Session numbers start above those of all earlier incarnations.
func (r *Replicas) start(q *engine.Queue) error { return q.Start(r.self.id.Incarnation << 32) }

// optionsFor completes the options of an engine with what depends on its queue.
func (r *Replicas) optionsFor(o engine.Options, uid uint64, name string) engine.Options {
	o.ID = raftstore.GroupID(uid)
	o.Name = name
	o.Lost = r.LossTimes.recorder(uid)
	return o
}

// newMachine returns the engine of a record, and the state machine of its group. p is nil unless that is a pool.
func (r *Replicas) newMachine(k *control.Queue, row *control.Replica) (
	q *engine.Queue, p *poolReplica, m raftstore.Machine,
) {
	shared := engine.Options{
		Replica: row.Replica, Owned: row.Owner, Log: r.dir.Log, Clock: SystemClock{}, Changed: r.changed,
		ClusterVersion: r.version, Observe: r.observe, MoveDue: r.moveDue, Unused: r.unused,
		ExpiresAtOnce: properties.ExpiresAtOnce, WallClock: r.clocks.Latest, EarliestWallClock: r.clocks.Earliest,
		FixedWallClock: r.clocks.Fixed, AwaitsClocks: r.clocks.Awaits, Restoring: r.restoring(),
	}
	own := r.optionsFor(shared, k.Metadata.UID, k.Metadata.Name)
	own.Spec = k.Spec
	if k.Spec.IsPool {
		own.Lost = nil // its queues report each event
	}
	q = engine.New(own)
	counted := r.queues.flows.counted(engine.NewMachine(q))
	if !k.Spec.IsPool {
		return q, nil, counted
	}
	p = r.newPoolReplica(counted, shared)
	return q, p, p.Pool
}

// openLog opens a group and replays its log.
func (r *Replicas) openLog(k *control.Queue, row *control.Replica, past *engine.Past, summary *dormant.Summary) (
	*engine.Queue, *poolReplica, error,
) {
	if err := r.Diverged(k); err != nil {
		return nil, nil, err
	}
	if err := r.tails.Withdraw(k.Metadata.UID); err != nil {
		return nil, nil, err
	}
	q, p, machine := r.newMachine(k, row)
	if past != nil {
		q.Continue(past)
	}
	deleting := k.Metadata.DeletionTimestamp != 0
	// The log of an exclusive queue ends with its process. The queue is then empty until the control leader deletes it.
	temporary := k.Spec.IsExclusive()
	if deleting || temporary && k.Spec.Lifetime.Exclusive.Incarnation < r.self.id.Incarnation {
		q.StopAdmission()
	}
	var err error
	if row.Owner {
		recovery := ownerRecovery(r.dir, k, row, r.cluster, func() uint64 { return q.Counts().In })
		_, err = r.host.OpenOwner(q.ID(), machine, raftstore.OwnerOptions{
			Create:    temporary || !row.Made && (k.Status.ObservedGeneration == 0 && !deleting || recovery != nil),
			Temporary: temporary,
			Dissolved: true, // the registry says that any earlier Raft group has ended
			Recovery:  recovery,
			Shared:    k.Spec.IsPool,
			FirstTerm: raftstore.Term(1 + r.cluster.SkippedTerms()),
		})
	} else {
		err = r.openRaft(machine, k, row)
	}
	if err != nil && p != nil {
		p.abandon()
	}
	if damageReason(err) == reasonCorrupt && row.Owner && summary != nil && summary.State != nil {
		if err = r.rebuild(summary, err); err == nil {
			return r.openLog(k, row, past, nil)
		}
	}
	if errors.Is(err, raftstore.ErrNoSuchGroup) {
		err = fmt.Errorf("the directory %s is missing, though the queue was created here; nothing was created or "+
			"changed: %w", r.dir.Group(k.Metadata.UID), err)
	}
	if err != nil {
		return nil, nil, r.classify(k, row, err)
	}
	return q, p, nil
}

// rebuiltAside, plus the queue's term, takes the place of a replica's id in the name of a log that was rebuilt.
const rebuiltAside = 1_000_000_000_000_000

// rebuild sets the damaged log of a dormant owner aside, and makes a new one from the state in its summary.
func (r *Replicas) rebuild(s *dormant.Summary, damage error) error {
	g := &s.Group
	aside := asideOf(g.ID, rebuiltAside+g.Term)
	r.Damage.found(aside, reasonCorrupt)
	r.dir.Log.Warn("the log of an empty queue is damaged; it is rebuilt, and nothing is lost", "queue", g.Queue,
		"group", g.ID, "kept", r.store.AsidePath(aside), "err", damage)
	if err := r.store.SetAside(aside); err != nil {
		return err
	}
	term := raftstore.Term(g.Term)
	log, err := r.store.OpenLogFrom(aside.Group, &wal.Origin{
		Mark: wal.Mark{Term: term, Index: raftstore.Index(g.Written)}, Snapshot: s.State,
		HardState: wal.HardState{Term: term},
	})
	if err != nil {
		return err
	}
	return log.Close()
}

// openRaft opens a replica of a Raft group. A replica that is marked Made must have its log, which may be that of the
// queue's former owner. A new one starts with the founders if it is one of them, and otherwise with no members.
func (r *Replicas) openRaft(m raftstore.Machine, k *control.Queue, row *control.Replica) error {
	group, id := raftstore.GroupID(k.Metadata.UID), raftstore.ReplicaID(row.Replica)
	exists, err := r.store.HasLog(group)
	if err != nil {
		return err
	}
	if !exists && (row.Made || r.begun.has(group, id, r.newestReplica())) {
		return raftstore.ErrNoSuchGroup
	}
	o := raftstore.ReplicaOptions{Self: id, Genesis: engine.GenesisOf(k, row), Preferred: engine.PreferredOf(k)}
	o.Shared = k.Spec.IsPool
	o.Genesis.Term += raftstore.Term(r.cluster.SkippedTerms())
	if row.Made && !aloneIn(k, row) {
		// An owner's log here comes from a recovery that this registry has yet to learn of. It must not become the log of
		// the replica that the recovery gave up.
		o.Genesis = nil
	}
	if !row.Made {
		o.Stored = func() error { return r.begun.add(group, id, r.registered) }
	}
	_, err = r.host.OpenReplica(group, m, o)
	return err
}

// registered reports whether the registry has marked a replica Made or dropped it, so that begunFile need not list it.
// A registry that may be out of date cannot tell.
func (r *Replicas) registered(group, replica uint64) (ok bool) {
	if r.caughtUp.Load() {
		r.registry.Read(func(s *control.State) { ok = !s.Unmade(group, replica) })
	}
	return ok
}

// newestReplica returns the highest replica id that this node's registry can have assigned.
func (r *Replicas) newestReplica() (id raftstore.ReplicaID) {
	r.registry.Read(func(s *control.State) { id = raftstore.ReplicaID((s.Version()+1)*control.ReplicasPerEntry - 1) })
	return id
}

// classify turns a replica's error into a *control.Trouble if it is damage, so that the reconciler replaces the
// replica. Each damaged replica is logged and counted once.
func (r *Replicas) classify(k *control.Queue, row *control.Replica, err error) error {
	reason := damageReason(err)
	if reason == "" || r.host.Err() != nil { // no replica is given up when the whole disk fails
		return err
	}
	action := fmt.Sprintf("if the other replicas are a majority, this one is given up: its files in groups/%d are "+
		"set aside under another name, and a new replica takes its place here", k.Metadata.UID)
	if row.Owner {
		action = "it is the only copy: nothing was moved or changed; restore its directory, or delete the queue"
	}
	if r.Damage.found(asideOf(k.Metadata.UID, row.Replica), reason) {
		file, pos := damageLocation(err)
		r.dir.Log.Error("replica damaged", "queue", k.Metadata.Name, "group", k.Metadata.UID, "replica", row.Replica,
			"reason", reason, "file", file, "position", pos, "doing", action, "err", err)
	}
	return &control.Trouble{Reason: reason, Lost: !row.Owner, Message: fmt.Sprintf("%v; %s", err, action)}
}

// toSetAside selects the lost replicas on this disk that are not set aside yet, oldest first. The group's directory
// belongs to the oldest, because no replica is created there until that one is set aside.
func (r *Replicas) toSetAside(group uint64, rows []control.Replica) (list []control.Replica) {
	for _, row := range rows {
		if r.self.holds(&row) && row.Lost != "" && !r.store.IsAside(asideOf(group, row.Replica)) {
			list = append(list, row)
		}
	}
	slices.SortFunc(list, func(a, b control.Replica) int { return cmp.Compare(a.Replica, b.Replica) })
	return list
}

// setAside closes a group and sets its lost replicas aside, if it has any that are not yet.
func (r *Replicas) setAside(group uint64) error {
	var rows []control.Replica
	r.registry.Read(func(s *control.State) {
		k, _ := s.QueueOf(group)
		rows = k.Status.Placement
		for _, retired := range s.RetiredOf(group) {
			rows = append(rows, retired.Replica)
		}
	})
	lost := r.toSetAside(group, rows)
	if len(lost) > 0 {
		r.queues.close(r.queues.byGroup(group))
	}
	for _, row := range lost {
		if err := r.store.SetAside(asideOf(group, row.Replica)); err != nil {
			return err
		}
		r.Damage.setAside(group, time.Now())
	}
	return nil
}

// destroy closes and deletes a replica that a committed entry has removed. The files of a lost or diverged replica are
// set aside and kept.
func (r *Replicas) destroy(group uint64, row control.Replica) error {
	if err := r.setAside(group); err != nil || row.Lost != "" {
		return err
	}
	q := r.queues.byGroup(group)
	r.reportExclusiveLost(q)
	d, diverged := r.divergence(q, group, row.Replica)
	if !diverged {
		r.queues.close(q)
		return r.store.RemoveLog(raftstore.GroupID(group))
	}
	if err := r.closeDiverged(q, d); err != nil {
		return err
	}
	return r.store.SetAside(asideOf(group, row.Replica))
}

// OnExclusiveLost sets a function that is told when an open exclusive queue is destroyed, whose deletion the other
// nodes have completed without this one.
func (r *Replicas) OnExclusiveLost(f func(queue string, owner control.Exclusive, messages uint64)) {
	r.exclusiveLost.Store(&f)
}

// reportExclusiveLost takes a queue that is about to be destroyed, or nil.
func (r *Replicas) reportExclusiveLost(q *engine.Queue) {
	report := r.exclusiveLost.Load()
	if q == nil || report == nil || q.Exclusive() == (control.Exclusive{}) {
		return
	}
	select {
	case <-q.Gone(): // this node has taken part in the deletion
	default:
		(*report)(q.Name(), q.Exclusive(), q.Counts().Present())
	}
}

// SystemClock is the engine.Clock of a running node.
type SystemClock struct{}

// Now implements engine.Clock.
func (SystemClock) Now() time.Time { return time.Now() }

// AfterFunc implements engine.Clock.
func (SystemClock) AfterFunc(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }

func asideOf(group, replica uint64) wal.Aside {
	return wal.Aside{Group: raftstore.GroupID(group), Replica: replica}
}
