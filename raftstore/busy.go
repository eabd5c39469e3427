package raftstore

// With many active groups, heartbeats and ticks can cost as much as the messages do. A shard that appends at a high
// rate is busy, and its groups then save what their appends make redundant:
//
//   - A leader does not tick Raft, and so sends no heartbeats, while every member has recently responded.
//   - A follower does not tick Raft while appends arrive.
//   - The shard leaves out two of three visits to a replica whose Raft gets no ticks.
//   - A replica leaves the commit index to its next append, if that comes within HostOptions.ParkTicks.
//   - A group waits longer before it parks, which costs two flushes and a checkpoint.
//
// "Recently" is a third of an election timeout (tickSaver.gap). A follower therefore still hears from its leader well
// before it would campaign, and it notices a dead leader as early as on any other shard.

const (
	// busyAppends is the number of appends in one tick that counts towards a busy shard. Above it, the shard could not
	// write the commit index after each append anyway.
	busyAppends = commitWritesPerShard
	// busyAfter is how many such ticks make a shard busy, so that a single burst does not.
	busyAfter = 3
	// busyTicks is how long a shard stays busy without such a tick.
	busyTicks = 5
	// busyParkTimes multiplies HostOptions.ParkTicks on a busy shard.
	busyParkTimes = 5
	// sparseAppendCost is how many appends one counts as if only a busy shard keeps its group from parking before it.
	// Otherwise many groups could park after each message, and the cost of that would keep their rate low.
	sparseAppendCost = 8
	// busySkipTicks is how many ticks in a row a busy shard may leave a replica alone.
	busySkipTicks = 2
)

// shardLoad tracks whether a shard is busy. All times are ticks of the host.
type shardLoad struct {
	appends tickQuota
	ticks   int   // with more than busyAppends appends, since the last pause of busyTicks
	last    int64 // the latest of them
}

// appended counts an append.
func (l *shardLoad) appended(clock int64) {
	if !l.appends.left(clock, busyAppends) && (l.ticks == 0 || clock != l.last) {
		if clock-l.last > busyTicks {
			l.ticks = 0
		}
		l.ticks, l.last = min(l.ticks+1, busyAfter), clock
	}
	l.appends.used++
}

// appendedAfter counts an append that follows its group's previous one after a pause.
func (l *shardLoad) appendedAfter(pause, parkTicks, clock int64) {
	cost := 1
	if parkTicks < pause && pause <= busyParkTimes*parkTicks {
		cost = sparseAppendCost
	}
	for range cost {
		l.appended(clock)
	}
}

func (l *shardLoad) busy(clock int64) bool { return l.ticks == busyAfter && clock-l.last <= busyTicks }

// tickSaver decides which ticks a replica's Raft gets. All times are ticks of the replica.
type tickSaver struct {
	gap  int64 // how long a response or an append is recent; 0 if the group saves nothing
	last int64 // of the last append
	// steadyUntil is when the last append stops being recent; 0 if the shard was not busy at that append.
	steadyUntil int64
	// withheld counts the ticks since a follower last heard from its leader that Raft was not given. Raft gets them when
	// the appends end.
	withheld int

	saved    bool // Raft has not got the last tick
	skipping bool // groupHandle.skip is a result of skippable
}

// newTickSaver returns a replica's tickSaver. A prompt group saves nothing: its followers act on what they apply, and
// need heartbeats to learn of a commit whose announcement was lost.
func newTickSaver(o *HostOptions, prompt bool) tickSaver {
	if prompt {
		return tickSaver{}
	}
	return tickSaver{gap: int64(o.ElectionTicks / 3)}
}

// appended notes that entries were appended. busy says that the shard is busy.
func (s *tickSaver) appended(now int64, busy bool) {
	if s.last, s.steadyUntil, s.withheld = now, 0, 0; busy {
		s.steadyUntil = now + s.gap
	}
}

// followerTicks returns how many ticks a follower's Raft gets when n have passed.
func (s *tickSaver) followerTicks(n int, now int64) int {
	if s.withheld += n; now < s.steadyUntil {
		return 0
	}
	n, s.withheld = s.withheld, 0
	return n
}

// skippable returns for how many ticks a replica without work needs no visit. The first tick that Raft may need is
// never among them.
func (s *tickSaver) skippable(now int64, quiescent bool) int {
	switch {
	case quiescent && s.gap > 0:
		return busySkipTicks
	case s.saved:
		return int(min(max(s.steadyUntil-now-1, 0), busySkipTicks))
	}
	return 0
}

// leaderSkips reports whether a leader on a busy shard can do without a tick. last is its last index. A member that is
// silent or misses an append needs heartbeats, because their responses make Raft send the append again.
func (s *tickSaver) leaderSkips(peers *peers, now, heartbeat int64, last Index) bool {
	if s.gap <= heartbeat || peers.raft.transferring() {
		return false
	}
	inFlight := now-s.last <= heartbeat // the responses to the last append may still come
	for _, pr := range peers.raft.progress() {
		if pr.id == peers.members.self {
			continue
		}
		one := peers.find(pr.id)
		if one == nil || !replicating(pr) || one.heard < 0 || now-one.heard >= s.gap || pr.match < last && !inFlight {
			return false
		}
		if one.sent != 0 && now-one.sentAt > heartbeat {
			return false
		}
	}
	return true
}
