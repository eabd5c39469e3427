package queue

import "math"

// expiries knows when the messages were published and when they expire.
type expiries struct {
	// running and paused hold the expiry times of the messages that have their own time to live.
	running column // of ready and delayed messages
	paused  column // of messages that are under delivery, blocked or being redriven, and so cannot expire now

	published      publishTimes
	firstPublished publishTimes // of restored messages; see keepAge
	ttlSince       uint64       // the queue time at which the policy last went from no time to live to one
	spared         spared
	byPublish      bool // a SetPolicy with TTLByPublish has been applied
}

func (e *expiries) freeze() expiries {
	frozen := *e
	frozen.running = e.running.freeze()
	frozen.paused = e.paused.freeze()
	return frozen
}

func (e *expiries) pause(offset uint64) {
	if at, ok := e.running.take(offset); ok {
		e.paused.put(offset, at)
	}
}

func (e *expiries) resume(offset uint64) {
	if at, ok := e.paused.take(offset); ok {
		e.running.put(offset, at)
	}
}

func (e *expiries) remove(offset uint64) {
	if e.running.len+e.paused.len > 0 {
		e.running.take(offset)
		e.paused.take(offset)
	}
}

// keep forgets the expiry times of all messages but those in a list, which are under delivery or in a move.
func (e *expiries) keep(list []delivery) {
	before := e.paused.freeze()
	e.running.clear()
	e.paused.clear()
	for _, d := range list {
		if at, ok := before.get(d.offset); ok {
			e.paused.put(d.offset, at)
		}
	}
}

// of returns when a message expires, or 0.
func (e *expiries) of(offset uint64) uint64 {
	if at, ok := e.running.get(offset); ok {
		return at
	}
	at, _ := e.paused.get(offset)
	return at
}

// expired reports whether a message has outlived its own time to live or the policy's.
func (s *State) expired(offset uint64) bool {
	if at := s.expiries.of(offset); at != 0 && at <= s.clock.now {
		return true
	}
	return s.policy.TTL != 0 && s.expiryByPolicy(offset) <= s.clock.now
}

// byPolicy returns when a message outlives the policy's time to live. One from before the policy had any counts
// as published as late as it can have been, so that it does not expire early.
func (e *expiries) byPolicy(offset, ttl, now uint64) uint64 {
	if at, ok := e.firstPublish(offset); ok {
		return max(at+min(ttl, durationMax), ageOffset) - ageOffset
	}
	at := e.published.of(offset, now)
	if at < e.ttlSince {
		at = min(at+TickInterval, e.ttlSince)
	}
	return at + min(ttl, durationMax)
}

// nextExpiryByPolicy returns the message that outlives the policy's time to live first, and when. The time is
// math.MaxUint64 if there is none. Publish times rise with the offset, so it is the lowest waiting message of a span of
// spared or after them, or the first in a line of the schedule. Only a scheduled message breaks that order. An expiry
// may then be late by the time to live, but no expired message is assigned.
func (s *State) nextExpiryByPolicy() (offset, at uint64) {
	at = math.MaxUint64
	if s.policy.TTL == 0 {
		return 0, at
	}
	for from := uint64(0); from != math.MaxUint64; {
		first := s.firstWaiting(from)
		if first == math.MaxUint64 {
			break
		}
		if expiry := s.expiryByPolicy(first); expiry < at {
			offset = first
			at = expiry
		}
		if !s.expiries.byPublish {
			break
		}
		from = s.expiries.spared.endOf(first)
	}
	if scheduled, earlier := s.nextScheduledExpiry(); earlier < at {
		return scheduled, earlier
	}
	return offset, at
}

// firstWaiting returns the lowest ready or delayed message from an offset on, or math.MaxUint64.
func (s *State) firstWaiting(from uint64) uint64 {
	b := &s.backlog
	first := min(b.firstReady(from), b.delays.due.firstFrom(from), s.groups.firstReady(from))
	if lines := &b.schedule.lines; s.expiries.byPublish {
		first = min(first, lines[readyFresh].firstFrom(from), lines[readyReturned].firstFrom(from))
	}
	return first
}

// A restored message keeps the age that it had in its backup, so the policy's time to live counts from its first
// publish. That may be before queue time 0, so expiries.firstPublished holds queue times plus ageOffset.
//
// Messages expire by the policy in the order of their offsets. A message therefore keeps its age only if all messages
// before it have kept theirs, and it counts as no older than they are.

// ageOffset exceeds every age.
const ageOffset = durationMax + 1

// keepAge records the age of the message that is about to be added at offset.
func (e *expiries) keepAge(present *messages, offset, age, now uint64) {
	marks := e.firstPublished.withoutRemoved(present)
	last := marks.last()
	if _, _, younger := present.next(last.end); younger {
		return
	}
	at := max(now+ageOffset-min(age, durationMax), last.time)
	if len(marks) == marksMax {
		marks = marks.thinned(present, now+ageOffset)
	}
	e.firstPublished = append(marks, mark{offset + 1, at})
}

// firstPublish returns when a present message was first published, as a queue time plus ageOffset. ok is false unless
// the message has kept an age.
func (e *expiries) firstPublish(offset uint64) (at uint64, ok bool) {
	if offset >= e.firstPublished.last().end {
		return 0, false
	}
	return e.firstPublished.of(offset, 0), true
}

// ageAt returns the age that a present message had at its publish in this queue.
func (e *expiries) ageAt(offset, published uint64) uint64 {
	if at, ok := e.firstPublish(offset); ok {
		return max(published+ageOffset, at) - at
	}
	return 0
}
