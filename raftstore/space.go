package raftstore

import (
	"weida/segment"
)

// The space of settled bodies is returned a few seconds after they were released, also if nothing more is appended:
//
//	release ─▶ wait ─▶ leave the active segment, if most of it is settled ─▶ snapshot ─▶ trim and compact
//
// A pass has to free more than it costs. A snapshot names every live body, so the least gain grows with their number.
const (
	spaceQuietTicks = 5 * ticksPerSecond   // after the last release, a pass begins that frees spaceQuietBytes
	spaceBusyTicks  = 10 * ticksPerSecond  // while releases go on, one begins this often that frees spaceBusyBytes
	spaceRollTicks  = 5 * ticksPerSecond   // the longest that a pass waits for its segment to be sealed and applied
	spaceRetryMax   = 600 * ticksPerSecond // the longest pause before a pass that failed is repeated

	spaceQuietBytes = 64 << 10
	spaceBusyBytes  = 1 << 20
)

// spacePhase is how far a pass is.
type spacePhase uint8

const (
	spaceWaiting  spacePhase = iota // no pass is under way
	spaceSealing                    // the active segment is being left and sealed
	spaceApplying                   // the entries of that segment are being applied
)

// spaceState is one group's timer for returning space, and the pass under way. All times are ticks of the host.
type spaceState struct {
	due     int64 // of the next step; 0 for none
	changed bool  // bodies were released, or a state was restored, since the last step
	since   int64 // start of the present period of spaceBusyTicks
	last    int64 // of the last release
	retry   int64 // pause after the next pass; it doubles while nothing is released

	phase    spacePhase
	deadline int64
	flush    segment.Position // has to be flushed before anything is dropped
	through  Index            // has to be applied before the snapshot is taken
}

// returnSpace takes the next step of returning space, if one is due. No task of the group is running.
func (o *groupBase) returnSpace(now int64) {
	s := &o.space
	if s.changed {
		s.changed, s.last, s.retry = false, now, spaceQuietTicks
		switch {
		case s.due == 0 && o.mayHoldGarbage():
			s.since, s.due = now, now+spaceQuietTicks
		case s.due != 0:
			s.due = min(s.due, now+spaceQuietTicks)
		}
	}
	if s.due == 0 || now < s.due {
		return
	}
	if s.phase == spaceWaiting && !o.beginSpacePass(now) {
		return
	}
	s.due = now + 1
	if s.phase == spaceSealing && !o.log.Rolling() && !o.log.FlushedEnd().Less(s.flush) {
		s.phase, s.through = spaceApplying, o.log.Last().Index
	}
	if now < s.deadline && (s.phase == spaceSealing || o.marks.Applied < s.through) {
		return
	}
	if o.marks.Applied > o.snap.done {
		o.snap.wanted = true // the log is trimmed when the snapshot is committed
	} else {
		o.log.Trim()
	}
	s.phase, s.since, s.due = spaceWaiting, now, now+s.retry // to see whether the pass had its effect
	s.retry = min(2*s.retry, spaceRetryMax)
}

// mayHoldGarbage reports whether the log is large enough for a pass to be worth considering.
func (o *groupBase) mayHoldGarbage() bool {
	if _, ok := o.machine.(Holder); !ok {
		return false
	}
	st := o.log.Stats()
	return st.PayloadBytes+st.LargeBytes > 0 && st.PhysicalBytes > spaceQuietBytes
}

// beginSpacePass begins a pass if one is worth its cost. Otherwise it sets the time of the next look.
func (o *groupBase) beginSpacePass(now int64) bool {
	s := &o.space
	quietAt := s.last + spaceQuietTicks
	if s.due = min(quietAt, s.since+spaceBusyTicks); now < s.due {
		return false
	}
	least := int64(spaceQuietBytes)
	if now < quietAt {
		least = spaceBusyBytes
	}
	gain := o.log.Reclaimable(o.releases.all)
	if gain.Bytes < max(least, replayPerBody*gain.Live) {
		if s.since, s.due = now, quietAt; now >= quietAt {
			s.due = 0
		}
		return false
	}
	if o.log.VoidReplaced() == nil { // otherwise the pass frees nothing and is repeated
		o.log.RequestFlush()
	}
	if gain.Active {
		o.log.Roll()
	}
	s.phase, s.deadline, s.flush = spaceSealing, now+spaceRollTicks, o.log.End()
	return true
}
