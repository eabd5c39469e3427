package client

import (
	"sync/atomic"

	"weida/broker/wire"
)

// confirmations is what a producer knows of its committed sequences. Only Producer.run changes it.
type confirmations struct {
	highest   uint64
	flushed   uint64        // the highest sequence whose evidence was flushed
	forgotten atomic.Uint64 // see Producer.Forgotten
}

func (c *confirmations) note(seq uint64, e wire.Evidence) {
	c.highest = max(c.highest, seq)
	if e.Persistence == wire.Flushed {
		c.flushed = max(c.flushed, seq)
	}
}

// acceptLoss reports whether the producer goes on although the queue lacks confirmed sequences from next on. It does if
// a power cut explains that: the queue's durability is or was written, and none of them was confirmed as flushed. The
// queue has checked that this producer still holds its id. An older cluster may not have, and reports no loss.
func (p *Producer) acceptLoss(next uint64, offer wire.Evidence) bool {
	c, written := &p.confirmed, offer.Persistence == wire.Written || p.offer.Persistence == wire.Written
	if p.o.StopAtLoss || !written || next <= c.flushed ||
		p.c.requireVersion(p.ctx, p.queue, wire.WrittenVersion, p.o.Patience) != nil {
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
