package broker

import (
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/engine"
	"weida/raftstore"
	"weida/wal"
)

// This file is the queues of a node: which are open, and how they come and go.

// openQueues opens every queue of the registry that is placed here, side by side. One that cannot be opened is in
// trouble and is tried again by the reconciler; the others go on.
func (n *Node) openQueues() {
	turns := make(chan struct{}, 4*runtime.GOMAXPROCS(0))
	var all sync.WaitGroup
	for _, q := range n.registry.queues() {
		row, first := n.row(&q), n.unset(q.Metadata.UID, q.Status.Placement)
		if q.Status.Destroying || row == nil || n.registry.gives(&q) || len(first) > 0 {
			continue // what is left of it goes, or is set aside first, or is elsewhere
		}
		if known, err := n.known(&q, row); err == nil && !known {
			continue // the controller opens it when it is
		}
		turns <- struct{}{}
		all.Go(func() {
			defer func() { <-turns }()
			open, err := n.openQueue(q)
			var told *control.Trouble
			switch {
			case errors.As(err, &told):
			case err != nil:
				n.c.Log.Error("queue not opened", "queue", q.Metadata.Name, "err", err)
			case q.Status.ObservedGeneration > 0:
				open.SetReady()
			}
		})
	}
	all.Wait()
}

// gives says whether a replica of the queue that was given up is still to be destroyed: nothing is opened before.
func (r *registry) gives(q *control.Queue) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.state.RetiredOf(q.Metadata.UID)) > 0
}

// openQueue opens this node's replica of the queue, which is made if no controller has found it made before, and takes
// the spec's limits over. A queue that is open stays as it is.
func (n *Node) openQueue(c control.Queue) (*engine.Queue, error) {
	name := c.Metadata.Name
	if q := n.lookup(name); q != nil && uint64(q.ID()) == c.Metadata.UID {
		return q, nil
	}
	row := n.row(&c)
	if row == nil {
		return nil, errors.New("no replica of the queue is placed on this node and disk")
	}
	if d, ok := n.divergence(nil, c.Metadata.UID, row.Replica); ok {
		return nil, n.divergedTrouble(&d)
	}
	q, err := n.openRow(&c, row)
	if err != nil {
		return nil, n.lost(&c, row, err)
	}
	n.queuesMu.Lock()
	n.queues[name] = q
	n.queuesMu.Unlock()
	return q, nil
}

// openRow opens a replica of a queue.
func (n *Node) openRow(c *control.Queue, row *control.Replica) (*engine.Queue, error) {
	q := engine.New(engine.Options{
		Name: c.Metadata.Name, ID: raftstore.GroupID(c.Metadata.UID), Spec: c.Spec, Replica: row.Replica, Owned: row.Owner,
		Log: n.c.Log, Clock: systemClock{}, Changed: n.registry.wake,
	})
	if c.Metadata.DeletionTimestamp != 0 {
		q.StopAdmission()
	}
	var err error
	if row.Owner {
		_, err = n.host.OpenOwner(q.ID(), engine.NewMachine(q), raftstore.OwnerOptions{
			Create:    !row.Made && c.Status.ObservedGeneration == 0 && c.Metadata.DeletionTimestamp == 0,
			Dissolved: true, // the registry says that its group is over
		})
	} else {
		err = n.openReplica(q, c, row)
	}
	if errors.Is(err, raftstore.ErrNoSuchGroup) {
		err = fmt.Errorf("the directory %s is missing, though the queue was made here; nothing was made or changed: %w",
			filepath.Join(n.c.Dir, "groups", fmt.Sprint(uint64(q.ID()))), err)
	}
	if err != nil {
		return nil, err
	}
	if err := q.Start(n.firstSession()); err != nil {
		q.Group().Stop()
		return nil, err
	}
	return q, nil
}

// coming is closed when something has changed about a queue whose replica on this node is about to serve: who asks for
// it is not sent away meanwhile, for the others would send it here. It is nil for any other queue.
func (n *Node) coming(name string) <-chan struct{} {
	if n.cluster == nil {
		return nil
	}
	n.registry.mu.Lock()
	defer n.registry.mu.Unlock()
	q, ok := n.registry.state.Queue(name)
	if !ok || q.Metadata.DeletionTimestamp != 0 || n.row(&q) == nil {
		return nil
	}
	if _, diverged := n.divergence(nil, q.Metadata.UID, n.row(&q).Replica); diverged {
		return nil
	}
	return n.registry.moved
}

// openReplica opens a replica. One that is not here begins as one of the founders, or learns if it joined later; one
// that was made has its log, which may be that of the owner that the queue had before.
func (n *Node) openReplica(q *engine.Queue, c *control.Queue, row *control.Replica) error {
	o := raftstore.ReplicaOptions{
		Self: raftstore.ReplicaID(row.Replica), Genesis: &raftstore.Genesis{Term: 1, Index: 1},
	}
	if row.Made {
		if here, err := n.store.HasLog(q.ID()); err != nil {
			return err
		} else if !here {
			return raftstore.ErrNoSuchGroup
		}
		o.Genesis.Members = []raftstore.Member{{Replica: o.Self, Node: raftstore.NodeID(row.Number)}}
	} else if err := n.beginning(q.ID(), o.Self); err != nil {
		return err
	} else if slices.ContainsFunc(c.Status.Founders, func(f control.Founder) bool { return f.Replica == row.Replica }) {
		for _, f := range c.Status.Founders {
			o.Genesis.Members = append(o.Genesis.Members, raftstore.Member{
				Replica: raftstore.ReplicaID(f.Replica), Node: raftstore.NodeID(f.Number),
			})
		}
	}
	if !row.Made {
		o.Stored = func() error { return n.begunHere.add(q.ID(), o.Self, n.begunIsOver) }
	}
	_, err := n.host.OpenReplica(q.ID(), engine.NewMachine(q), o)
	return err
}

// close stops a queue's replica on this node.
func (n *Node) close(q *engine.Queue) {
	q.Stop()
	n.queuesMu.Lock()
	defer n.queuesMu.Unlock()
	if n.queues[q.Name()] == q {
		delete(n.queues, q.Name())
	}
}

// destroy closes this node's replica of a group and takes its directory away; a committed entry has given it up. Of
// one that is lost or has diverged, what is left lies aside and stays.
func (n *Node) destroy(group uint64, r control.Replica) error {
	if err := n.setAside(group); err != nil || r.Lost != "" {
		return err
	}
	open := n.open(group)
	d, diverged := n.divergence(open, group, r.Replica)
	if diverged {
		if err := n.diverged.add(&n.c, d); err != nil {
			return err
		}
	}
	if open != nil {
		n.close(open)
	}
	if diverged {
		return n.store.SetAside(wal.Aside{Group: raftstore.GroupID(group), Replica: r.Replica})
	}
	return n.store.RemoveLog(raftstore.GroupID(group))
}

func (n *Node) lookup(name string) *engine.Queue {
	n.queuesMu.RLock()
	defer n.queuesMu.RUnlock()
	return n.queues[name]
}

// serving returns the queue if it is the one with that uid.
func (n *Node) serving(c control.Queue) *engine.Queue {
	if q := n.lookup(c.Metadata.Name); q != nil && uint64(q.ID()) == c.Metadata.UID {
		return q
	}
	return nil
}

// systemClock is the engine.Clock of a running node.
type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

func (systemClock) AfterFunc(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }
