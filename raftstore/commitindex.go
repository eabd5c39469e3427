package raftstore

// A restarted replica tells committed entries from an uncommitted tail by the commit index in its log. Every append
// carries that index, but no append follows the last entries of a burst. The replica then writes a batch for the index
// alone, before the machine hears of the commit, and does not flush it. These writes are limited per tick. A replica
// that is over the limit writes at a later tick, or when it parks.
const (
	commitWritesPerGroup = 4
	commitWritesPerShard = 32
)

// tickQuota counts how often something was done in the current tick.
type tickQuota struct {
	tick int64
	used int
}

// left reports whether fewer than limit uses were counted in the tick now.
func (q *tickQuota) left(now int64, limit int) bool {
	if q.tick != now {
		*q = tickQuota{tick: now}
	}
	return q.used < limit
}

// writeCommitIndex brings the log's commit index up to date, if the quotas allow it.
func (r *replica) writeCommitIndex() {
	if r.halted != nil || r.stopping || r.closed() || r.bodies.install != nil {
		return
	}
	commit := r.recordableCommit()
	if commit <= r.log.CommitIndex() || len(r.held) > 0 || r.stuck || r.full {
		return
	}
	now, group, shard := r.host.clock.Load(), &r.commitWrites, &r.shard.commitWrites
	if !group.left(now, commitWritesPerGroup) || !shard.left(now, commitWritesPerShard) {
		return
	}
	group.used++
	shard.used++
	// Nothing waits for this write. A poisoned log halts the replica in the next round, and all else is tried again.
	if r.log.WriteCommitIndex(commit) == nil {
		r.parked = false
	}
}

// recordableCommit is the commit index that may be written to the log now. It is 0 until the term is durable: a replica
// that restarted in an earlier term would take the append of a deposed leader for a divergence.
func (r *replica) recordableCommit() Index {
	if !r.hard.durable() {
		return 0
	}
	return r.storedCommit()
}
