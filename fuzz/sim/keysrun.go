package main

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/raftstore"
)

// keysOptions turns the options of a seed into those of a keys run. It is a plain, a work or a written run whose
// messages have idempotency keys.
//
// Queues remember as few as five keys, for as little as 300 ms.
func keysOptions(o *options) {
	switch o.seed % 5 {
	case 1:
		workOptions(o)
	case 2, 3:
		writtenOptions(o)
	}
	o.keys = true
	o.heldEvery, o.proveEvery, o.fat, o.pace = 0, 8, false, 100*millisecond
	o.snapshotBytes /= 4
}

// startKeys bounds the keys of each queue, and adds two clients without a producer id whose keys have the same texts.
func (c *cluster) startKeys() {
	for _, g := range c.groups {
		g.deduplication = control.Deduplication{Keys: pick(c.loop, []uint64{0, 5, 12}), Window: c.drawDuration(3, 3*second)}
		c.registry.change(g, func(s *control.QueueSpec) { s.Deduplication = g.deduplication })
		if len(c.sourcesOf(g)) == 0 {
			c.startProducer(g, "")
			c.startProducer(g, "")
		}
	}
}

// drawKey gives most new messages a key. A producer without an id sometimes takes that of a recent message, or also
// sends a recent message again.
func (p *producer) drawKey(m *message) {
	if p.chance(8) {
		return
	}
	m.key = fmt.Sprint("k", m.seq)
	if p.id != "" {
		return
	}
	if len(p.keyed) > 0 {
		switch old := pick(p.loop, p.keyed); {
		case p.chance(10):
			m.key = old.key
		case p.chance(2) && !slices.Contains(p.open, old):
			p.open = append(p.open, old)
		}
	}
	p.keyed = append(p.keyed[max(len(p.keyed)-7, 0):], m)
}

// identity returns the client of a stream. Each instance is a client of its own.
func (s *producerStream) identity() (identity [32]byte) {
	if s.n.o.bug != "sharedKeys" {
		copy(identity[:], fmt.Sprint(s.claim.Instance))
	}
	return identity
}

var _ engine.ProducerStream = (*producerStream)(nil)

// Repeat implements engine.ProducerStream.
func (s *producerStream) Repeat(m engine.Message) {
	if a, ok := s.pending[m.Seq]; ok {
		a.repeat = true
		s.pending[m.Seq] = a
	}
}

// lastWithKey returns the latest stored message with the key and client of m, or nil. It also returns how many messages
// with a key were stored after that one.
func (l *ledger) lastWithKey(m *message) (last *stored, later uint64) {
	for _, offset := range slices.Backward(sortedKeys(l.stored)) {
		switch s := l.stored[offset]; {
		case s.m.key == m.key && s.m.instance == m.instance:
			return s, later
		case s.m.key != "":
			later++
		}
	}
	return nil, 0
}

// checkKey judges the result e of a publish by the messages that are stored already, and by the queue's spec.
func (k *checker) checkKey(g raftstore.GroupID, c *appliedCommand, e queue.Effect) {
	l := k.ledger(g)
	m := l.messages[c.Digest]
	if m == nil || m.key == "" || c.Kind != queue.Publish { // Q6 judges a message with a producer id
		return
	}
	last, later := l.lastWithKey(m)
	spec := k.groups[slices.IndexFunc(k.groups, func(x *group) bool { return x.id == g })].deduplication.WithDefaults()
	switch {
	case e.Kind == queue.Duplicate || e.Reason == queue.KeyConflict:
		if last == nil || (last.m == m) != (e.Kind == queue.Duplicate) {
			k.fail("K2 %v has the result %+v, and its key %s was last stored as %+v", m, e, m.key, last)
		} else if k.stats.rule(map[bool]rule{true: keyRepeated, false: keyConflict}[last.m == m]); last.settledAt != 0 {
			k.stats.rule(keyOutlivesMessage)
		}
	case last == nil:
	case later >= spec.Keys:
		k.stats.rule(keyEvicted)
	case earlyUnassumed(span{from: last.proposed, length: microsOf(time.Duration(spec.Window))}, c.proposed) == 0:
		k.stats.rule(keyExpired)
	default:
		k.fail("K1 %v has the result %+v, and its key %s was stored %v and %d keys earlier; the spec is %+v", m, e, m.key,
			(c.proposed - last.proposed).duration(), later, spec)
	}
}

// checkRepeat checks what an answer says about a stored message with a key.
func (k *checker) checkRepeat(s *stored, c confirmation) {
	switch {
	case c.repeat && s.m.sent == 1:
		k.fail("K2 %v was sent once, and is answered as a repeat", s.m)
	case c.repeat && !s.firstEvidence.IsZero() && c.evidence != s.firstEvidence:
		k.stats.rule(repeatWithOtherEvidence)
	case c.repeat:
	case !s.firstEvidence.IsZero():
		k.fail("K2 %v is answered twice as a new message at offset %d", s.m, c.offset)
	default:
		s.firstEvidence = c.evidence
	}
}
