package dormant

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/internal/host/wait"
	"weida/raftstore"
)

// This file opens the replicas that the node has at its start, while the node serves. It opens them in the order of the
// registry, which is the same on every node. A replica that a client or a peer asks for does not wait for its turn.
// An idle one may stay dormant until somebody does.
//
// A replica stays dormant if its recorded summary still holds. The start reads the tail of its log for that, unless the
// previous process has left the log closed (tails.go). Such a tail is read later, in case an operator has removed or
// put back files.

// List notes the replicas that the node has at its start, in the order of the registry. None is opened before Start.
func (s *Replicas) List(uids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startOrder = uids
	for _, uid := range uids {
		s.byUID[uid] = &closedReplica{fromStart: true, awaited: true}
	}
	s.unopened = len(uids)
	s.awaited.Add(len(uids))
}

// Start returns when the listed replicas are open, dormant, or left to the reconciler. If too many are open by then,
// the rest follow in the background. It calls done as soon as that is so, and gives its background work to run.
func (s *Replicas) Start(done func(), run func(func(context.Context))) {
	s.allow() // requests do not wait for the summaries
	w := newWatch(s)
	summaries, trusted := s.loadSummaries(), s.loadTrusted()
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(s.workers, len(s.startOrder)) {
		workers.Go(func() { // a goroutine for each queue would have to grow its stack anew
			for i := next.Add(1) - 1; i < int64(len(s.startOrder)); i = next.Add(1) - 1 {
				s.startReplica(s.startOrder[i], summaries[s.startOrder[i]], w.cluster, trusted)
				runtime.Gosched() // requests need the CPUs too
			}
		})
	}
	workers.Wait()
	s.askForRest(s.startOrder)
	s.startOrder = nil
	s.awaited.Wait()
	done()
	all := s.Set.All()
	if len(all) > 0 {
		s.o.Dir.Log.Info("the replicas of idle queues stay closed until they are needed", "replicas", len(all))
	}
	s.RecordTails(all...)
	unread := slices.DeleteFunc(all, func(summary *Summary) bool { return !trusted.Has(summary) })
	s.unchecked.Store(int64(len(unread)))
	run(func(ctx context.Context) { s.checkTails(ctx, unread) })
	run(w.run)
}

// Unopened counts the replicas of the node's start that have been neither open nor dormant.
func (s *Replicas) Unopened() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unopened
}

// loadSummaries returns the recorded summaries by uid, if the node leaves idle replicas closed.
func (s *Replicas) loadSummaries() map[uint64]*Summary {
	if !s.ClosesIdle() {
		return nil
	}
	summaries, err := s.Summaries.Load()
	if err != nil {
		s.o.Dir.Log.Warn("cannot read the summaries of idle queues, so all are opened", "file", FileName)
	}
	return summaries
}

// loadTrusted returns the tails that this start need not read.
func (s *Replicas) loadTrusted() Trusted {
	if len(s.startOrder) < cmp.Or(s.o.TrustFrom, TrustFrom) {
		return Trusted{}
	}
	s.unchecked.Store(int64(len(s.startOrder))) // until it is known which are dormant
	return s.o.Tails.Load()
}

// Unchecked counts the dormant replicas whose logs the node has not read since its start. Their files may be gone.
func (s *Replicas) Unchecked() int { return int(s.unchecked.Load()) }

// startReplica opens a replica, or leaves it dormant. summary may be nil.
func (s *Replicas) startReplica(uid uint64, summary *Summary, cluster uint64, trusted Trusted) {
	switch {
	case summary != nil && summary.Cluster == cluster && s.holdsAtStart(summary) && s.hasTail(summary, trusted):
		s.startDormant(summary, summary.UntilDue(s.o.Clocks.Latest()))
	case s.o.OpenCount() >= s.openMax():
		s.startLater(uid)
	default:
		s.open(uid)
	}
}

// holdsAtStart reports whether a queue's record is as a summary says, and no deadline is near.
func (s *Replicas) holdsAtStart(summary *Summary) bool {
	k, exists := s.o.Registry.QueueOf(summary.Group.ID)
	return exists && k.Metadata.ResourceVersion == summary.Version && summary.UntilDue(s.o.Clocks.Latest()) > OpensAhead &&
		s.o.Sound(&k)
}

// hasTail reports whether a log is as a summary says. It does not read a log whose tail is trusted.
func (s *Replicas) hasTail(summary *Summary, trusted Trusted) bool {
	g := raftstore.GroupID(summary.Group.ID)
	if exists, _ := s.o.Store.HasLog(g); exists && trusted.Has(summary) {
		return true
	}
	return s.o.Store.HasTail(g, summary.Tail)
}

// After a start, tailsPerCheck tails are read after each tailCheckPause. 100,000 take 200 s or more.
const (
	tailsPerCheck  = 25
	tailCheckPause = 50 * time.Millisecond
)

// checkTails reads the tails that the start has trusted. It opens a replica whose files were removed or put back.
func (s *Replicas) checkTails(ctx context.Context, summaries []*Summary) {
	for i, summary := range summaries {
		if i%tailsPerCheck == 0 && !wait.Sleep(ctx, tailCheckPause) {
			return
		}
		summaries[i] = nil // the replica may open, and its summary is then garbage
		if s.untouched(summary) && !s.o.Store.HasTail(raftstore.GroupID(summary.Group.ID), summary.Tail) {
			s.Withdraw(summary)
		}
		s.unchecked.Add(-1)
	}
}

// RecordTails lets the next start trust the tails of those replicas that are still dormant.
func (s *Replicas) RecordTails(summaries ...*Summary) {
	if err := s.o.Tails.Add(s.untouched, summaries...); err != nil {
		s.o.Dir.Log.Warn("cannot record closed logs; the next start reads them", "file", TailsName, "err", err)
	}
}

// startDormant makes a replica of the start dormant, unless somebody has asked for it.
func (s *Replicas) startDormant(summary *Summary, untilDue time.Duration) {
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
func (s *Replicas) startLater(uid uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.byUID[uid]; c != nil && c.fromStart {
		s.endWaitLocked(c)
	}
}

// askForRest has the replicas opened that startLater has left. They join their line together, because a line that runs
// empty forgets how many it has opened.
func (s *Replicas) askForRest(uids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, uid := range uids {
		if c := s.byUID[uid]; c != nil && c.fromStart {
			s.askLocked(uid, inBackground)
		}
	}
}

func (s *Replicas) endWaitLocked(c *closedReplica) {
	if c.awaited {
		c.awaited = false
		s.awaited.Done()
	}
}
