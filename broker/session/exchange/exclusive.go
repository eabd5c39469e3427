package exchange

import (
	"errors"

	"weida/broker/client"
	"weida/broker/wire"
)

// An exclusive queue ends with its node's process, together with any copy that it has stored. It then counts as
// unbound. A producer learns of that end before the links and the registry do.

// finish records the result that a producer has given a copy. producerErr is that producer's Err. It does not block.
func (t *target) finish(c messageCopy, r client.Result, producerErr func() error) {
	if r.Outcome != client.OK {
		if why, ok := errors.AsType[*wire.Error](producerErr()); ok && t.unbinds(why.Code) {
			c.conclude(&client.Result{Outcome: client.Refused, Err: why}, r.Outcome == client.Refused)
			return
		}
	}
	c.finish(&r)
}

// unbinds reports whether the queue counts as unbound for the copies of a producer that has ended with a code. This
// node's registry may still have the queue.
func (t *target) unbinds(code wire.Code) bool {
	if t.queue.isExclusive() {
		return code == wire.QueueDeleted || code == wire.QueueClosing // it is closing after a restart of its node
	}
	return code == wire.QueueDeleted && t.key.numbered
}

func (q *destination) isExclusive() bool { return q.exclusiveTo != "" }

// keyOf returns the target of a copy. One that may be kept for another node needs a producer id, so that it can be sent
// again.
func (r *Router) keyOf(c messageCopy) targetKey {
	if q := c.queue(); c.producer == "" && q.isExclusive() && q.exclusiveTo != r.o.Fingerprint {
		return targetKey{q.uid, r.producer, true}
	}
	return targetKey{c.queue().uid, c.producer, c.numbered}
}

// Skip says that the exclusive queue with a uid misses a copy that the caller had for it. It does not block. It reports
// whether the queue's connection is now certain to be closed.
func (r *Router) Skip(uid uint64) (noted bool) { return r.keeper.skip(uid) }

// keptDetail is the Detail of a copy that is kept, and not stored.
const keptDetail = "The node of the exclusive queue does not answer. This node keeps the copy in memory"

func isKept(c wire.Copy) bool { return c.Detail == keptDetail }

// confirmKept gives a kept copy its result. That is evidence only for a publisher that has asked for no more than
// memory, or that sees no evidence.
func (c messageCopy) confirmKept() {
	result := wire.Copy{Queue: c.queue().name, Answer: wire.TypeIndeterminate, Code: wire.NoQuorum, Detail: keptDetail}
	if c.numbered || wire.Accepted().Covers(c.message.Want) {
		result.Answer = wire.TypeEvidence
		result.Evidence = wire.Accepted()
	}
	c.record(result)
}

// confirmMissed makes a queue count as unbound whose connection is certain to be closed.
func (c messageCopy) confirmMissed() {
	c.record(wire.Copy{Queue: c.queue().name, Answer: wire.TypeRefused, Code: wire.QueueDeleted})
}
