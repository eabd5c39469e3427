package main

import (
	"fmt"
	"log/slog"
	"slices"

	"weida/broker/control"
	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// replica is the real engine of one queue on one node. It sits between raftstore and engine.Machine only to show
// their calls to the checker.
type replica struct {
	*engine.Machine
	n       *node
	id      raftstore.GroupID
	queue   *engine.Queue
	streams []stream

	applied     raftstore.Index // 0 after a restore
	marks       raftstore.Marks
	role        raftstore.Role
	ledTerm     raftstore.Term // the last term in which it served
	configuring bool           // a queue.Configure is in flight
	registering map[string]bool
}

// stream is the node's side of a client's stream. It does what a goroutine of the real session does.
type stream interface {
	// poll does the work that is possible now, and reports whether the stream has ended.
	poll() (ended bool)
	// abort ends the stream without a word to the client or the engine, because the process has ended.
	abort()
}

func newReplica(n *node, k control.Queue, row control.Replica) *replica {
	q := engine.New(engine.Options{
		Name: k.Metadata.Name, ID: raftstore.GroupID(k.Metadata.UID), Spec: k.Spec, Replica: row.Replica, Owned: row.Owner,
		Log: slog.New(slog.DiscardHandler), Clock: n, Changed: func(uid uint64) { n.controller.wakeQueue(uid) },
	})
	return &replica{Machine: engine.NewMachine(q), n: n, id: q.ID(), queue: q, registering: map[string]bool{}}
}

func (r *replica) String() string { return fmt.Sprintf("%v g%d", r.n, r.id) }

// open opens the replica's log as its row in the placement says.
func (r *replica) open(k control.Queue, row control.Replica) (err error) {
	n := r.n
	n.logs[r.id] = true
	if row.Owner {
		_, err = n.host.OpenOwner(r.id, r, raftstore.OwnerOptions{Create: k.Status.ObservedGeneration == 0, Dissolved: true})
	} else {
		_, err = n.host.OpenReplica(r.id, r, raftstore.ReplicaOptions{
			Self: raftstore.ReplicaID(row.Replica), Genesis: engine.GenesisOf(&k, &row),
		})
	}
	if err != nil {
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

// configure proposes the limits of a new spec, one command at a time.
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

// poll lets the streams work.
func (r *replica) poll() { r.streams = slices.DeleteFunc(r.streams, stream.poll) }

// Apply implements raftstore.Machine.
func (r *replica) Apply(t raftstore.Term, i raftstore.Index, items []raftstore.Item) {
	items = r.n.o.mutate.items(items)
	r.n.check.applied(r, t, i, items)
	r.Machine.Apply(t, i, items)
}

// Moved implements raftstore.Machine.
func (r *replica) Moved(m raftstore.Marks) {
	if r.n.o.mutate.keepHeld && m.Held[0] == 0 {
		m.Held = r.marks.Held
	}
	r.n.check.moved(r, &m)
	r.marks = m
	r.Machine.Moved(r.n.o.mutate.marks(m))
}

// Role implements raftstore.Machine.
func (r *replica) Role(role raftstore.Role, t raftstore.Term, l raftstore.Leader) {
	name := [...]string{"follower", "candidate", "leader", "owner", "learner"}[role]
	r.n.note("%v is %s in term %d, leader n%d", r, name, t, l.Node)
	r.Machine.Role(role, t, l)
	if r.role = role; r.leads() {
		r.ledTerm = t
		r.n.check.leads(r, t)
	}
}

// Restore implements raftstore.Machine.
func (r *replica) Restore(s raftstore.Source) error {
	r.n.note("%v restores a snapshot", r)
	r.applied = 0
	return r.Machine.Restore(s)
}

// Halted implements raftstore.Halter. An operator restarts the process soon afterwards.
func (r *replica) Halted(err error) {
	n := r.n
	n.note("%v halted: %v", r, err)
	r.Machine.Halted(err)
	n.check.mayLoseWrites(n)
	n.schedule(n.between(10*millisecond, second), func() {
		n.down("a group is read-only", func() { n.disk.Kill() })
		n.after(n.between(50*millisecond, second), n.bootAgain())
	})
}
