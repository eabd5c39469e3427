package queue

import "math"

// OldestReady returns the queue time at which the oldest ready message was published, or has arrived if it was
// scheduled. ok is false if no message is ready, or the queue has had no Tick.
func (s *State) OldestReady() (ms uint64, ok bool) {
	ms = math.MaxUint64
	first := min(s.backlog.firstReady(0), s.groups.firstReady(0))
	if first != math.MaxUint64 {
		ms = s.joinedAt(first)
	}
	for i := range s.backlog.schedule.lines {
		if line := &s.backlog.schedule.lines[i]; line.len > 0 {
			ms = min(ms, s.joinedAt(line.leastKey()))
		}
	}
	return ms, ms != math.MaxUint64 && s.clock.ticked
}

// joinedAt returns the queue time of a present message's publish, or of its arrival if it was scheduled.
func (s *State) joinedAt(offset uint64) uint64 {
	if at, arrived := s.backlog.schedule.arrivals.get(offset); arrived {
		return max(at, ageOffset) - ageOffset
	}
	return s.expiries.published.of(offset, s.clock.now)
}
