package raftstore

// A group that appends several times a second on a busy shard is steady. Its appends carry the commit index and reset
// the followers' election timers, and their responses show the leader that its followers are there. A steady group
// therefore sends no heartbeats, does not tick Raft, and does not write the commit index alone. All three resume a
// third of an election timeout after the last append.

const (
	// steadyAfter is in how many ticks a group has to append before it is steady.
	steadyAfter = 3
	// busyAppends is the number of appends in a tick above which a shard is busy. Such a shard could not write the commit
	// index after each of them anyway.
	busyAppends = commitWritesPerShard
)

// shardLoad tracks whether a shard is busy. All times are ticks of the host.
type shardLoad struct {
	appends   tickQuota
	busyUntil int64
}

// appended counts an append, and reports whether the shard is busy in this tick or was in the one before.
func (l *shardLoad) appended(clock int64) (busy bool) {
	if !l.appends.left(clock, busyAppends) {
		l.busyUntil = clock + 2
	}
	l.appends.used++
	return clock < l.busyUntil
}

// steadyAppends tracks whether a replica's group is steady. All times are ticks of the replica.
type steadyAppends struct {
	gap   int64 // the longest time between two appends of a steady group; 0 if the group is never steady
	last  int64 // of the last append
	count int   // ticks with an append since the last longer gap, up to steadyAfter
	// withheld counts the ticks since a follower last heard from its leader that raft was not given. It gets them when
	// the appends end, so that it campaigns as early as it would have.
	withheld int
}

// steadyGap returns steadyAppends.gap. The followers of a prompt group act on what they apply, so they need heartbeats
// to learn of a commit whose announcement was lost.
func steadyGap(o *HostOptions, prompt bool) int64 {
	if prompt {
		return 0
	}
	return int64(o.ElectionTicks / 3)
}

// appended notes that entries were appended. busy says that the shard is busy.
func (s *steadyAppends) appended(now int64, busy bool) {
	if now-s.last > s.gap || !busy {
		s.count = 0
	}
	if now != s.last {
		s.count = min(s.count+1, steadyAfter)
	}
	s.last, s.withheld = now, 0
}

// holds reports whether the group is steady.
func (s *steadyAppends) holds(now int64) bool { return s.count == steadyAfter && now-s.last < s.gap }

// followerTicks returns how many ticks a follower's raft gets when n have passed.
func (s *steadyAppends) followerTicks(n int, now int64) int {
	if s.withheld += n; s.holds(now) {
		return 0
	}
	n, s.withheld = s.withheld, 0
	return n
}

// leaderTicks returns how many ticks a leader's raft gets when n have passed. A member that falls silent or misses an
// append gets heartbeats, which make raft send the append again.
func (s *steadyAppends) leaderTicks(n int, now int64, last Index, heartbeat int64, peers *peers) int {
	if !s.holds(now) {
		return n
	}
	if now-s.last < heartbeat { // the responses to the last append may still be on their way
		last = 0
	}
	if !peers.allAcked(last, now-s.gap-1) || peers.raft.transferring() {
		return n
	}
	return 0
}
