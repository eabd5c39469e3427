package queue

import "weida/internal/varint"

// keyRecordsPerValue is how many keys each value of the snapshot's field has, except for the last one.
const keyRecordsPerValue = 128

// write adds the keys, oldest first. Each is its hash, its digest, and the differences of its offset, term and time
// from those of the previous key.
func (t *keyTable) write(add addValue) {
	var value []byte
	var last keyRecord
	n := uint64(0)
	t.each(func(c *keyChunk, at uint64) bool {
		k := c.record(at % chunkKeys)
		value = append(append(value, k.hash[:]...), k.digest[:]...)
		value = varint.Append(value, k.offset-last.offset, k.term-last.term, k.time-last.time)
		last = k
		if n++; n%keyRecordsPerValue != 0 && n != t.count {
			return true
		}
		more := add(value)
		value = value[:0]
		return more
	})
}

func (r *Restorer) keys(d *decoder) string {
	t, k := &r.s.keys, &r.lastKey
	limit, window := r.s.policy.keyLimits()
	if t.count%keyRecordsPerValue != 0 {
		return "a value that is not full precedes another"
	}
	for range keyRecordsPerValue {
		copy(k.hash[:], d.Take(uint64(len(k.hash))))
		copy(k.digest[:], d.Take(digestBytes))
		offset, term, time := d.Uint(), d.Uint(), d.Uint()
		switch clock := &r.s.clock; {
		case d.Err != nil:
			return ""
		case k.hash == [16]byte{} || t.count == limit:
			return "a key is zero, or there are too many"
		case offset == 0 && t.count > 0 || offset >= r.s.backlog.next-k.offset:
			return "an offset does not rise, or is beyond the end"
		case time > clock.now-k.time || clock.since(k.time+time) >= window:
			return "a time is outside the window"
		}
		k.offset, k.term, k.time = k.offset+offset, k.term+term, k.time+time
		if t.push(k); len(d.Rest) == 0 {
			break
		}
	}
	return ""
}

// reindex builds the index of a table that push has filled.
func (t *keyTable) reindex() {
	if t.count == 0 {
		return
	}
	t.buckets = make([]uint64, (t.count+keysPerBucket-1)/keysPerBucket)
	t.each(func(c *keyChunk, at uint64) bool {
		t.link(at, &c.entries[at%chunkKeys])
		return true
	})
}

func (r *Restorer) repeats(d *decoder) string {
	n := d.Uint()
	if n == 0 || r.s.keys.repeats != 0 {
		return "the number is 0 or repeated"
	}
	r.s.keys.repeats = n
	return ""
}

// writeRepeated adds the slot and the field repeated of each producer in which that is not 0.
func (t *producerTable) writeRepeated(add addValue) {
	t.bySlot.from(0, func(slot uint64, at **producer) bool {
		return (*at).repeated == 0 || add(varint.Append(nil, slot, uint64((*at).repeated)))
	})
}

func (r *Restorer) repeatedSeq(d *decoder) string {
	slot, n := d.Uint(), d.Uint()
	p := r.s.producers.edit(slot)
	switch {
	case slot <= r.repeatedSlot || p == nil || p.retired:
		return "the producer is out of order or not registered"
	case n == 0 || n > SequencesMax || p.low+n-1 > seqMax:
		return "the sequence is out of range"
	}
	p.repeated, r.repeatedSlot = uint16(n), slot
	return ""
}
