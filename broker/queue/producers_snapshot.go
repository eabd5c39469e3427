package queue

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"weida/internal/varint"
)

func (w *pieces) producers(t *producerTable) {
	w.b = binary.AppendUvarint(w.b, uint64(t.bySlot.len))
	t.bySlot.from(0, func(slot uint64, at **producer) bool {
		p := *at
		w.b = binary.AppendUvarint(w.b, slot)
		w.b = appendText(varint.AppendBool(w.b, p.retired), p.id)
		if p.retired {
			return w.more()
		}
		w.b = append(w.b, p.identity[:]...)
		w.b = varint.Append(w.b, p.low, uint64(len(p.known)))
		for _, o := range p.known {
			w.numbers(o.seq, o.count, o.offset, o.term)
		}
		return w.more()
	})
}

func (r *Restorer) producer(d *decoder) string {
	slot, p := d.Uint(), &producer{gen: r.s.producers.bySlot.gen}
	p.retired, p.id = d.Bool(), d.text()
	n := uint64(0)
	if !p.retired {
		p.identity, p.low, n = d.identity(), d.Uint(), d.Uint()
	}
	if d.Err != nil {
		return ""
	}
	_, taken := r.s.producers.slots[p.id]
	lowMax := uint64(seqMax)
	if r.s.extended {
		lowMax++ // after the tombstone of a producer that used the last sequence
	}
	switch {
	case slot <= r.slot || slot > r.s.producers.slotsUsed:
		return "a producer's slot that is out of order or was never given"
	case p.id == "" || taken: // of two registrations of one id, the earlier one is retired
		return "a producer without an id of its own"
	case !p.retired && (p.low == 0 || p.low > lowMax || n > SequencesMax || len(r.s.producers.slots) == ProducersMax):
		return "a producer beyond its bounds"
	}
	r.s.producers.put(slot, p)
	r.slot = slot
	r.expect(n, "", (*Restorer).outcomes)
	return ""
}

func (r *Restorer) outcomes(d *decoder) string {
	o := outcomes{seq: d.Uint(), count: d.Uint(), offset: d.Uint(), term: d.Uint()}
	if d.Err != nil {
		return ""
	}
	p := r.s.producers.edit(r.slot)
	switch {
	case o.count == 0 || o.count > SequencesMax || o.seq < p.low || o.seq-p.low > SequencesMax-o.count:
		return "an outcome of a sequence that is not remembered"
	case o.offset >= r.s.backlog.next || o.count > r.s.backlog.next-o.offset:
		return "an outcome beyond the end"
	}
	if n := len(p.known); n > 0 {
		last := &p.known[n-1]
		end := last.seq + last.count
		if o.seq < end || o.seq == end && o.offset == last.offset+last.count && o.term == last.term {
			return "outcomes that overlap or are not joined"
		}
	}
	p.known = append(p.known, o)
	return ""
}

// checkProducers verifies the outcomes of all producers against each other and against the messages.
func (r *Restorer) checkProducers() error {
	s := &r.s
	type fact struct {
		outcomes
		slot uint64
	}
	var all []fact
	var err error
	s.producers.bySlot.from(0, func(slot uint64, at **producer) bool {
		if p := *at; p.retired && p.present == 0 {
			err = errors.New("a retired producer without messages")
			return false
		}
		for _, o := range (*at).known {
			all = append(all, fact{o, slot})
		}
		return true
	})
	if err != nil {
		return err
	}
	slices.SortFunc(all, func(a, b fact) int { return cmp.Compare(a.offset, b.offset) })
	for i, f := range all {
		if i > 0 && (all[i-1].offset+all[i-1].count > f.offset || all[i-1].term > f.term) {
			return errors.New("two sequences share an offset, or the terms of outcomes decrease")
		}
		for k := range f.count {
			m, ok := s.backlog.present.get(f.offset + k)
			if !ok {
				continue
			}
			if m.slot != f.slot || m.seq != f.seq+k || m.ref.Term != f.term {
				return errors.New("an outcome does not match the message at its offset")
			}
			r.due[f.slot]--
		}
	}
	for _, n := range r.due {
		if n != 0 {
			return errors.New("a message whose sequence is not remembered")
		}
	}
	return nil
}

// claims writes the list that version 3 adds.
func (w *pieces) claims(t *producerTable) {
	w.b = binary.AppendUvarint(w.b, uint64(t.claimed))
	t.bySlot.from(0, func(slot uint64, at **producer) bool {
		p := *at
		if p.epoch == 0 {
			return true
		}
		w.b = varint.Append(w.b, slot, p.epoch, p.instance, uint64(len(p.digests)))
		for _, d := range p.digests {
			w.b = binary.BigEndian.AppendUint64(w.b, d)
			w.more()
		}
		return w.more()
	})
}

func (r *Restorer) claimsCount(d *decoder) string {
	n := d.Uint()
	switch {
	case d.Err != nil:
	case n == 0 && !r.s.extended || n > uint64(len(r.s.producers.slots)):
		return "version 3 with no claims, or with more claims than producers"
	default:
		r.slot = 0
		r.expect(n, "", (*Restorer).claim)
	}
	return ""
}

func (r *Restorer) claim(d *decoder) string {
	slot, epoch, instance, n := d.Uint(), d.Uint(), d.Uint(), d.Uint()
	if d.Err != nil {
		return ""
	}
	p := r.s.producers.edit(slot)
	switch {
	case slot <= r.slot || p == nil || p.retired:
		return "a claim that is out of order or has no registered producer"
	case epoch == 0 || epoch > offsetMax || n > SequencesMax:
		return "a claim beyond its bounds"
	}
	p.epoch, p.instance = epoch, instance
	r.s.producers.claimed++
	r.slot = slot
	r.expect(n, "", (*Restorer).digest)
	return ""
}

func (r *Restorer) digest(d *decoder) string {
	b := d.Take(digestBytes)
	if d.Err != nil {
		return ""
	}
	p, digest := r.s.producers.edit(r.slot), binary.BigEndian.Uint64(b)
	_, known := p.find(p.low + uint64(len(p.digests)))
	switch {
	case digest != 0 && !known:
		return "a digest of a sequence that is not remembered"
	case digest == 0 && r.step.done+1 == r.step.n:
		return "a list of digests that ends with an empty one"
	}
	p.digests = append(p.digests, digest)
	return ""
}

func (w *pieces) activity(t *producerTable) {
	var n, last uint64
	t.bySlot.from(0, func(_ uint64, at **producer) bool {
		if (*at).active != 0 {
			n++
		}
		return true
	})
	w.numbers(n)
	t.bySlot.from(0, func(slot uint64, at **producer) bool {
		if (*at).active != 0 {
			w.numbers(slot-last, (*at).active)
			last = slot
		}
		return !w.done
	})
}

func (r *Restorer) activity(slot, time uint64) string {
	p := r.s.producers.edit(slot)
	switch {
	case p == nil || p.retired:
		return "the producer is not registered"
	case time == 0 || time > r.s.clock.now:
		return "the time is out of range"
	}
	p.active = time
	return ""
}

func (r *Restorer) oldTombstone(hash, next uint64) string {
	return restoreTombstone(&r.s.producers.tombstones.old, hash, next)
}

func (r *Restorer) youngTombstone(hash, next uint64) string {
	return restoreTombstone(&r.s.producers.tombstones.young, hash, next)
}

func restoreTombstone(t *tree[uint64], hash, next uint64) string {
	if next < 2 || next > seqMax+1 {
		return "the sequence is out of range"
	}
	treePut(t, hash, next)
	return ""
}
