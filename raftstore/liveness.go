package raftstore

// A quiescent leader sends no heartbeats, so its node sends one for all its groups. That beat says that every shard
// makes progress. If it ceases, the node is silent: it is paused, cut off in one direction, or has a stuck shard. The
// quiescent followers of its leaders then elect, as if their own timers had run out. All times are ticks of the host.

// idleSilenceTimeouts is for how many election timeouts a group that is not in use waits for a silent node. A short
// pause thus moves only the leaders for which a client may wait.
const idleSilenceTimeouts = 2

// shardsProgress reports whether no shard has had work for a third of an election timeout without getting on with it.
func (h *Host) shardsProgress(clock int64) bool {
	for _, s := range h.shards {
		if clock-s.progressAt.Load() > max(int64(h.o.ElectionTicks/3), longRoundTicks) {
			return false
		}
	}
	return true
}

// receiveAlive notes a beat that says that a node's shards make progress.
func (h *Host) receiveAlive(n NodeID) {
	h.nodes.mu.Lock()
	defer h.nodes.mu.Unlock()
	if s := h.nodes.list[n]; s != nil && s.up {
		s.beats = true
		s.aliveAt = h.clock.Load()
	}
}

// silence returns for how long a node has been silent. It is 0 for a node that has not sent such a beat since it came
// up, as the previous release does not.
func (h *Host) silence(n NodeID) int64 {
	if s := h.stateOf(n); s.beats {
		return h.clock.Load() - s.aliveAt
	}
	return 0
}

// announceSilence tells the shards of a silent node, once in each election timeout.
func (h *Host) announceSilence() {
	for _, n := range h.nodesUp() {
		if silence := h.silence(n); silence > 0 && silence%int64(h.o.ElectionTicks) == 0 {
			for _, s := range h.shards {
				s.nodeChanged(nodeChange{node: n, silence: silence})
			}
		}
	}
}

// nodeSilent implements shardGroup. A follower that is not quiescent has a timer of its own.
func (r *replica) nodeSilent(n NodeID, silence int64) bool {
	r.passTime()
	q := &r.quiescer
	if r.state.ended() || !q.quiescent || r.raft.isLeader() || off.silence {
		return false
	}
	if leader, _ := r.members.nodeOf(r.raft.leader()); leader != n {
		return false
	}
	if !q.inUse() && silence < idleSilenceTimeouts*r.peers.election {
		return false
	}
	q.wake()
	r.raft.forgetLeader()
	return true
}
