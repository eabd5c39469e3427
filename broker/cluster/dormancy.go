package cluster

import (
	"cmp"
	"context"
	"errors"
	"time"

	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// This file connects package dormant to the open replicas.

func (m *Manager) newClosedReplicas() *dormant.Replicas {
	c, r := &m.c, m.Replicas
	return dormant.NewReplicas(dormant.Options{
		Dir: c.Dir, Store: c.Store, Tails: r.tails, Registry: m.Registry, Clocks: m.Clocks, Memory: c.Memory,
		ReplicasMin: c.DormantFrom, TrustFrom: c.TrustFrom, OpenMax: c.OpenMax, CloseIdleAfter: c.CloseIdleAfter,
		OpenCount: m.Queues.Len, Queue: m.Queues.byGroup, Open: r.openClosed, Opened: m.queueOpened,
		Sound:    func(k *control.Queue) bool { return r.opensUndecided(k) && r.Diverged(k) == nil },
		DiskFull: func() bool { return r.host.Disk().State&raftstore.DiskNoSpace != 0 },
	})
}

// listReplicas notes the replicas that the registry places on this node.
func (m *Manager) listReplicas() {
	var uids []uint64
	queues := m.Registry.Copy().Queues
	for i := range queues {
		if m.self.replica(&queues[i]) != nil {
			uids = append(uids, queues[i].Metadata.UID)
		}
	}
	m.Closed.List(uids)
}

// OpenQueues opens the replicas of the node's start; see dormant.Replicas.Start. If there are any, call it only after
// Ready.
func (m *Manager) OpenQueues() { m.Closed.Start(m.endOpening, m.tasks.run) }

// openClosed implements dormant.Options.Open.
func (r *Replicas) openClosed(uid uint64, past *engine.Past, summary *dormant.Summary) {
	k, ok := r.registry.QueueOf(uid)
	if !ok || !r.opensUndecided(&k) {
		return
	}
	q, err := r.open(&k, r.self.replica(&k), past, summary)
	if _, logged := errors.AsType[*control.Trouble](err); err != nil && !logged {
		r.dir.Log.Error("queue not opened", "queue", k.Metadata.Name, "err", err)
	}
	if err == nil && k.Status.ObservedGeneration > 0 {
		q.SetReady()
	}
}

// opensUndecided reports whether this node has a replica of a queue that needs no decision of the reconciler.
func (r *Replicas) opensUndecided(k *control.Queue) bool {
	uid, row := k.Metadata.UID, r.self.replica(k)
	var retired bool
	r.registry.Read(func(s *control.State) { retired = len(s.RetiredOf(uid)) > 0 })
	if k.Status.Destroying || row == nil || retired || len(r.toSetAside(uid, k.Status.Placement)) > 0 {
		return false
	}
	wait, err := r.mustCatchUp(k, row)
	return err != nil || !wait
}

// Dormant returns the summary of this node's replica of a queue, or nil if that is not dormant.
func (m *Manager) Dormant(uid uint64) *dormant.Summary { return m.DormantSet.Get(uid) }

// ReplicaOf returns this node's open replica of a queue, or else the summary of its dormant one. Both may be nil.
func (m *Manager) ReplicaOf(k *control.Queue) (*engine.Queue, *dormant.Summary) {
	summary := m.Dormant(k.Metadata.UID) // first, so that a replica which opens meanwhile is not missed
	if q := m.Queues.Of(k); q != nil {
		return q, nil
	}
	return nil, cmp.Or(summary, m.Dormant(k.Metadata.UID)) // again, for one that has closed meanwhile
}

// CloseIdle closes a replica and makes it dormant with a summary. It returns false if the summary is out of date, or
// the queue has been used since the last call of its TakeUsed.
//
// To Raft this is a restart of one replica, so no race with it can lose a message.
func (m *Manager) CloseIdle(q *engine.Queue, s *dormant.Summary, untilDue time.Duration) bool {
	var stopped func(*engine.Past)
	uid := s.Group.ID
	m.Registry.Read(func(state *control.State) { // the lock keeps the reconciler from beginning a job
		if state.QueueVersion(uid) != s.Version || dormant.ClusterDigest(state) != s.Cluster ||
			m.jobs.busy(uid) || m.Closed.Has(uid) {
			return
		}
		m.Queues.removeUnused(q, func() { stopped = m.Closed.Add(s, untilDue) })
	})
	if stopped == nil {
		return false
	}
	m.Replicas.host.StopQuietly(q.ID())
	m.Queues.stop(q)
	if end := q.Group().Status(); end.ReadOnly != nil || uint64(end.Marks.Term) != s.Group.Term ||
		uint64(end.Marks.Written) != s.Group.Written {
		m.Closed.Withdraw(s) // a message of Raft came before the stop
	}
	stopped(q.Past())
	m.Closed.RecordTails(s)
	return true
}

// wakeWait limits the wait for the leader of a dormant queue. It ends before a caller asks the next node.
const wakeWait = nodecall.ReadTimeout * 2 / 3

// Wake opens a closed replica, and waits briefly until it knows a leader. A request then need not be repeated.
func (m *Manager) Wake(ctx context.Context, uid uint64) {
	ctx, cancel := context.WithTimeout(ctx, wakeWait)
	defer cancel()
	defer m.Hasten(uid) // a pooled queue opens after its group
	if k, exists := m.Registry.QueueOf(uid); exists {
		uid = m.groupOf(&k).Metadata.UID
	}
	if m.Queues.use(uid) != nil || !m.Closed.Ask(uid) {
		return
	}
	if m.Registry.Await(ctx, func(*control.State) bool { return !m.Closed.Has(uid) }) != nil {
		return
	}
	for q := m.Queues.use(uid); q != nil; {
		l := q.Leadership()
		m.expedite(q)
		if l.Local != nil || l.Leader.Node != 0 || !wait.For(ctx, l.Changed) {
			return
		}
	}
}
