package closer

import (
	"context"
	"slices"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// This file makes the summaries of idle replicas. It records each, so that the next start leaves the replica closed.
// It closes the leaders and owners that have been unused for long.

const (
	// summaryPoll is the time between two passes over the open replicas, for every replicasInPoll of them. It is the
	// whole time while changesInPoll replicas open or close between two passes.
	summaryPoll    = 2 * time.Second
	replicasInPoll = 2000
	changesInPoll  = 200
	// summaryPauseMax limits how long a queue that was used again has to be idle before its next summary.
	summaryPauseMax = 5 * time.Minute
	// dormantBytesMax limits the log of a dormant replica, because its first request waits until it is open.
	dormantBytesMax = 64 << 20
	// closingWorkers is how many replicas one caller closes at a time. They share their flushes. More would occupy
	// the host's workers, which also store the votes of a queue that a client waits for.
	closingWorkers = 16
)

// summaryKey has what makes a replica need a new summary.
type summaryKey struct {
	version, cluster uint64
	written          raftstore.Index
	segments         int
	payloadBytes     int64
	troubled         bool // the replica is damaged, or takes no proposals
}

// summaryState is what RecordSummaries knows of one open replica.
type summaryState struct {
	key       summaryKey
	since     time.Time     // when the key was first seen
	usedAt    time.Time     // when a new key, a request or a stream was last seen
	pause     time.Duration // how long after since a summary is due
	requested bool          // a request or a stream was seen
	recorded  bool          // the file has a summary for the key
}

type summaryStates map[*engine.Queue]*summaryState

// RecordSummaries runs until ctx ends.
func (c *Closer) RecordSummaries(ctx context.Context) {
	var states summaryStates
	for pause := summaryPoll; wait.Sleep(ctx, pause); {
		before := len(states)
		var idle []*engine.Queue
		states, idle = c.recordSummaries(states)
		closed := len(idle) - len(c.closeIdle(ctx, idle))
		pause = summaryPoll
		if closed+max(len(states)-before, 0) < changesInPoll {
			pause *= time.Duration(1 + len(states)/replicasInPoll)
		}
	}
}

// recordSummaries makes one pass. It also returns the replicas that have been unused for long enough to close.
func (c *Closer) recordSummaries(before summaryStates) (_ summaryStates, idle []*engine.Queue) {
	if !c.cluster.Closed.ClosesIdle() {
		return nil, nil
	}
	var digest uint64
	c.registry.Read(func(s *control.State) { digest = dormant.ClusterDigest(s) })
	now := time.Now()
	c.backoffs.forgetOld(now)
	states := make(summaryStates, len(before))
	var summaries []*dormant.Summary
	for _, q := range c.cluster.Queues.Groups() {
		s, state := q.Group().Status(), before[q]
		if state == nil {
			state = new(summaryState)
		}
		states[q] = state
		state.see(now, q.TakeUsed(), summaryKey{
			version: c.registry.QueueVersion(uint64(q.ID())), cluster: digest, written: s.Marks.Written,
			segments: s.Store.Segments, payloadBytes: s.Store.PayloadBytes, troubled: isTroubled(&s),
		})
		switch {
		case state.key.troubled:
			if !state.recorded { // a summary without a tail withdraws the last one
				summaries = append(summaries, &dormant.Summary{Group: status.Group{ID: uint64(q.ID())}})
				state.recorded = true
			}
		case q.Leadership().Local != nil && now.Sub(state.usedAt) >= c.closeAfter(q, state):
			idle = append(idle, q)
		case state.summaryDue(now, s.Parked):
			if summary := c.summarize(q); summary != nil && summary.Tail != nil {
				summaries = append(summaries, summary)
				state.recorded = true
				state.pause = min(2*state.pause+summaryPoll, summaryPauseMax)
			}
		}
	}
	c.record(summaries)
	return states, idle
}

// closeAfter returns how long a leader has to be unused before it closes.
func (c *Closer) closeAfter(q *engine.Queue, s *summaryState) time.Duration {
	return c.cluster.Closed.CloseAfter(s.requested) + c.backoffs.pause(uint64(q.ID()))
}

func (s *summaryState) see(now time.Time, used bool, key summaryKey) {
	s.requested = s.requested || used
	if key != s.key {
		s.key = key
		s.since = now
		s.recorded = false
		used = true
	}
	if used {
		s.usedAt = now
	}
}

// summaryDue waits for the log to park, so that summaries share the budget of the node's other idle writes. On a loaded
// node, a queue that gets a message every few seconds makes none.
func (s *summaryState) summaryDue(now time.Time, parked bool) bool {
	return parked && !s.recorded && now.Sub(s.since) >= s.pause-summaryPoll
}

func isTroubled(s *raftstore.Status) bool {
	return s.ReadOnly != nil || s.Damaged != nil || s.Damage.Open > 0
}

// closeIdle closes those of the replicas that have a summary, and returns the uids of the others.
func (c *Closer) closeIdle(ctx context.Context, idle []*engine.Queue) (open []uint64) {
	summaries := make([]*dormant.Summary, len(idle))
	var workers sync.WaitGroup
	for w := range min(closingWorkers, len(idle)) {
		workers.Go(func() {
			for i := w; i < len(idle) && ctx.Err() == nil; i += closingWorkers {
				s := c.summarize(idle[i])
				if s != nil && c.cluster.CloseIdle(idle[i], s, s.UntilDue(time.UnixMilli(s.At))) {
					summaries[i] = s
				}
			}
		})
	}
	workers.Wait()
	for i, s := range summaries {
		if s == nil {
			open = append(open, uint64(idle[i].ID()))
		}
	}
	c.record(slices.DeleteFunc(summaries, func(s *dormant.Summary) bool { return s == nil }))
	return open
}

// record adds summaries to the file.
func (c *Closer) record(summaries []*dormant.Summary) {
	if len(summaries) == 0 {
		return
	}
	err := c.cluster.Closed.Summaries.Add(summaries)
	if err == nil {
		replicas := c.cluster.Queues.Len() + c.cluster.DormantSet.Len()
		err = c.cluster.Closed.Summaries.Compact(replicas, func(uid uint64) bool { return c.registry.QueueVersion(uid) != 0 })
	}
	if err != nil {
		c.o.Log.Warn("cannot record idle queues; the next start opens them", "file", dormant.FileName, "err", err)
	}
}

// summarize returns nil unless the replica could be dormant now. Only a summary with a tail holds after a restart.
func (c *Closer) summarize(q *engine.Queue) *dormant.Summary {
	raft := q.Group().Status() // first, so that the tail vouches for all that follows
	idleness := q.Idleness()
	if !dormant.MayClose(idleness) {
		return nil
	}
	s := &dormant.Summary{At: c.cluster.Clocks.Latest().UnixMilli(), FixedAt: c.cluster.FixedTime()}
	var k control.Queue
	var settled bool
	c.registry.Read(func(state *control.State) {
		k, _ = state.QueueOf(uint64(q.ID()))
		settled = dormant.Settled(&k) && !state.Restoring()
		s.Version = k.Metadata.ResourceVersion
		s.Cluster = dormant.ClusterDigest(state)
	})
	if !settled || isTroubled(&raft) || c.o.Host.DiskOf(raftstore.NodeID(c.members.Number()))&raftstore.DiskNoSpace != 0 ||
		!dormant.AtRest(&raft, &k, c.members.ReachesOrIs) ||
		raft.Store.LogBytes+raft.Store.PayloadBytes+raft.Store.LargeBytes > dormantBytesMax {
		return nil
	}
	if c.cluster.PeerDiverged(k.Metadata.UID) {
		return nil // the status needs the leader's terms if the diverged replica has a snapshot of the lost entries
	}
	state, replaceable := dormant.Replaceable(q, &k)
	if !replaceable {
		return nil
	}
	s.State = state
	if idleness.Timed {
		s.Due = s.At + idleness.Until.Milliseconds()
	}
	s.Group = c.o.Group(q)
	s.Size = cluster.SizeOf(q, q.Leadership())
	s.Group.Damage = nil // it counts from the start
	if s.Group.Replication == nil && !s.Leads() {
		return nil // the owner has halted
	}
	if s.Leads() && s.Group.Live.Notices != nil {
		return nil
	}
	if !s.Leads() {
		s.Counts = new(c.o.Live(q, &raft))
	}
	s.Tail = c.o.Store.Tail(q.ID(), raft.Marks.Written)
	return s
}
