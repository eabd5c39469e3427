package main

import (
	"bytes"
	"slices"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/raftstore"
	"weida/segment"
)

// deliveredHeaders checks the headers of a delivery, and the digest that the client gets for a large payload.
func (k *checker) deliveredHeaders(r *replica, e queue.Effect, encoded []byte) {
	s := k.ledger(r.id).stored[e.Offset]
	if s == nil || len(s.m.headers)+len(encoded) == 0 { // Q3 reports the first
		return
	}
	if got, err := wire.ParseHeaders(encoded); err != nil || !slices.Equal(got, s.m.headers) {
		k.fail("W1 %v delivers %v with the headers %.60q: %v", r, s.m, got, err)
	}
	if k.stats.rule(headersDelivered); e.Large == nil {
		return
	}
	if k.stats.rule(headersOfLargeBody); engine.PayloadDigest(engine.MessageOf(e)) != segment.DigestOf(s.m.body) {
		k.fail("W1 %v delivers %v with another digest than that of its payload", r, s.m)
	}
}

// hasLeft reports whether a message has been removed from its queue.
func (k *checker) hasLeft(g raftstore.GroupID, offset uint64) bool {
	t := k.ledger(g).model.byOff[offset]
	return t != nil && t.left
}

// delivered checks a delivery. body includes the headers. nextNew is above the offsets of the stream's earlier first
// deliveries.
func (k *checker) delivered(r *replica, e queue.Effect, body []byte, nextNew *uint64) {
	k.note("%v delivers offset %d, attempt %d, to session %x", r, e.Offset, e.Attempt, e.Session)
	if k.o.rollbacks {
		k.rollbacks.delivered[segment.DigestOf(body)] = true
	}
	if k.stats.deliveries++; k.outdated(r) {
		return
	}
	l := k.ledger(r.id)
	m, s := l.messages[segment.DigestOf(body)], l.stored[e.Offset]
	if s != nil && s.m.origin != nil {
		m = s.m
	}
	switch {
	case m == nil || !bytes.Equal(m.storedBody(), body):
		k.fail("Q1 %v delivers a body at offset %d that no producer created: %.40q", r, e.Offset, body)
	case s == nil || s.m != m:
		k.fail("Q3 %v delivers %v at offset %d, which holds %+v", r, m, e.Offset, s)
	case e.Producer != m.producer || m.producer != "" && e.Seq != m.seq:
		k.fail("Q3 %v is delivered as sequence %d of %q", m, e.Seq, e.Producer)
	case s.settleSeen && e.Attempt > s.attempt:
		k.fail("Q7 %v was settled in attempt %d and is delivered in attempt %d", m, s.attempt, e.Attempt)
	case e.Attempt > 1 || m.delay > 0 || m.priority() > 0 || s.withdrawn:
	case l.model.byOff[e.Offset] != nil && l.model.byOff[e.Offset].group != "":
	case e.Offset < *nextNew && *nextNew <= s.returnedAt:
	case e.Offset < *nextNew:
		k.fail("Q5b %v first delivers offset %d after offset %d", r, e.Offset, *nextNew-1)
	default:
		*nextNew = e.Offset + 1
	}
}

// settled checks the confirmation of an accept or a reject.
func (k *checker) settled(r *replica, d delivery) {
	k.note("%v confirms the settle of offset %d, attempt %d", r, d.offset, d.attempt)
	if k.stats.settles++; k.outdated(r) {
		return
	}
	s := k.ledger(r.id).stored[d.offset]
	if s == nil || s.settledAt == 0 {
		k.fail("Q7 %v confirms the settle of offset %d, which is still in the queue", r, d.offset)
		return
	}
	// The durability may have changed since the settle was proposed.
	s.settleSeen = true
	s.settleFlushed = r.queue.Offer().Persistence == wire.Flushed && !k.ledger(r.id).isWritten(s.settledAt)
}
