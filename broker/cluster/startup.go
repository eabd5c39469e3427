package cluster

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/cluster/dormant"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// This file opens the replicas that the node has at its start, while the node serves. It opens them in the order of the
// registry, which is the same on every node. A replica that a client or a peer asks for does not wait for its turn.
// An idle one may stay dormant until somebody does.

// listReplicas notes the replicas that the registry places on this node. None is opened before OpenQueues.
func (m *Manager) listReplicas() {
	queues, s := m.Registry.Copy().Queues, m.closed
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range queues {
		if uid := queues[i].Metadata.UID; m.self.replica(&queues[i]) != nil {
			m.startOrder = append(m.startOrder, uid)
			s.byUID[uid] = &closedReplica{fromStart: true, awaited: true}
		}
	}
	s.unopened = len(m.startOrder)
	s.awaited.Add(len(m.startOrder))
}

// OpenQueues returns when the replicas that the node had at its start are open, dormant, or left to the reconciler. If
// too many are open by then, the rest follow in the background. If there are any, call it only after Ready.
func (m *Manager) OpenQueues() {
	m.closed.allow() // requests do not wait for the summaries
	watch := newDormancyWatch(m)
	summaries, trusted := m.loadSummaries(), m.loadTrusted()
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(m.closed.workers, len(m.startOrder)) {
		workers.Go(func() { // a goroutine for each queue would have to grow its stack anew
			for i := next.Add(1) - 1; i < int64(len(m.startOrder)); i = next.Add(1) - 1 {
				m.startReplica(m.startOrder[i], summaries[m.startOrder[i]], watch.cluster, trusted)
				runtime.Gosched() // requests need the CPUs too
			}
		})
	}
	workers.Wait()
	m.closed.askForRest(m.startOrder)
	m.startOrder = nil
	m.closed.awaited.Wait()
	m.endOpening()
	all := m.AllDormant()
	if len(all) > 0 {
		m.c.Dir.Log.Info("the replicas of idle queues stay closed until they are needed", "replicas", len(all))
	}
	m.recordTails(all...)
	unread := slices.DeleteFunc(all, func(s *dormant.Summary) bool { return !trusted.Has(s) })
	m.unchecked.Store(int64(len(unread)))
	m.tasks.run(func(ctx context.Context) { m.checkTails(ctx, unread) })
	m.tasks.run(watch.run)
}

// StopOpening waits for the replicas that are being opened. The dormant ones then stay closed.
func (m *Manager) StopOpening() { m.closed.stop() }

// Unopened counts the replicas of the node's start that have been neither open nor dormant.
func (m *Manager) Unopened() int {
	m.closed.mu.Lock()
	defer m.closed.mu.Unlock()
	return m.closed.unopened
}

// loadSummaries returns the recorded summaries by uid, if the node leaves idle replicas closed.
func (m *Manager) loadSummaries() map[uint64]*dormant.Summary {
	if !m.ClosesIdle() {
		return nil
	}
	summaries, err := m.Summaries.Load()
	if err != nil {
		m.c.Dir.Log.Warn("cannot read the summaries of idle queues, so all are opened", "file", dormant.FileName)
	}
	return summaries
}

// loadTrusted returns the tails that this start need not read.
func (m *Manager) loadTrusted() dormant.Trusted {
	if len(m.startOrder) < cmp.Or(m.c.TrustFrom, dormant.TrustFrom) {
		return dormant.Trusted{}
	}
	m.unchecked.Store(int64(len(m.startOrder))) // until it is known which are dormant
	return m.Replicas.tails.Load()
}

// Unchecked counts the dormant replicas whose logs the node has not read since its start. Their files may be gone.
func (m *Manager) Unchecked() int { return int(m.unchecked.Load()) }

// startReplica opens a replica, or leaves it dormant. summary may be nil.
func (m *Manager) startReplica(uid uint64, summary *dormant.Summary, cluster uint64, trusted dormant.Trusted) {
	switch {
	case summary != nil && summary.Cluster == cluster && m.holdsAtStart(summary) && m.hasTail(summary, trusted):
		m.closed.startDormant(summary, summary.UntilDue(m.Clocks.Latest()))
	case m.Queues.Len() >= m.openMax():
		m.closed.startLater(uid)
	default:
		m.closed.open(uid)
	}
}

// holdsAtStart reports whether a queue's record is as a summary says, and no deadline is near.
func (m *Manager) holdsAtStart(s *dormant.Summary) bool {
	k, exists := m.Registry.QueueOf(s.Group.ID)
	return exists && k.Metadata.ResourceVersion == s.Version && s.UntilDue(m.Clocks.Latest()) > dormant.OpensAhead &&
		m.Replicas.opensUndecided(&k) && m.Replicas.Diverged(&k) == nil
}

// hasTail reports whether a log is as a summary says. It does not read a log whose tail is trusted.
func (m *Manager) hasTail(s *dormant.Summary, trusted dormant.Trusted) bool {
	g := raftstore.GroupID(s.Group.ID)
	if exists, _ := m.c.Store.HasLog(g); exists && trusted.Has(s) {
		return true
	}
	return m.c.Store.HasTail(g, s.Tail)
}

// After a start, tailsPerCheck tails are read after each tailCheckPause. 100,000 take 200 s or more.
const (
	tailsPerCheck  = 25
	tailCheckPause = 50 * time.Millisecond
)

// checkTails reads the tails that the start has trusted. It opens a replica whose files were removed or put back.
func (m *Manager) checkTails(ctx context.Context, summaries []*dormant.Summary) {
	for i, s := range summaries {
		if i%tailsPerCheck == 0 && !wait.Sleep(ctx, tailCheckPause) {
			return
		}
		summaries[i] = nil // the replica may open, and its summary is then garbage
		if m.closed.untouched(s) && !m.c.Store.HasTail(raftstore.GroupID(s.Group.ID), s.Tail) {
			m.closed.withdraw(s)
		}
		m.unchecked.Add(-1)
	}
}

// recordTails lets the next start trust the tails of those replicas that are still dormant.
func (m *Manager) recordTails(summaries ...*dormant.Summary) {
	if err := m.Replicas.tails.Add(m.closed.untouched, summaries...); err != nil {
		m.c.Dir.Log.Warn("cannot record closed logs; the next start reads them", "file", dormant.TailsName, "err", err)
	}
}

// startDormant makes a replica of the start dormant, unless somebody has asked for it.
func (s *closedReplicas) startDormant(summary *dormant.Summary, untilDue time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.byUID[summary.Group.ID]
	if c == nil || !c.fromStart || c.begun {
		return
	}
	s.endWaitLocked(c)
	if c.asked == [askerKinds]bool{} {
		c.fromStart = false
		s.unopened--
		s.makeDormantLocked(c, summary, untilDue)
	}
}

// startLater leaves a replica of the start to askForRest.
func (s *closedReplicas) startLater(uid uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.byUID[uid]; c != nil && c.fromStart {
		s.endWaitLocked(c)
	}
}

// askForRest has the replicas opened that startLater has left. They join their line together, because a line that runs
// empty forgets how many it has opened.
func (s *closedReplicas) askForRest(uids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, uid := range uids {
		if c := s.byUID[uid]; c != nil && c.fromStart {
			s.askLocked(uid, inBackground)
		}
	}
}

func (s *closedReplicas) endWaitLocked(c *closedReplica) {
	if c.awaited {
		c.awaited = false
		s.awaited.Done()
	}
}
