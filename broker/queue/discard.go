package queue

// Discard removes the messages for which lacks returns true, and appends a Freed effect for each. They count as purged.
//
// No command does this. It is for a queue that is recovered from one replica, before the snapshot from which all its
// future replicas start.
func (s *State) Discard(lacks func(Ref, *Large) bool, out []Effect) []Effect {
	var offsets []uint64
	s.present.stretches(0, func(offset, n uint64, m message) bool {
		for i := range n {
			if lacks(m.shift(i).ref, m.large) {
				offsets = append(offsets, offset+i)
			}
		}
		return true
	})
	at := len(out)
	for _, offset := range offsets {
		if _, ok := s.returned.get(offset); ok {
			s.returned.del(offset)
		}
		for _, sub := range s.subs {
			if _, ok := sub.open.get(offset); ok {
				sub.open.del(offset)
				s.counts.Unsettled--
			}
		}
		m := s.present.remove(offset)
		s.leave(m.slot, 1)
		s.counts.Purged++
		out = free(out, at, m.ref, 1)
	}
	s.idle = false
	return out
}
