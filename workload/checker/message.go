package checker

import (
	"fmt"

	"weida/broker/wire"
	"weida/internal/lists"
)

// message is everything known about one message of one queue.
type message struct {
	Message
	queue   Queue
	stream  string
	gapless bool
	keyed   bool
	limited bool // a limit may have refused a send whose answer was lost

	routed   bool // it is a copy that an exchange has made
	priority uint8
	delayed  bool

	sends, open, refused int  // all sends, those without an answer, and those refused
	began                Time // of the first send
	published            mark

	proofs
	level     wire.Evidence // see Outcome
	accepted  bool          // an answer said accepted, without an offset
	confirmed bool          // an answer said committed
	answered  Time          // of the first such answer
	answer    mark
	claims    []claim // the first such answer, and each later one that reported more replicas

	places  []place // at most one if it is deduplicated
	seen    bool    // a delivery, an audit or a dump showed it
	sighted mark
	audited Time // of the last audit that listed it

	deliveries []*delivery
	attempts   uint64    // deliveries that the queue counted at that audit
	gone       *delivery // the delivery whose confirmed settle removed it
	missed     *mark     // the audit that found it gone
	lost       bool      // it is gone although nothing removed it
	undone     bool      // a fault took it from a confirmed position; it may be settled or stored again
	allowed    bool      // the faults permit that loss
	doubled    bool      // it is stored twice or has returned after its settle, and no fault permits that
	damaged    bool      // the queue has shown it with another body
}

// place is a position of a message.
type place struct {
	offset, term uint64
	at           Time // when it was first reported
	mark
}

func (p place) String() string { return fmt.Sprintf("offset %d of term %d", p.offset, p.term) }

// proofs are the best evidence that a message has for each level of persistence.
type proofs struct{ flushed, written proof }

// claim is the evidence of one answer, and the time of that answer.
type claim struct {
	proofs
	answered Time
}

// proof is a number of replicas and the start of the call that reported it.
type proof struct {
	n     int
	since Time
}

// raise replaces x if y is stronger.
func (x *proof) raise(y proof) {
	if y.n > x.n || y.n == x.n && y.since > x.since {
		*x = y
	}
}

// label names a message in a violation.
func (m *Message) label() string {
	if m.Producer == "" {
		return "with digest " + m.Digest.String()[:8]
	}
	return fmt.Sprintf("%s/%d", m.Producer, m.Seq)
}

func (m *message) String() string {
	who := m.label()
	if m.Producer == "" && m.stream != "" {
		who += " of stream " + m.stream
	}
	return fmt.Sprintf("message %s of queue %s (uid %d)", who, m.queue.Name, m.queue.UID)
}

// shown returns the events to show with a violation: the first send, the confirmation, and more.
func (m *message) shown(more ...mark) []mark { return append([]mark{m.published, m.answer}, more...) }

// deduplicated reports whether the queue must recognize a repeat of it.
func (m *message) deduplicated() bool { return m.Producer != "" || m.keyed }

func (m *message) alwaysRefused() bool { return m.sends > 0 && m.sends == m.refused }

// copied reports whether it is stored more than once, so that its deliveries cannot be attributed to one copy.
func (m *message) copied() bool { return len(m.places) > 1 }

// unseenCopies is how many copies of it may be stored at positions that were never reported.
func (m *message) unseenCopies() int {
	most := m.sends - m.refused
	if m.deduplicated() {
		most = min(most, 1)
	}
	return max(0, most-len(m.places))
}

// first returns its first position, or the zero place.
func (m *message) first() (p place) {
	if len(m.places) > 0 {
		p = m.places[0]
	}
	return p
}

// placeAt returns its position with this offset, or nil.
func (m *message) placeAt(offset uint64) *place {
	return lists.Find(m.places, func(p *place) bool { return p.offset == offset })
}
