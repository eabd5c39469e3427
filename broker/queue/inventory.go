package queue

// Offsets yields the offsets of the queue's messages, as maximal runs of n consecutive ones.
func (v *View) Offsets(yield func(first, n uint64) bool) {
	var first, count uint64
	more := true
	v.s.present.stretches(0, func(offset, n uint64, _ message) bool {
		if count > 0 && offset == first+count {
			count += n
			return true
		}
		more = count == 0 || yield(first, count)
		first, count = offset, n
		return more
	})
	if more && count > 0 {
		yield(first, count)
	}
}

// Holds reports whether the message at an offset is present.
func (s *State) Holds(offset uint64) bool {
	_, ok := s.present.get(offset)
	return ok
}

// Sequences returns a producer's lowest sequence that is neither stored nor forgotten, and the sequence after its
// highest one. They differ if a message was stored after an earlier one was refused. Both are 1 for an unknown id,
// unless it has a tombstone.
func (s *State) Sequences(id string) (missing, next uint64) {
	slot, ok := s.slots[id]
	if !ok {
		next = s.tombstones.next(id)
		return next, next
	}
	p, _ := s.producers.get(slot)
	missing = p.low
	for _, o := range p.known {
		if o.seq != missing {
			break
		}
		missing += o.count
	}
	return missing, p.next()
}
