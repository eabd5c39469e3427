package queue

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// producerTable holds the producers, and the tombstones of those that have ended.
type producerTable struct {
	bySlot     tree[*producer] // a retired producer stays while messages of its own are present
	slotsUsed  uint64          // highest slot given out
	tombstones tombstones

	// Derived: they are not part of a snapshot, and no output follows their order.
	slots   map[string]uint64 // of registered producers, by id
	claimed int               // registered producers with an epoch
}

// freeze returns a copy for a View. It cannot find a producer by id.
func (t *producerTable) freeze() producerTable {
	frozen := tombstones{t.tombstones.young.freeze(), t.tombstones.old.freeze()}
	return producerTable{bySlot: t.bySlot.freeze(), slotsUsed: t.slotsUsed, tombstones: frozen, claimed: t.claimed}
}

// find returns the registered producer with an id, for reading, or nil.
func (t *producerTable) find(id string) (slot uint64, p *producer) {
	if slot = t.slots[id]; slot != 0 {
		p, _ = t.bySlot.get(slot)
	}
	return slot, p
}

func (t *producerTable) put(slot uint64, p *producer) {
	treePut(&t.bySlot, slot, p)
	if p.retired {
		return
	}
	if t.slots == nil {
		t.slots = make(map[string]uint64)
	}
	t.slots[p.id] = slot
}

// edit returns the producer in a slot for modification, or nil.
func (t *producerTable) edit(slot uint64) *producer {
	at := treeEdit(&t.bySlot, slot)
	if at == nil {
		return nil
	}
	if p := *at; p.gen != t.bySlot.gen {
		q := *p
		q.gen, q.known = t.bySlot.gen, slices.Clone(p.known)
		q.digests, q.rare = slices.Clone(p.digests), p.rare.clone()
		*at = &q
	}
	return *at
}

// named returns the id of a message's producer.
func (t *producerTable) named(slot uint64) string {
	if slot == 0 {
		return ""
	}
	p, ok := t.bySlot.get(slot)
	if !ok {
		panic("bug: queue: a message of an unknown producer")
	}
	return p.id
}

// admit checks the sequence of a publish, and returns its producer. If the sequence is not new and valid, it gives the
// result e a Reason or makes it a Duplicate.
//
// A sequence is remembered while it is at or above the producer's low, however late its repeat comes. A refused
// sequence is not remembered, unless its message has become a dead letter; see maxlength_reject.go.
func (t *producerTable) admit(c *Command, now uint64, extended bool, e *Effect) *producer {
	p := t.edit(c.Slot)
	if p == nil || p.retired {
		e.Reason = UnknownProducer
		return nil
	}
	if c.Epoch != p.epoch { // checked first: a fenced holder must not make the queue forget sequences
		e.Reason = Fenced
		return nil
	}
	p.active = now
	p.forget(c.Low)
	e.Low = p.low
	i, known := p.find(c.Seq)
	switch {
	case c.Seq < p.low:
		if e.Reason = SeqRetired; max(c.Seq, 1) < t.tombstones.next(p.id) {
			e.Next = p.next()
		}
	case known && p.conflicts(c.Seq, c.Digest) && p.conflicts(c.Seq, c.lastingDigest()):
		e.Reason = SeqConflict
	case known && p.wasRejected(c.Seq):
		e.Reason = TooLong
	case known:
		o := p.known[i]
		e.Kind, e.Offset, e.Term = Duplicate, o.offset+(c.Seq-o.seq), o.term
	case c.Seq-p.low >= SequencesMax || c.Seq > seqMax:
		e.Reason = SeqTooFar
	case extended && c.Seq > p.next() && IsMover(p.id): // a move leaves no gap
		e.Reason = SeqTooFar
	}
	return p
}

// KnowsSequence reports whether the producer with an id has used a sequence here. It has used none from next on.
func (s *State) KnowsSequence(id string, seq uint64) (known bool, next uint64) {
	_, p := s.producers.find(id)
	if p == nil {
		next = s.producers.tombstones.next(id)
		return seq < next, next
	}
	_, known = p.find(seq)
	return known || seq < p.low, p.next()
}

func (t *producerTable) register(c *Command, now uint64) Effect {
	slot, p := t.find(c.Producer)
	if p != nil && p.identity != c.Identity {
		if !t.vacant(p) {
			return Effect{Kind: Owned, Session: c.Session}
		}
		t.retireSlot(slot)
		p = nil
	}
	switch {
	case p == nil && (len(t.slots) >= ProducersMax || t.bySlot.len >= 2*ProducersMax):
		return Effect{Kind: ProducersFull, Session: c.Session}
	case p == nil:
		t.slotsUsed++
		slot = t.slotsUsed
		p = &producer{gen: t.bySlot.gen, id: c.Producer, identity: c.Identity, active: now}
		p.low = t.tombstones.next(p.id)
		t.put(slot, p)
	case p.active != now:
		t.edit(slot).active = now
	}
	return Effect{Kind: Registered, Session: c.Session, Slot: slot, Next: p.next(), Low: p.low, Epoch: p.epoch}
}

func (t *producerTable) checkClaim(c *Command) Reason {
	switch _, p := t.find(c.Producer); {
	case c.Resume == 0:
	case p == nil || p.identity != c.Identity: // the id was retired, and another identity may have registered it
		return UnknownProducer
	case p.epoch != 0 && p.instance != c.Instance:
		return Fenced
	case p.epoch == 0 && p.next() > c.Resume: // no holder is recorded, but another instance has published
		return Fenced
	}
	return 0
}

// claim registers a producer and makes the command's instance its holder.
func (t *producerTable) claim(c *Command, now uint64) Effect {
	if reason := t.checkClaim(c); reason != 0 {
		return Effect{Kind: Refused, Reason: reason, Session: c.Session}
	}
	e := t.register(c, now)
	if e.Kind != Registered {
		return e
	}
	p := t.edit(e.Slot)
	if p.epoch == 0 {
		t.claimed++
	}
	if c.Instance == 0 || c.Instance != p.instance {
		p.epoch++
	}
	p.instance = c.Instance
	e.Epoch = p.epoch
	return e
}

func (t *producerTable) retire(c *Command) Effect {
	slot, p := t.find(c.Producer)
	if p != nil && p.identity != c.Identity {
		return Effect{Kind: Owned, Session: c.Session}
	}
	if p != nil {
		if c.Tombstone {
			t.tombstones.add(p.id, p.next())
		}
		t.retireSlot(slot)
	}
	return Effect{Kind: RetiredProducer, Session: c.Session, Slot: slot}
}

// end retires producers for an admin, whoever owns them. Each leaves a tombstone.
func (t *producerTable) end(c *Command, clock *clock, out []Effect) []Effect {
	var slots []uint64
	if c.Producer == "" {
		t.bySlot.from(0, func(slot uint64, at **producer) bool {
			if p := *at; !p.retired && !IsMover(p.id) {
				slots = append(slots, slot)
			}
			return true
		})
	} else if slot, ok := t.slots[c.Producer]; ok {
		slots = append(slots, slot)
	}
	at := len(out)
	out = append(out, Effect{Kind: AdminEnded, Session: c.Session})
	for _, slot := range slots {
		if p, _ := t.bySlot.get(slot); clock.since(p.active) >= c.Idle {
			out = append(out, Effect{Kind: ProducerEnded, Producer: p.id, Slot: slot, Next: p.next()})
			out[at].Count++
			t.tombstones.add(p.id, p.next())
			t.retireSlot(slot)
		}
	}
	return out
}

// retireSlot frees the id of a registered producer.
func (t *producerTable) retireSlot(slot uint64) {
	p := t.edit(slot)
	delete(t.slots, p.id)
	if p.epoch != 0 {
		t.claimed--
	}
	*p = producer{gen: p.gen, id: p.id, retired: true, present: p.present}
	t.leave(slot, 0)
}

// leave subtracts n from a producer's present messages, and forgets a retired producer that has none left.
func (t *producerTable) leave(slot, n uint64) {
	if slot == 0 {
		return
	}
	p := t.edit(slot)
	p.present -= n
	if p.retired && p.present == 0 {
		treeDelete(&t.bySlot, slot)
	}
}

func (t *producerTable) vacant(p *producer) bool {
	return p.next() == p.low && p.low > 1 && p.low == t.tombstones.next(p.id)
}

// TombstonesMax limits the ended producer ids that a queue remembers. It remembers at least the last half as many.
const TombstonesMax = 1_000_000

// tombstones maps the hashes of producer ids that were deleted or retired to their next sequence at that time. A
// tombstone stays when its id is registered again. When the young generation is full, it replaces the old one.
type tombstones struct{ young, old tree[uint64] }

func hashID(id string) uint64 {
	sum := sha256.Sum256([]byte(id))
	return binary.BigEndian.Uint64(sum[:])
}

// next returns the lowest sequence that an id may use.
func (t *tombstones) next(id string) uint64 {
	if t.young.len+t.old.len == 0 {
		return 1
	}
	hash := hashID(id)
	young, _ := t.young.get(hash)
	old, _ := t.old.get(hash)
	return max(young, old, 1)
}

// add remembers an id. One that never used a sequence needs no tombstone.
func (t *tombstones) add(id string, next uint64) {
	if next <= 1 {
		return
	}
	if t.young.len >= TombstonesMax/2 {
		t.old, t.young = t.young, tree[uint64]{}
	}
	treePut(&t.young, hashID(id), next)
}
