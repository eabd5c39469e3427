package checker

import (
	"iter"

	"weida/broker/wire"
)

// Outcome is what became of one message.
type Outcome struct {
	Message
	// Level is the evidence that its producer could rely on: the request if that was met, and otherwise what was reached.
	// It is zero if no answer has given evidence.
	Level  wire.Evidence
	Offset uint64 // of its first position, or 0

	Lost     bool // it is gone although nothing removed it
	Repeated bool // it is stored or was delivered more than once
	Damaged  bool // the queue has shown it with another body
	// LossAllowed and RepeatAllowed say that the guarantees permit this, with the level and the faults.
	LossAllowed, RepeatAllowed bool
}

// Outcomes yields the outcomes of a queue's messages, in no order. Losses are known only after an audit.
func (c *Checker) Outcomes(uid uint64) iter.Seq[Outcome] {
	return func(yield func(Outcome) bool) {
		q := c.queues[uid]
		if q == nil {
			return
		}
		for _, m := range q.placement.messages {
			dropped := m.accepted && !m.confirmed && !m.seen && m.missed != nil
			o := Outcome{
				Message: m.Message, Level: m.level, Offset: m.first().offset, Damaged: m.damaged,
				Lost: (m.lost || dropped) && !m.damaged, LossAllowed: m.allowed || dropped,
				Repeated: m.doubled || len(m.deliveries) > 1, RepeatAllowed: !m.doubled,
			}
			if !yield(o) {
				return
			}
		}
	}
}
