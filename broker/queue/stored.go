package queue

// olderStretchesMax bounds the work of StoredBytes.
const olderStretchesMax = 4096

// StoredBytes returns the size of the present messages and the history, with each message counted once. A message in
// the history counts as for Policy.HistoryBytes, and any other as for Counts.Bytes.
//
// Of the present messages that are older than the history, it adds up only the oldest olderStretchesMax stretches. It
// never returns less than Counts.Bytes without the exempt ones.
func (s *State) StoredBytes() uint64 {
	present := &s.backlog.present
	_, exempt := s.Exempt()
	if s.history == nil {
		return present.bytes - exempt
	}
	sum, end, left := s.history.bytes, s.history.ownsFrom(), olderStretchesMax
	present.stretches(0, func(offset, n uint64, m message) bool {
		if offset >= end {
			return false
		}
		sum += min(n, end-offset) * (m.length + MessageCost)
		left--
		return left > 0
	})
	return max(sum, present.bytes-exempt)
}

// CutsAsItTakes reports whether the queue is at a limit at which it deletes old messages for new ones.
func (s *State) CutsAsItTakes() bool {
	p, c := &s.policy, s.Counts()
	switch {
	case p.DeadLetter: // its messages could pile up in another queue
		return false
	case s.history != nil && p.HistoryBytes != 0 && s.history.bytes >= p.HistoryBytes:
		return true
	case p.rejects() || c.Ready == 0:
		return false
	case p.MaxLength != 0 && c.Ready >= p.MaxLength:
		return true
	}
	return p.MaxLengthBytes != 0 && s.ReadyBytes()+2*s.ReadyBytes()/c.Ready > p.MaxLengthBytes
}

// Answered reports whether a publish with this sequence of the producer in a slot would store no new message.
func (s *State) Answered(slot, seq uint64) bool {
	p, _ := s.producers.bySlot.get(slot)
	if p == nil {
		return false
	}
	_, known := p.find(seq)
	return known || seq < p.low
}
