package operations

import (
	"context"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// This file records the summaries of idle replicas, with which the next start leaves them closed.

const (
	// summaryPoll is the time between two passes over the open replicas, for every replicasInPoll of them.
	summaryPoll    = 2 * time.Second
	replicasInPoll = 2000
	// unparkedPause is how long a replica has to be idle for a summary if its log has not parked. On a loaded node, a
	// queue that gets a message every few seconds therefore makes none.
	unparkedPause = 10 * time.Second
	// A node that has not flushed for quietPolls of those makes a pass only every quietPassEvery.
	quietPolls, quietPassEvery = 3, 15
	// summaryPauseMax limits how long a queue that was used again has to be idle before its next summary.
	summaryPauseMax = 5 * time.Minute
	// dormantBytesMax limits the log of a dormant replica, because it is verified in one piece.
	dormantBytesMax = 64 << 20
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
	key      summaryKey
	since    time.Time     // when the key was first seen
	pause    time.Duration // how long after that a summary is due
	recorded bool          // the file has a summary for the key
}

// RecordSummaries runs until ctx ends.
func (o *Node) RecordSummaries(ctx context.Context) {
	var states map[uint64]*summaryState
	var rounds uint64
	for quiet := 0; wait.Sleep(ctx, summaryPoll*time.Duration(1+len(states)/replicasInPoll)); quiet++ {
		if now := flushRounds(new(o.c.Flusher.Stats())); now != rounds {
			rounds = now
			quiet = 0
		}
		if quiet < quietPolls || quiet%quietPassEvery == 0 {
			states = o.recordSummaries(states)
		}
	}
}

// recordSummaries makes one pass. It takes and returns the states of the open replicas by their uids.
func (o *Node) recordSummaries(before map[uint64]*summaryState) map[uint64]*summaryState {
	if !o.cluster.KeepsSummaries(o.cluster.Queues.Len() + len(o.cluster.AllDormant())) {
		return nil
	}
	reg := o.registry.Copy()
	cluster, now := dormant.ClusterDigest(&reg), time.Now()
	states, uids := make(map[uint64]*summaryState, len(before)), make(map[uint64]bool, len(reg.Queues))
	var summaries []*dormant.Summary
	for i := range reg.Queues {
		k := &reg.Queues[i]
		uids[k.Metadata.UID] = true
		q := o.cluster.Queues.Of(k)
		if q == nil {
			continue
		}
		s, state := q.Group().Status(), before[k.Metadata.UID]
		if state == nil {
			state = new(summaryState)
		}
		states[k.Metadata.UID] = state
		state.see(summaryKey{
			version: k.Metadata.ResourceVersion, cluster: cluster, written: s.Marks.Written, segments: s.Store.Segments,
			payloadBytes: s.Store.PayloadBytes, troubled: s.ReadOnly != nil || s.Damaged != nil || s.Damage.Open > 0,
		})
		switch {
		case state.recorded:
		case state.key.troubled: // a summary without a tail withdraws the last one
			summaries = append(summaries, &dormant.Summary{Group: status.Group{ID: k.Metadata.UID}})
			state.recorded = true
		case now.Sub(state.since) < state.pause-summaryPoll, reg.Restoring:
		case !s.Parked && now.Sub(state.since) < unparkedPause:
		case dormant.Settled(k) && isAtRest(&s, k) && hasNoWork(q) && isReplaceable(q, k):
			if summary := o.summarize(q, state.key); summary != nil {
				summaries = append(summaries, summary)
				state.recorded = true
				state.pause = min(2*state.pause+summaryPoll, summaryPauseMax)
			}
		}
	}
	err := o.cluster.Summaries.Add(summaries)
	if err == nil {
		err = o.cluster.Summaries.Compact(uids)
	}
	if err != nil {
		o.c.Log.Warn("cannot record idle queues; the next start opens them", "file", dormant.FileName, "err", err)
	}
	return states
}

func (s *summaryState) see(key summaryKey) {
	if key != s.key {
		s.key = key
		s.since = time.Now()
		s.recorded = false
	}
}

// isAtRest reports whether a replica has flushed and applied its whole log, and its planned leader is quiescent.
// A leader also knows that all members have that log.
func isAtRest(s *raftstore.Status, k *control.Queue) bool {
	m, r := s.Marks, s.Replication
	if s.Inbox > 0 || m.Flushed != m.Written || m.Applied != m.Written ||
		s.Store.LogBytes+s.Store.PayloadBytes+s.Store.LargeBytes > dormantBytesMax {
		return false
	}
	if r == nil {
		return true
	}
	leads := func(p control.Replica) bool { return p.Lead && p.Replica == uint64(r.Leader.Replica) }
	lags := func(p raftstore.Progress) bool { return p.Match != m.Written || p.HeardTicks != 0 || p.Disk != 0 }
	return r.Quiesced && r.Recovering == nil && r.Conflict == nil && slices.ContainsFunc(k.Status.Placement, leads) &&
		!slices.ContainsFunc(r.Progress, lags)
}

// hasNoWork reports whether a queue stays as it is until a client comes, and has nothing to tell an operator.
func hasNoWork(q *engine.Queue) (idle bool) {
	q.Read(func(s *queue.State) {
		_, timed := s.NextDeadline()
		_, _, paused := s.Paused()
		losses, _ := s.Losses()
		counts := s.Counts()
		idle = !timed && !paused && s.Subscriptions() == 0 && s.BusyPolls() == 0 && s.Moving() == 0 &&
			counts.Present() == counts.Ready && losses == s.AcknowledgedLosses()
	})
	return idle && !q.MoveDue() && q.Stats().Consumers == 0
}

// isReplaceable reports whether a replica may fail to open without a loss. An open replica survives a damaged entry,
// but a closed one does not open.
func isReplaceable(q *engine.Queue, k *control.Queue) bool {
	return len(k.Status.Placement) >= 3 || q.Counts().Present() == 0
}

// summarize returns nil if the replica has a notice, or its log has changed since the key was read.
func (o *Node) summarize(q *engine.Queue, key summaryKey) *dormant.Summary {
	s := &dormant.Summary{
		Version: key.version, Cluster: key.cluster, At: o.cluster.Clocks.Own().UnixMilli(),
		Group: o.groupOf(q), Size: sizeOf(q, q.Leadership()),
	}
	s.Group.Damage = nil // it counts from the start
	if s.Group.Replication == nil && !s.Leads() {
		return nil // the owner has halted
	}
	if s.Leads() && s.Group.Live.Notices != nil {
		return nil
	}
	if !s.Leads() {
		s.Counts = new(o.liveOf(q, new(q.Group().Status())))
	}
	s.Tail = o.c.Store.Tail(q.ID(), key.written) // last, so that it vouches for the rest
	if s.Tail == nil {
		return nil
	}
	return s
}
