package engine

import (
	"weida/broker/control"
	"weida/broker/queue"
)

// This file marks the messages that an auto-delete queue may hand over to its successors. Package mover does that.

// SetRouter says that the producer stores the copies of this cluster's exchanges.
func (p *Producer) SetRouter() { p.ofRouter = true }

// marksRouted reports whether the queue records that a node has written the exchange of the producer's messages.
func (p *Producer) marksRouted() bool {
	return (p.ofRouter || queue.IsRoutedMover(p.id)) && HandsOver(p.q.spec.Load())
}

// HandsOver reports whether a queue with a spec outlasts its last consumer, and then ends.
func HandsOver(spec *control.QueueSpec) bool { return spec.Lifetime.AutoDelete && !spec.IsExclusive() }

// MayHandOver reports whether the queue has lost its last consumer, and has messages that may be routed again.
func (q *Queue) MayHandOver() bool { return read(q, mayHandOver) }

func mayHandOver(s *queue.State) bool { return s.HasRouted() && s.Ownerless() }
