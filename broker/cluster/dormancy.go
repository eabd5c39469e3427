package cluster

import (
	"cmp"
	"context"
	"time"

	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// This file makes open replicas dormant, and opens dormant ones. Package dormant has the rules.

// ClosesIdle reports whether this node leaves the replicas of idle queues closed.
func (m *Manager) ClosesIdle() bool {
	replicas := m.Queues.Len() + m.DormantSet.Len() + m.Unopened()
	return m.c.CloseIdleAfter > 0 || replicas >= cmp.Or(m.c.DormantFrom, dormant.ReplicasMin)
}

func (m *Manager) openMax() int { return cmp.Or(m.c.OpenMax, dormant.OpenMaxOf(m.c.Memory)) }

// CloseAfter returns how long a queue has to be unused now before its replicas close. requested says that a client has
// used it since it was opened.
func (m *Manager) CloseAfter(requested bool) time.Duration {
	openMax := m.openMax()
	if !requested {
		openMax /= dormant.UnrequestedShare
	}
	if m.Queues.Len() > openMax {
		return dormant.CrowdedCloseAfter
	}
	return cmp.Or(m.c.CloseIdleAfter, dormant.CloseAfter)
}

// Dormant returns the summary of this node's replica of a queue, or nil if that is not dormant.
func (m *Manager) Dormant(uid uint64) *dormant.Summary { return m.DormantSet.Get(uid) }

// Closed reports whether this node's replica of a queue is dormant, or about to be opened.
func (m *Manager) Closed(uid uint64) bool { return m.closed.has(uid) }

// ReplicaOf returns this node's open replica of a queue, or else the summary of its dormant one. Both may be nil.
func (m *Manager) ReplicaOf(k *control.Queue) (*engine.Queue, *dormant.Summary) {
	summary := m.Dormant(k.Metadata.UID) // first, so that a replica which opens meanwhile is not missed
	if q := m.Queues.Of(k); q != nil {
		return q, nil
	}
	return nil, cmp.Or(summary, m.Dormant(k.Metadata.UID)) // again, for one that has closed meanwhile
}

// AllDormant returns the summaries of all dormant replicas, in no order.
func (m *Manager) AllDormant() []*dormant.Summary { return m.DormantSet.All() }

// CloseIdle closes a replica and makes it dormant with a summary. It returns false if the summary is out of date, or
// the queue has been used since the last call of its TakeUsed.
//
// To Raft this is a restart of one replica, so no race with it can lose a message.
func (m *Manager) CloseIdle(q *engine.Queue, s *dormant.Summary, untilDue time.Duration) bool {
	var c *closedReplica
	uid := s.Group.ID
	m.Registry.Read(func(state *control.State) { // the lock keeps the reconciler from beginning a job
		if state.QueueVersion(uid) != s.Version || dormant.ClusterDigest(state) != s.Cluster ||
			m.jobs.busy(uid) || m.closed.has(uid) {
			return
		}
		m.Queues.removeUnused(q, func() { c = m.closed.addDormant(s, untilDue) })
	})
	if c == nil {
		return false
	}
	m.Replicas.host.StopQuietly(q.ID())
	m.Queues.stop(q)
	if end := q.Group().Status(); end.ReadOnly != nil || uint64(end.Marks.Term) != s.Group.Term ||
		uint64(end.Marks.Written) != s.Group.Written {
		m.closed.withdraw(s) // a message of Raft came before the stop
	}
	c.stopped(q.Past())
	m.recordTails(s)
	return true
}

// Wake opens a closed replica, and waits until it knows a leader or ctx ends.
func (m *Manager) Wake(ctx context.Context, uid uint64) {
	if m.Queues.use(uid) != nil || !m.closed.ask(uid, byClient) {
		return
	}
	if m.Registry.Await(ctx, func(*control.State) bool { return !m.closed.has(uid) }) != nil {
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

// OpenDormant has a replica opened in its turn. Its summary answers for it until then.
func (m *Manager) OpenDormant(s *dormant.Summary) { m.closed.ask(s.Group.ID, inBackground) }

// Withdraw is OpenDormant for a replica whose summary is known to be wrong. That no longer answers for it.
func (m *Manager) Withdraw(s *dormant.Summary) { m.closed.withdraw(s) }

// dormancyPoll is the time between two looks at the registry and the disk.
const dormancyPoll = 250 * time.Millisecond

// dormancyWatch opens the replicas whose summaries have ceased to hold because of the registry or the disk.
type dormancyWatch struct {
	m       *Manager
	version uint64 // of the registry at the last look
	cluster uint64 // its dormant.ClusterDigest
	full    bool   // the disk had no space then
}

func newDormancyWatch(m *Manager) *dormancyWatch {
	w := &dormancyWatch{m: m}
	m.Registry.Read(func(s *control.State) {
		w.version = s.Version()
		w.cluster = dormant.ClusterDigest(s)
	})
	return w
}

func (w *dormancyWatch) run(ctx context.Context) {
	for wait.Tick(ctx, dormancyPoll) {
		w.followRegistry()
		w.followDisk()
	}
}

// followRegistry visits all dormant replicas only after a change of the nodes, or of thousands of records.
func (w *dormancyWatch) followRegistry() {
	var changes []control.Change
	before, complete := w.cluster, true
	w.m.Registry.Read(func(s *control.State) {
		if s.Version() != w.version {
			changes, complete = s.Changes(w.version, control.HistoryMax)
			w.version = s.Version()
			w.cluster = dormant.ClusterDigest(s)
		}
	})
	for i := range changes {
		if s := w.m.Dormant(changes[i].UID); s != nil {
			w.check(s)
		}
	}
	if !complete || w.cluster != before {
		for _, s := range w.m.AllDormant() {
			w.check(s)
		}
	}
}

func (w *dormancyWatch) check(s *dormant.Summary) {
	if w.m.Registry.QueueVersion(s.Group.ID) != s.Version {
		w.m.closed.ask(s.Group.ID, byRegistry)
	} else if s.Cluster != w.cluster {
		w.m.OpenDormant(s)
	}
}

// followDisk opens replicas when the disk becomes full, so that their leaders move and the status names them. None
// closes until there is space, so it opens no more than the node has memory for.
func (w *dormancyWatch) followDisk() {
	was := w.full
	w.full = w.m.Replicas.host.Disk().State&raftstore.DiskNoSpace != 0
	if !w.full || was {
		return
	}
	all := w.m.AllDormant()
	for _, s := range all[:min(len(all), max(w.m.openMax()-w.m.Queues.Len(), 0))] {
		w.m.OpenDormant(s)
	}
}
