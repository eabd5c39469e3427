package raftstore

import "go.etcd.io/raft/v3/raftpb"

// Raft sends heartbeats only when a round ticks it. On an overloaded node a round can outlast an election timeout, and
// the groups would elect leaders on nodes that are just as overloaded. A long round therefore sends heartbeats between
// its groups, messages and entries. A shard that is stuck in one call sends none, and loses its leaderships.

// longRoundTicks is the number of ticks within one round that makes it long.
const longRoundTicks = 2

// heartbeatIfLate may be called while Raft has a Ready left. Its messages then equal earlier ones that were delayed.
func (r *replica) heartbeatIfLate() {
	if r.handle.work != 0 { // otherwise the replica is being opened, on another goroutine than its shard's
		r.shard.heartbeatIfLate()
	}
}

func (s *shard) heartbeatIfLate() {
	clock := s.host.clock.Load()
	if clock-s.now < longRoundTicks {
		return
	}
	s.progressAt.Store(clock)
	if clock-s.longSentAt < int64(s.host.o.HeartbeatTicks) {
		return
	}
	s.longSentAt = clock
	for _, m := range s.members {
		if r, ok := m.group.(*replica); ok {
			r.heartbeat()
		}
	}
}

// heartbeat tells the followers that their leader is alive, or a leader that this follower is. The messages carry no
// commit index and confirm no read.
func (r *replica) heartbeat() {
	if !r.state.running() || r.quiescer.quiescent || r.recovering != nil || !r.writer.hard.durable() {
		return
	}
	kind := raftpb.MsgHeartbeatResp
	if r.raft.isLeader() {
		kind = raftpb.MsgHeartbeat
	}
	for _, m := range r.members.conf.members {
		if m.Node != r.members.node && (r.raft.isLeader() || m.Replica == r.raft.leader()) {
			r.host.beats.add(m.Node, r.id, newMessage(kind, r.rid, m.Replica, r.raft.term))
		}
	}
}
