package client

import (
	"sync/atomic"

	"weida/broker/wire"
)

// confirmations is what a producer knows of its committed sequences. Only Producer.run changes it.
type confirmations struct {
	highest   uint64
	flushed   uint64        // the highest sequence whose evidence was flushed
	written   bool          // some evidence was replicated and not flushed, which only a written queue gives
	forgotten atomic.Uint64 // see Producer.Forgotten
}

func (c *confirmations) note(seq uint64, e wire.Evidence) {
	c.highest = max(c.highest, seq)
	if e.Persistence == wire.Flushed {
		c.flushed = max(c.flushed, seq)
	} else if e.Replicas > 1 {
		c.written = true
	}
}

// lostToPowerCut reports whether a power cut explains that the queue lacks the sequences from next on. The queue's
// durability must have been written at some time, and none of them may have been confirmed as flushed. The offers show
// the durability only at the times when a stream was opened.
func (c *confirmations) lostToPowerCut(next uint64, before, now wire.Evidence) bool {
	return next > c.flushed && (c.written || before.Persistence == wire.Written || now.Persistence == wire.Written)
}

// acceptLoss reports whether the producer goes on although the queue lacks confirmed sequences from next on. The queue
// has checked that this producer still holds its id.
func (p *Producer) acceptLoss(next uint64, offer wire.Evidence) bool {
	c := &p.confirmed
	if p.o.StopAtLoss || !c.lostToPowerCut(next, p.offer, offer) {
		return false
	}
	next = max(next, 1)
	c.highest = next - 1
	if before := c.forgotten.Load(); before == 0 || next < before {
		c.forgotten.Store(next)
	}
	return true
}

// Forgotten returns the lowest sequence that the queue confirmed and then lacked when the producer reconnected, or 0.
// That happens to a queue of durability written when most of its replicas lose power. The producer goes on, and does
// not send those messages again. A producer without an ID cannot tell, and returns 0.
func (p *Producer) Forgotten() uint64 { return p.confirmed.forgotten.Load() }
