package queue

import (
	"math"
	"slices"
	"strings"

	"weida/internal/varint"
)

// With Policy.RejectPublish, a queue refuses a message that would make its ready messages exceed a bound, even if a
// consumer has credit for it. Messages that return may exceed the bounds, and so may restored and scheduled
// ones.
//
// With Policy.RejectPublishDLX, the messages of two kinds of producer are stored as dead instead. An AMQP listener is
// told that its message is refused. The queue remembers that with the sequence, so a resend gets the same answer and
// stores nothing. A mover is told that its message is stored. Any other producer may send a refused sequence again, and
// relies on nothing being stored.

// amqpPrefix starts the producer ids of the AMQP listeners; see copies.SenderID.
const amqpPrefix = "weida-exchange/amqp-"

func (p *Policy) rejects() bool { return p.RejectPublish || p.RejectPublishDLX }

// wouldExceed reports whether one more ready message with a payload of n bytes would exceed a bound.
func (s *State) wouldExceed(n uint64) bool {
	messages, bytes := s.policy.maxLength()
	return s.ready() >= messages || bytes != math.MaxUint64 && s.countReadyBytes()+n > bytes
}

// rejectAtLength decides on a new message in a queue that rejects. It returns TooLong if the producer is told so. It
// makes c the publish of a dead message if that is stored as one. p may be nil.
func (s *State) rejectAtLength(c *Command, p *producer, payload uint64) Reason {
	amqp := p != nil && strings.HasPrefix(p.id, amqpPrefix)
	switch {
	case amqp && c.Seq < p.next(): // the resend of a refused message must not be stored behind a later one
		return TooLong
	case c.Dead != 0 || c.Age != 0 || c.Scheduled || !s.wouldExceed(payload):
		return 0
	case !s.policy.RejectPublishDLX || !s.policy.DeadLetter || p == nil || !amqp && !IsMover(p.id):
		return TooLong
	}
	c.Dead, c.Delay, c.TTL = DeadMaxLength, 0, 0
	if amqp {
		return TooLong
	}
	s.overflowed++
	return 0
}

// noteRejected records that a sequence has stored a dead message and was answered as refused.
func (p *producer) noteRejected(seq uint64) {
	r := p.editRare()
	i, _ := slices.BinarySearch(r.rejected, seq)
	r.rejected = slices.Insert(r.rejected, i, seq)
}

func (p *producer) rejected() []uint64 {
	if p.rare == nil {
		return nil
	}
	return p.rare.rejected
}

func (p *producer) wasRejected(seq uint64) bool {
	_, found := slices.BinarySearch(p.rejected(), seq)
	return found
}

// writeRejected adds one value for each producer that has rejected sequences: its slot, and then those.
func (t *producerTable) writeRejected(add addValue) {
	t.bySlot.from(0, func(slot uint64, at **producer) bool {
		list := (*at).rejected()
		return len(list) == 0 || add(appendRising(varint.Append(nil, slot), list))
	})
}

func (r *Restorer) rejectedSeqs(d *decoder) string {
	slot, list := d.Uint(), d.rising()
	p := r.s.producers.edit(slot)
	if p == nil || len(list) == 0 || slot <= r.rejectedSlot {
		return "the producer is unknown or out of order, or its list is empty"
	}
	for _, seq := range list {
		if _, known := p.find(seq); !known {
			return "a sequence is not remembered"
		}
	}
	p.editRare().rejected, r.rejectedSlot = list, slot
	return ""
}
