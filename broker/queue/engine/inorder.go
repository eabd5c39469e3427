package engine

import (
	"sync/atomic"

	"weida/broker/wire"
)

// After the refusal of a message with wire.Publish.InOrder, its stream stores no later such message. The queue itself
// remembers a refusal only until the end of the proposal. A stream therefore has one such proposal in flight at a time,
// and its Producer refuses the rest.

// refusalStop is what a Producer knows of the refusals of its messages in order.
type refusalStop struct {
	inFlight atomic.Bool // a proposal is neither applied nor dropped
	// unproposed is the refusal of a message that was never proposed. Earlier ones may still wait for their proposal.
	unproposed *wire.Error
	// proposed is the refusal of a message that was proposed, or whose predecessors all were.
	proposed atomic.Pointer[wire.Error]
}

// stops reports whether a refusal stops the later messages. Those that want too much are refused by themselves, and may
// all be sent again with a lower want.
func stops(m *Message, why *wire.Error) bool { return m.inOrder && why.Code != wire.NotOffered }

func afterRefusal(first *wire.Error) *wire.Error {
	return &wire.Error{Code: first.Code, Detail: "An earlier message was refused, and this one would overtake it"}
}

// NoteRefusal must be called for each message that the caller refuses itself, also with the error of Admit.
func (p *Producer) NoteRefusal(m Message, why *wire.Error) {
	p.countRefusal(&m, why, false)
	if stops(&m, why) && p.stop.unproposed == nil {
		p.stop.unproposed = afterRefusal(why)
	}
}

// noteProposed records the refusal of a message whose predecessors have all been proposed.
func (s *refusalStop) noteProposed(m *Message, why *wire.Error) {
	if stops(m, why) {
		s.proposed.CompareAndSwap(nil, afterRefusal(why))
	}
}

// refusal returns the error for a new message in order, or nil.
func (s *refusalStop) refusal() *wire.Error {
	if s.unproposed != nil {
		return s.unproposed
	}
	return s.proposed.Load()
}
