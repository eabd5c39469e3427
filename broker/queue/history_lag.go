package queue

// cutWarningDivisor gives the last part of a limit, in which a message counts as about to be cut.
const cutWarningDivisor = 5

// CutSoon returns the offset below which the messages have used four fifths of a limit of the history. now is the
// wall time in milliseconds, because the time of an idle queue stands still until its next cut.
func (s *State) CutSoon(now int64) (offset uint64) {
	h, p := s.history, &s.policy
	if h == nil {
		return 0
	}
	ahead := max(now-s.clock.timeOfDay(), 0)
	age, later := min(p.HistoryAge, durationMax), h.bytes
	h.blocksFrom(0, func(first uint64, b *block) bool {
		later -= b.bytes
		bySize := p.HistoryBytes != 0 && later >= p.HistoryBytes-p.HistoryBytes/cutWarningDivisor
		byAge := age != 0 && h.time(&s.clock)+ahead-b.newest >= int64(age-age/cutWarningDivisor)
		soon := b.count > 0 && (bySize || byAge)
		if soon {
			offset = first + b.count
		}
		return soon
	})
	return offset
}

// WallNear estimates the wall time of the message at an offset from the first and the last time of its block, and so
// needs no index. For a message that is cut, it returns the latest time that the message can have had.
func (s *State) WallNear(offset uint64) int64 {
	h := s.history
	if h == nil {
		return 0
	}
	wall := h.cutWall
	start, _, _ := h.closed.floor(offset)
	h.blocksFrom(start, func(first uint64, b *block) bool {
		if b.count == 0 || offset < first {
			return false
		}
		steps := int64(min(offset-first, b.count-1))
		wall = b.firstWall + (b.lastWall-b.firstWall)*steps/int64(max(b.count-1, 1))
		return true
	})
	return wall
}
