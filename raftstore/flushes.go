package raftstore

import "weida/segment"

// flushTracker requests the flushes of a group's log, and knows whether the group waits for one.
type flushTracker struct {
	*groupEnv
	state *groupState
	marks *Marks

	requested Index // the log's last entry at the last request
	deferred  bool  // the log has entries whose flush was not requested; implies queued
	queued    bool  // the tracker is in shard.background
	// watched is an entry whose background flush was requested at the host's tick watchedAt, or 0. It is never above
	// requested.
	watched   Index
	watchedAt int64

	// Some writes hold no entry, so the marks do not show that the group waits for their flush.
	extraEnd         segment.Position // end of the last such write
	extraUnflushed   bool             // the log is not flushed up to extraEnd
	installUnflushed bool             // the bodies of a received snapshot are not flushed
}

// request asks for a flush of everything that the group has appended.
func (f *flushTracker) request() {
	f.requested = f.log.Last().Index
	if f.deferred && f.watched <= f.marks.Flushed {
		f.watched, f.watchedAt = f.requested, f.host.clock.Load()
	}
	f.watched = min(f.watched, f.requested)
	f.deferred = false
	f.log.RequestFlush()
	f.handle.awaitFlush()
}

// wroteExtra notes a write without an entry whose flush the group waits for.
func (f *flushTracker) wroteExtra() { f.extraUnflushed, f.extraEnd = true, f.log.End() }

// awaited reports whether the group needs a round when a flush ends.
func (f *flushTracker) awaited() bool {
	if f.state.closed() || f.state.halted() {
		return false
	}
	last := f.log.Last().Index
	if f.deferred {
		last = min(last, f.requested)
	}
	return f.marks.Flushed < last || f.extraUnflushed || f.installUnflushed
}

// backgroundLateTimeouts is after how many election timeouts a background flush counts towards DiskSlow. It may take
// longer than other flushes, because it writes more and no response waits for it.
const backgroundLateTimeouts = 2

// lateAt returns the host's tick from which the background flush that is running, or else the next one, is late. It is
// 0 if there is none.
func (f *flushTracker) lateAt() int64 {
	limit := int64(backgroundLateTimeouts*f.host.o.ElectionTicks) + 1
	switch {
	case f.watched > f.marks.Flushed:
		return f.watchedAt + limit
	case f.deferred:
		return f.shard.background.due + limit
	}
	return 0
}

// backgroundList holds the groups of a shard whose written entries wait for the background flush. The flushes of all
// shards fall on the same ticks, so that they share one flush round.
type backgroundList struct {
	groups []*flushTracker // may also hold groups that have requested their flush meanwhile
	due    int64           // tick of the host
}

// add has a group's log flushed in the background.
func (l *backgroundList) add(f *flushTracker) {
	if f.deferred {
		return
	}
	if len(l.groups) == 0 {
		every := int64(f.host.o.FlushTicks)
		l.due = (f.host.clock.Load()/every + 1) * every
	}
	f.deferred = true
	if !f.queued {
		f.queued = true
		l.groups = append(l.groups, f)
	}
}

// flush requests the flushes if they are due.
func (l *backgroundList) flush(clock int64) {
	if len(l.groups) == 0 || clock < l.due || off.backgroundFlush {
		return
	}
	for _, f := range l.groups {
		f.queued = false
		if f.deferred && !f.state.closed() {
			f.request()
		}
	}
	l.groups = nil
}
