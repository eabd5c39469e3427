package operations

import (
	"context"
	"slices"
	"sync"
	"time"

	"weida/broker/api/status"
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
func (o *Node) RecordSummaries(ctx context.Context) {
	var states summaryStates
	for pause := summaryPoll; wait.Sleep(ctx, pause); {
		before := len(states)
		var idle []*engine.Queue
		states, idle = o.recordSummaries(states)
		closed := len(idle) - len(o.closeIdle(ctx, idle))
		pause = summaryPoll
		if closed+max(len(states)-before, 0) < changesInPoll {
			pause *= time.Duration(1 + len(states)/replicasInPoll)
		}
	}
}

// recordSummaries makes one pass. It also returns the replicas that have been unused for long enough to close.
func (o *Node) recordSummaries(before summaryStates) (_ summaryStates, idle []*engine.Queue) {
	if !o.cluster.ClosesIdle() {
		return nil, nil
	}
	var cluster uint64
	o.registry.Read(func(s *control.State) { cluster = dormant.ClusterDigest(s) })
	now := time.Now()
	o.backoffs.forgetOld(now)
	states := make(summaryStates, len(before))
	var summaries []*dormant.Summary
	for _, q := range o.cluster.Queues.Unsorted() {
		s, state := q.Group().Status(), before[q]
		if state == nil {
			state = new(summaryState)
		}
		states[q] = state
		state.see(now, q.TakeUsed(), summaryKey{
			version: o.registry.QueueVersion(uint64(q.ID())), cluster: cluster, written: s.Marks.Written,
			segments: s.Store.Segments, payloadBytes: s.Store.PayloadBytes, troubled: isTroubled(&s),
		})
		switch {
		case state.key.troubled:
			if !state.recorded { // a summary without a tail withdraws the last one
				summaries = append(summaries, &dormant.Summary{Group: status.Group{ID: uint64(q.ID())}})
				state.recorded = true
			}
		case q.Leadership().Local != nil && now.Sub(state.usedAt) >= o.closeAfter(q, state):
			idle = append(idle, q)
		case state.summaryDue(now, s.Parked):
			if summary := o.summarize(q); summary != nil && summary.Tail != nil {
				summaries = append(summaries, summary)
				state.recorded = true
				state.pause = min(2*state.pause+summaryPoll, summaryPauseMax)
			}
		}
	}
	o.record(summaries)
	return states, idle
}

// closeAfter returns how long a leader has to be unused before it closes.
func (o *Node) closeAfter(q *engine.Queue, s *summaryState) time.Duration {
	return o.cluster.CloseAfter(s.requested) + o.backoffs.pause(uint64(q.ID()))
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
func (o *Node) closeIdle(ctx context.Context, idle []*engine.Queue) (open []uint64) {
	summaries := make([]*dormant.Summary, len(idle))
	var workers sync.WaitGroup
	for w := range min(closingWorkers, len(idle)) {
		workers.Go(func() {
			for i := w; i < len(idle) && ctx.Err() == nil; i += closingWorkers {
				s := o.summarize(idle[i])
				if s != nil && o.cluster.CloseIdle(idle[i], s, s.UntilDue(time.UnixMilli(s.At))) {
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
	o.record(slices.DeleteFunc(summaries, func(s *dormant.Summary) bool { return s == nil }))
	return open
}

// record adds summaries to the file.
func (o *Node) record(summaries []*dormant.Summary) {
	if len(summaries) == 0 {
		return
	}
	err := o.cluster.Summaries.Add(summaries)
	if err == nil {
		replicas := o.cluster.Queues.Len() + o.cluster.DormantSet.Len()
		err = o.cluster.Summaries.Compact(replicas, func(uid uint64) bool { return o.registry.QueueVersion(uid) != 0 })
	}
	if err != nil {
		o.c.Log.Warn("cannot record idle queues; the next start opens them", "file", dormant.FileName, "err", err)
	}
}

// summarize returns nil unless the replica could be dormant now. Only a summary with a tail holds after a restart.
func (o *Node) summarize(q *engine.Queue) *dormant.Summary {
	raft := q.Group().Status() // first, so that the tail vouches for all that follows
	idleness := q.Idleness()
	if !dormant.MayClose(idleness) {
		return nil
	}
	s := &dormant.Summary{At: o.cluster.Clocks.Latest().UnixMilli(), FixedAt: o.fixedTime()}
	var k control.Queue
	var settled bool
	o.registry.Read(func(state *control.State) {
		k, _ = state.QueueOf(uint64(q.ID()))
		settled = dormant.Settled(&k) && !state.Restoring()
		s.Version = k.Metadata.ResourceVersion
		s.Cluster = dormant.ClusterDigest(state)
	})
	if !settled || isTroubled(&raft) || o.c.Host.DiskOf(raftstore.NodeID(o.number()))&raftstore.DiskNoSpace != 0 ||
		!dormant.AtRest(&raft, &k, o.reachesOrIs) ||
		raft.Store.LogBytes+raft.Store.PayloadBytes+raft.Store.LargeBytes > dormantBytesMax {
		return nil
	}
	if o.cluster.PeerDiverged(k.Metadata.UID) {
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
	s.Group = o.groupOf(q)
	s.Size = sizeOf(q, q.Leadership())
	s.Group.Damage = nil // it counts from the start
	if s.Group.Replication == nil && !s.Leads() {
		return nil // the owner has halted
	}
	if s.Leads() && s.Group.Live.Notices != nil {
		return nil
	}
	if !s.Leads() {
		s.Counts = new(o.liveOf(q, &raft))
	}
	s.Tail = o.c.Store.Tail(q.ID(), raft.Marks.Written)
	return s
}

func (o *Node) reachesOrIs(node uint64) bool { return node == o.number() || o.reaches(node) }
