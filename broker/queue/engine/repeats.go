package engine

import (
	"weida/broker/queue"
	"weida/broker/wire"
)

// Repeats reports whether the queue knows the sequence or the idempotency key of f. It then stores no new message.
func (p *Producer) Repeats(f *wire.Publish) bool {
	answered := p.hasID() && read(p.q, func(s *queue.State) bool { return s.Answered(p.slot, f.Seq) })
	return answered || (f.Key != "" && p.remembers(f.Key))
}
