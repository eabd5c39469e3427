package raftstore

import (
	"weida/segment"
	"weida/wal"
)

const (
	spaceIdleTicks  = 5 * ticksPerSecond   // this long after the last change, a pass begins if it frees spaceIdleBytes
	spaceBusyTicks  = 10 * ticksPerSecond  // while changes go on, one begins this often if it frees spaceBusyBytes
	spaceRollTicks  = 5 * ticksPerSecond   // the longest that a pass waits for its segment to be sealed and applied
	spaceYieldTicks = 30 * ticksPerSecond  // the pause after a pass has yielded to a busy disk
	spaceRetryMax   = 600 * ticksPerSecond // the longest pause before a pass that failed is repeated

	spaceIdleBytes = 64 << 10
	spaceBusyBytes = 1 << 20
)

// spacePhase is how far a pass is.
type spacePhase uint8

const (
	spaceWaiting  spacePhase = iota // no pass is in progress
	spaceSealing                    // the active segment is being sealed
	spaceApplying                   // the entries of that segment are being applied
)

// spaceReclaimer frees the disk space of settled bodies and applied commands within seconds, even if nothing more is
// appended:
//
//	change ─▶ wait ─▶ seal the active segment, if little of it is live ─▶ snapshot ─▶ trim and compact
//
// A change is a release, a restored state, or spaceBusyBytes of appends. Appends count because commands such as polls
// fill a log without releasing anything.
//
// A pass has to free more than it costs. A snapshot names every live body outside a history, so the least gain grows
// with their number. All times are ticks of the host.
//
// A group also looks at once after 16 MiB of appends that settle nothing. On a busy disk of which a quarter is free, it
// waits until it can free spaceBusyBytes.
type spaceReclaimer struct {
	due     int64 // of the next step; 0 for none
	changed bool  // since the last step
	since   int64 // start of the current period of spaceBusyTicks
	last    int64 // of the last change
	retry   int64 // pause after the next pass; it doubles while nothing changes
	gainful bool  // the last estimate found a pass worth its cost
	yields  bool  // the disk is busy and has much free space, so a pass has to free spaceBusyBytes

	end      segment.Position // of the log at the last step
	appended int64            // bytes since appends last counted as a change
	burst    int64            // bytes since the gain of a pass was last estimated

	phase    spacePhase
	deadline int64
	flush    segment.Position // has to be flushed before anything is dropped
	through  Index            // has to be applied before the snapshot is taken
}

// countAppends notes that the log has grown to end.
func (s *spaceReclaimer) countAppends(end segment.Position) {
	n := end.Pos
	if end.Segment == s.end.Segment {
		n -= s.end.Pos
	}
	s.end = end
	s.burst += n
	if s.appended += n; s.appended >= spaceBusyBytes {
		s.appended, s.changed = 0, true
	}
}

// step takes the next step, if one is due. limit is HostOptions.SnapshotBytes. No task of the group may be running.
func (s *spaceReclaimer) step(log *wal.Log, snap *snapshotter, applied Index, limit, now int64) {
	if s.countAppends(log.End()); s.changed {
		s.changed, s.last, s.retry = false, now, spaceIdleTicks
		if s.due != 0 {
			s.due = min(s.due, now+spaceIdleTicks)
		} else if st := log.Stats(); st.LogBytes+st.PayloadBytes+st.LargeBytes >= spaceIdleBytes {
			s.since, s.due = now, now+spaceIdleTicks
		}
	}
	// A burst that settles nothing does not wait for the end of the period. With releases, the snapshotter trims the log.
	if s.burst >= limit && s.due != 0 && s.phase == spaceWaiting && !snap.releases.any() {
		s.since, s.due = now-spaceBusyTicks, now
	}
	if s.due == 0 || now < s.due {
		return
	}
	if s.phase == spaceWaiting && !s.beginPass(log, snap, now) {
		return
	}
	s.due = now + 1
	if s.phase == spaceSealing && !log.Rolling() && !log.FlushedEnd().Less(s.flush) {
		s.phase, s.through = spaceApplying, log.Last().Index
	}
	if now < s.deadline && (s.phase == spaceSealing || applied < s.through) {
		return
	}
	if applied > snap.done {
		snap.want(ifNewer) // the log is trimmed when the snapshot is committed
	} else {
		log.Trim()
	}
	s.phase, s.since, s.due = spaceWaiting, now, now+s.retry // to see whether the pass had its effect
	s.retry = min(2*s.retry, spaceRetryMax)
}

// retrySoon keeps the pause short after a task met a full disk. Space may be freed at any time, and messages are
// refused until a pass succeeds.
func (s *spaceReclaimer) retrySoon(now int64) {
	s.retry, s.due = spaceIdleTicks, min(s.due, now+spaceIdleTicks)
}

// beginPass begins a pass if one is worth its cost. Otherwise it sets the time of the next check.
func (s *spaceReclaimer) beginPass(log *wal.Log, snap *snapshotter, now int64) bool {
	idleAt := s.last + spaceIdleTicks
	if s.due = min(idleAt, s.since+spaceBusyTicks); now < s.due {
		return false
	}
	least := int64(spaceIdleBytes)
	if now < idleAt {
		least = spaceBusyBytes
	}
	if !snap.releases.any() { // the pass frees only commands, and writes the whole state for that
		least = max(least, snap.length)
	}
	s.burst = 0
	gain := log.ReclaimableRuns(snap.releases.all)
	listed, _ := snap.listed(gain.Live)
	if s.gainful = gain.Bytes >= max(least, costPerBody*listed); !s.gainful {
		if s.since, s.due = now, idleAt; now >= idleAt {
			s.due = 0
		}
		return false
	}
	if s.yields && gain.Bytes < spaceBusyBytes {
		s.since, s.due = now, now+spaceYieldTicks
		return false
	}
	if log.VoidReplaced() == nil { // otherwise the pass frees nothing and is repeated
		log.RequestFlush()
	}
	if gain.Active {
		log.Roll()
	}
	s.phase, s.deadline, s.flush = spaceSealing, now+spaceRollTicks, log.End()
	return true
}
