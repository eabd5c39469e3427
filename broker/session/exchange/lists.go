package exchange

import "slices"

const (
	// copyOverhead is about what each further queue of a message takes in memory.
	copyOverhead = 128
	// unsharedMax is the longest list of queues that is too short to be worth sharing.
	unsharedMax = 16
)

// Lists lets messages that are kept for long share their equal lists of queues. The zero value is ready.
type Lists struct {
	byHash map[uint64][]*destination
}

// Share makes a routed message use an equal list of an earlier one. If there is none, it returns the bytes of the
// message's own list.
func (l *Lists) Share(m *Message) int64 {
	if len(m.queues) <= unsharedMax {
		return 0
	}
	var hash uint64
	for _, q := range m.queues {
		hash = hash*1_000_003 + q.uid
	}
	if known := l.byHash[hash]; slices.EqualFunc(known, m.queues, func(a, b *destination) bool { return *a == *b }) {
		m.queues = known
		return 0
	}
	if l.byHash == nil {
		l.byHash = make(map[uint64][]*destination)
	}
	l.byHash[hash] = m.queues
	return m.CopyBytes()
}

// CopyBytes returns the memory that a routed message takes for its queues beyond the first, until it has its results.
func (m *Message) CopyBytes() int64 { return int64(len(m.queues)-1) * copyOverhead }

// Copies returns the number of the message's queues.
func (m *Message) Copies() int { return len(m.queues) }
