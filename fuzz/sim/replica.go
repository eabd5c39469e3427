package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
	"weida/wal"
)

// replica is the real engine of one queue on one node. It sits between raftstore and engine.Machine only to show
// their calls to the checker.
type replica struct {
	*engine.Machine
	n       *node
	id      raftstore.GroupID
	queue   *engine.Queue
	streams []stream

	pool      *poolReplica // nil unless it is the record of a pool
	first     *replica     // the replica of its group's record, which is itself unless it is in a pool
	continues bool         // it is a member that has been closed, and has not got its state yet

	applied     raftstore.Index // 0 after a restore
	last        wal.Mark        // the last entry that it has applied
	written     map[uint64]bool // Batch.Written by tag, until the batch is appended
	restored    bool            // its state is from a snapshot, and has not been compared with the checker's since
	recovering  bool
	source      raftstore.NodeID // whose log it copies
	marks       raftstore.Marks
	quiescedAt  wal.Mark // its term and last entry, if it was quiescent at the checker's last look
	role        raftstore.Role
	ledTerm     raftstore.Term // the last term in which it served
	configuring bool           // a command from SetSpec is in flight
	registering map[string]bool
	lastBody    raftstore.BodyRef // of the last file that was begun
	mover       *movePort         // nil unless it runs
	revoked     string            // the subscription that is being ended for its permission, or ""
	time        replicaTime
}

// stream is the node's side of a client's stream. It does what a goroutine of the real session does.
type stream interface {
	// poll does the work that is possible now, and reports whether the stream has ended.
	poll() (ended bool)
	// abort ends the stream without a word to the client or the engine, because the process has ended.
	abort()
}

func newReplica(n *node, k control.Queue, row control.Replica) *replica {
	r := &replica{n: n, id: raftstore.GroupID(k.Metadata.UID), registering: map[string]bool{}}
	r.time.proposals, r.written = map[uint64][]micros{}, map[uint64]bool{}
	earliest, latest := n.timeOfDay()
	r.queue = engine.New(engine.Options{
		Name: k.Metadata.Name, ID: r.id, Spec: k.Spec, Replica: row.Replica, Owned: row.Owner,
		Log: slog.New(slog.DiscardHandler), Clock: n, Changed: func(uid uint64) { n.controller.wakeQueue(uid) },
		ClusterVersion: func() uint32 { return n.controller.state.ClusterVersion() },
		WallClock:      latest, EarliestWallClock: earliest,
		MoveDue: func(*engine.Queue) { r.startMover() },
	})
	r.Machine = engine.NewMachine(r.queue)
	r.first = r
	if k.Spec.IsPool {
		r.pool = newPoolReplica(r)
	}
	return r
}

func (r *replica) isMember() bool { return r.first != r }

func (r *replica) String() string { return fmt.Sprintf("%v g%d", r.n, r.id) }

// open opens the replica's log as its row in the placement says.
func (r *replica) open(k control.Queue, row control.Replica) (err error) {
	n := r.n
	n.logs[r.id] = true
	var machine raftstore.Machine = r
	if r.pool != nil {
		machine = r.pool
	}
	if row.Owner {
		n.check.ledger(r.id).voters[n.id] = [][]raftstore.NodeID{{n.id}} // the power may fail during the open
		_, err = n.host.OpenOwner(r.id, machine, raftstore.OwnerOptions{
			Create: k.Status.ObservedGeneration == 0, Dissolved: true,
		})
	} else {
		_, err = n.host.OpenReplica(r.id, machine, raftstore.ReplicaOptions{
			Self: raftstore.ReplicaID(row.Replica), Genesis: engine.GenesisOf(&k, &row), Preferred: engine.PreferredOf(&k),
		})
	}
	if err != nil {
		if r.pool != nil {
			r.pool.forgetMembers()
		}
		return err
	}
	n.note("%v open as r%d at %d, owner: %v", r, row.Replica, r.applied, row.Owner)
	n.check.reopened(r, r.queue.Group().Status().Marks.Written)
	if err := r.queue.Start(n.store.Identity().Incarnation << 32); err != nil {
		r.queue.Stop()
		return err
	}
	n.replicas[r.id] = r
	return nil
}

// configure proposes the limits or the policy of a new spec, one command at a time.
func (r *replica) configure(c queue.Command) error {
	if r.configuring {
		return nil
	}
	err := r.queue.Propose(c, func(_ queue.Effect, refused *wire.Error) {
		if r.configuring = false; refused == nil {
			r.n.controller.wakeQueue(uint64(r.id))
		}
	})
	r.configuring = err == nil
	return err
}

func (r *replica) leads() bool { return r.queue.Leadership().Local != nil }

// ends reports whether the streams of a leader term must end.
func (r *replica) ends(t *engine.LeaderTerm) bool {
	return wait.Closed(t.Done()) || wait.Closed(r.queue.Gone()) || r.n.stopping
}

// poll lets the streams work.
func (r *replica) poll() {
	if r.recovering && r.n.replicas[r.id] == r {
		r.n.check.watchRecovery(r)
	}
	r.streams = slices.DeleteFunc(r.streams, stream.poll)
}

// deliver reads an assigned message and shows it to the checker. It returns nil if the client does not get it.
func (r *replica) deliver(term *engine.LeaderTerm, e queue.Effect, nextNew *uint64) *assignment {
	var body []byte
	headers, in, err := r.queue.OpenMessage(engine.MessageOf(e))
	if err == nil {
		body, err = io.ReadAll(in)
		err = errors.Join(err, in.Close())
	}
	switch {
	case r.n.fs.Dead():
	case errors.Is(err, wal.ErrAbsent) && wait.Closed(term.Done()): // a follower may never get a body that is settled
	case errors.Is(err, wal.ErrAbsent) && r.n.check.hasLeft(r.id, e.Offset): // a lease has ended before its poll
	case err != nil:
		r.n.fail("Q2 %v cannot read the body of offset %d: %v", r, e.Offset, err)
	default:
		// A former leader does not control the queue time, whether or not it knows of its successor.
		if l := r.n.check.ledger(r.id); !wait.Closed(term.Done()) && l.lastTerm == r.ledTerm {
			l.model.handedOver(e.Offset, e.Attempt)
		}
		shown := r.distort(e, body)
		r.n.check.deliveredHeaders(r, shown, headers)
		r.n.check.deliveredCompressed(r, shown)
		r.n.check.delivered(r, shown, append(headers, body...), nextNew)
		return r.n.check.assignmentOf(r, e)
	}
	return nil
}

// Apply implements raftstore.Machine.
func (r *replica) Apply(t raftstore.Term, i raftstore.Index, items []raftstore.Item) {
	items = r.n.rollbacks.changeState(r, r.n.o.bug.items(items))
	r.n.check.applied(r, t, i, items)
	r.Machine.Apply(t, i, items)
	r.noteTick()
	if r.restored && r.n.check.isLatest(r) {
		r.restored = false
		r.n.check.sameState(r)
	}
}

// Snapshot implements raftstore.Machine.
func (r *replica) Snapshot() raftstore.BodySource {
	if k := r.n.check; k.isLatest(r) && k.ledger(r.id).model.suspends() {
		k.stats.rule(snapshotInSuspension)
	}
	if r.n.o.bug == "forgetRuns" && r.queue.CheckBacklog() != nil {
		return withoutRuns{r.Machine.Snapshot()}
	}
	return r.Machine.Snapshot()
}

// Moved implements raftstore.Machine.
func (r *replica) Moved(m raftstore.Marks) {
	if r.n.o.bug == "keepHeld" && m.Held[0] == 0 {
		m.Held = r.marks.Held
	}
	r.n.check.moved(r, &m)
	r.marks = m
	r.Machine.Moved(r.n.o.bug.marks(m))
	// An owner appends no entry when it starts. If its snapshot covers its whole log, Apply is not called.
	if r.restored && r.applied == 0 && r.queue.Owned() {
		r.applied = m.Applied
		r.last = wal.Mark{Term: r.n.check.ledger(r.id).entries[m.Applied].term, Index: m.Applied}
	}
}

// Role implements raftstore.Machine.
func (r *replica) Role(role raftstore.Role, t raftstore.Term, l raftstore.Leader) {
	name := [...]string{"follower", "candidate", "leader", "owner", "learner"}[role]
	r.n.note("%v is %s in term %d, leader n%d", r, name, t, l.Node)
	r.noteLeader(l.Node != 0 || role == raftstore.Owner, t)
	r.Machine.Role(role, t, l)
	if r.role = role; r.leads() {
		if r.ledTerm != t {
			r.n.check.tookOver(r)
		}
		r.ledTerm = t
		r.n.check.leads(r, t)
		if r.pool != nil {
			r.n.controller.wakeAll()
		}
	}
}

// Restore implements raftstore.Machine.
func (r *replica) Restore(s raftstore.Source) error {
	r.n.note("%v restores a snapshot", r)
	r.last, r.restored = wal.Mark{}, true
	r.applied, r.time.joinedAt = 0, r.n.now
	if !r.continues {
		r.time.tick = tickID{}
	}
	r.continues = false
	defer r.noteTick()
	return r.Machine.Restore(s)
}

// Halted implements raftstore.Machine. An operator restarts the process soon afterwards.
func (r *replica) Halted(err error) {
	n := r.n
	n.note("%v halted: %v", r, err)
	r.Machine.Halted(err)
	if r.isMember() || n.o.rollbacks && n.rollbacks.halted(r, err) {
		return
	}
	if errors.Is(err, raftstore.ErrForgot) {
		n.fail("Q4 %v halts: %v", r, err)
	}
	if errors.Is(err, raftstore.ErrDiverged) {
		n.check.givenUp(r, err)
		return
	}
	n.check.mayLoseWrites(n)
	n.schedule(n.between(10*millisecond, second), func() {
		n.down("a group is read-only", func() { n.disk.Kill() })
		n.after(n.between(50*millisecond, second), n.bootAgain())
	})
}
