package queue

import (
	"math"

	"weida/internal/varint"
)

// A paused queue assigns nothing. Everything else goes on: publishes, settles, deadlines, limits and moves. A paused
// queue counts as used, so its lifetime does not end.

// pause is zero unless the queue is paused.
type pause struct {
	since uint64 // the queue time at which it began
	until uint64 // the queue time at which it ends, or math.MaxUint64
}

func (p pause) active() bool { return p.until != 0 }

func (p pause) end() uint64 {
	if !p.active() {
		return math.MaxUint64
	}
	return p.until
}

// Paused returns the queue times at which the pause began and ends. until is 0 for a pause that only Resume ends.
func (s *State) Paused() (since, until uint64, paused bool) {
	if until = s.pause.until; until == math.MaxUint64 {
		until = 0
	}
	return s.clock.known(s.pause.since), until, s.pause.active()
}

// applyPause applies a Pause. For a queue that is paused already, it replaces the end.
func (s *State) applyPause(c *Command) Effect {
	if s.lifetime.ended {
		return Effect{Kind: Refused, Reason: Closed}
	}
	e := Effect{Kind: PauseChanged, Seen: s.pause.active()}
	if !s.pause.active() {
		s.pause.since = s.clock.now
	}
	if s.pause.until = math.MaxUint64; c.Delay != 0 {
		s.pause.until = s.clock.after(c.Delay)
	}
	s.lifetime.unusedSince = 0
	return e
}

func (p pause) write(add addValue) {
	if p.active() {
		add(varint.Append(nil, p.since, p.until))
	}
}

func (r *Restorer) pause(d *decoder) string {
	s, p := &r.s, pause{d.Uint(), d.Uint()}
	if s.pause.active() || p.since > s.clock.now || p.until <= s.clock.now || s.lifetime.unusedSince != 0 {
		return "it is repeated or out of range, or the queue counts as unused"
	}
	s.pause = p
	return ""
}
