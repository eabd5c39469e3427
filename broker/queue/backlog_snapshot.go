package queue

import (
	"encoding/binary"
	"math"
)

// The flags of a stretch say which fields follow. An omitted field continues the previous stretch.
const (
	hasStretch = 1 << iota // always set: zero ends the list
	hasGap                 // the offset, minus the end of the previous stretch
	hasCount               // the count, minus one
	hasRest                // a byte with the flags below
	hasRef                 // the ref's sequence, a difference
	hasLength
	hasSlot
	hasSeq // the producer's sequence, a difference

	restTerm    = 1 << 0 // the term, minus the previous one; the ref's sequence is then a difference from zero
	restLarge   = 1 << 1 // the digest of a large body; with headers, also the optional digest of its payload
	restHeaders = 1 << 2 // the length of the headers; it follows the term, and only version 4 has it
	// restCodec is the codec; it follows the headers, and only version 6 has it. A compressed large body always has the
	// optional digest of its payload, and then its stored length.
	restCodec = 1 << 3
)

func (w *pieces) messages(b *backlog) {
	var last stretch
	b.present.stretches(0, func(offset, n uint64, m message) bool {
		next := stretch{offset, n, m}
		w.b = next.append(w.b, &last)
		last = next
		return w.more()
	})
	w.b = append(w.b, 0)
}

// stretch is n uniform messages in a snapshot, starting with m.
type stretch struct {
	offset, n uint64
	m         message
}

// ahead returns the message that would continue the stretch.
func (s *stretch) ahead() message { return s.m.shift(s.n) }

// append encodes the stretch relative to the previous one, which is the zero value at first.
func (s *stretch) append(dst []byte, before *stretch) []byte {
	at, m, ahead := len(dst), &s.m, before.ahead()
	dst = append(dst, hasStretch)
	set := func(flag byte) { dst[at] |= flag }
	if gap := s.offset - (before.offset + before.n); gap > 0 {
		set(hasGap)
		dst = binary.AppendUvarint(dst, gap)
	}
	if s.n > 1 {
		set(hasCount)
		dst = binary.AppendUvarint(dst, s.n-1)
	}
	if rest := s.rest(before); rest != 0 {
		set(hasRest)
		dst = append(dst, rest)
		if rest&restTerm != 0 {
			dst = binary.AppendUvarint(dst, m.ref.Term-before.m.ref.Term)
			ahead.ref.Seq = 0
		}
		if rest&restHeaders != 0 {
			dst = binary.AppendUvarint(dst, uint64(m.headers))
		}
		if rest&restCodec != 0 {
			dst = append(dst, byte(m.codec))
		}
		if rest&restLarge != 0 {
			dst = m.appendLarge(dst)
		}
	}
	if d := m.ref.Seq - ahead.ref.Seq; d != 0 {
		set(hasRef)
		dst = appendDifference(dst, d)
	}
	if m.length != ahead.length {
		set(hasLength)
		dst = binary.AppendUvarint(dst, m.length)
	}
	if m.slot != ahead.slot {
		set(hasSlot)
		dst = binary.AppendUvarint(dst, m.slot)
	}
	if d := m.seq - ahead.seq; d != 0 {
		set(hasSeq)
		dst = appendDifference(dst, d)
	}
	return dst
}

func (m *message) appendLarge(dst []byte) []byte {
	dst = append(dst, m.large.Digest[:]...)
	if m.headers > 0 || m.codec != 0 {
		dst = appendOptionalDigest(dst, m.large.PayloadDigest)
	}
	if m.codec != 0 {
		dst = binary.AppendUvarint(dst, uint64(m.large.Length))
	}
	return dst
}

func (m *message) decodeLarge(d *decoder) {
	m.large = new(Large)
	copy(m.large.Digest[:], d.Take(uint64(len(m.large.Digest))))
	if m.headers > 0 || m.codec != 0 {
		m.large.PayloadDigest = d.optionalDigest()
	}
	if m.codec != 0 {
		if m.large.Length = int64(d.Uint()); m.large.Length < 0 {
			d.Fail("more bytes than can be counted")
		}
	}
}

func (s *stretch) rest(before *stretch) (rest byte) {
	if s.m.ref.Term != before.m.ref.Term {
		rest |= restTerm
	}
	if s.m.large != nil {
		rest |= restLarge
	}
	if s.m.headers != before.m.headers {
		rest |= restHeaders
	}
	if s.m.codec != before.m.codec {
		rest |= restCodec
	}
	return rest
}

// decodeStretch reads a stretch; ok is false at the end of the list.
func decodeStretch(d *decoder, before *stretch, extended bool) (s stretch, ok bool) {
	flags := d.Byte()
	if flags&hasStretch == 0 {
		if flags != 0 {
			d.Fail("an undefined flag")
		}
		return s, false
	}
	differs := func(v uint64) uint64 {
		if v == 0 {
			d.Fail("a flagged difference is zero")
		}
		return v
	}
	ahead := before.ahead()
	s.offset, s.n, s.m = before.offset+before.n, 1, ahead
	s.m.large = nil
	if flags&hasGap != 0 {
		s.offset += differs(d.Uint())
	}
	if flags&hasCount != 0 {
		s.n += differs(d.Uint())
	}
	if flags&hasRest != 0 {
		s.decodeRest(d, before, extended)
	}
	if flags&hasRef != 0 {
		s.m.ref.Seq += differs(d.difference())
	}
	if flags&hasLength != 0 {
		v := d.Uint()
		differs(v - ahead.length)
		s.m.length = v
	}
	if flags&hasSlot != 0 {
		v := d.Uint()
		differs(v - ahead.slot)
		s.m.slot = v
	}
	if flags&hasSeq != 0 {
		s.m.seq += differs(d.difference())
	}
	if s.m.large != nil && s.m.codec == 0 {
		s.m.large.Length = int64(s.m.length)
	}
	return s, d.Err == nil
}

func (s *stretch) decodeRest(d *decoder, before *stretch, extended bool) {
	rest := d.Byte()
	if d.Err == nil && (rest == 0 || rest >= restCodec<<1 || rest >= restHeaders && !extended) {
		d.Fail("an undefined flag")
	}
	if rest&restTerm != 0 {
		v := d.Uint()
		if d.Err == nil && (v == 0 || before.m.ref.Term+v < v) {
			d.Fail("a term that does not rise")
		}
		s.m.ref.Term += v
		s.m.ref.Seq = 0
	}
	if rest&restHeaders != 0 {
		if s.m.headers = d.uint32(); s.m.headers == before.m.headers {
			d.Fail("a flagged difference is zero")
		}
	}
	if rest&restCodec != 0 {
		if s.m.codec = Codec(d.Byte()); s.m.codec == before.m.codec || s.m.codec > codecMax {
			d.Fail("a flagged codec is unchanged or undefined")
		}
	}
	if rest&restLarge != 0 {
		s.m.decodeLarge(d)
	}
}

func (r *Restorer) stretch(d *decoder) string {
	n, ok := decodeStretch(d, &r.before, r.s.extended)
	if !ok {
		return ""
	}
	if cause := r.refuse(&n); cause != "" {
		return cause
	}
	if n.m.slot != 0 {
		p := r.s.producers.edit(n.m.slot)
		p.present += n.n
		if end := n.m.seq + n.n; !p.retired && end > p.low {
			if r.due == nil {
				r.due = make(map[uint64]uint64)
			}
			r.due[n.m.slot] += min(n.n, end-p.low)
		}
	}
	if n.offset < r.s.backlog.cursor {
		r.below += min(n.n, r.s.backlog.cursor-n.offset)
	}
	r.s.backlog.present.addRun(n.offset, n.n, n.m)
	r.before = n
	r.expect(1, "", (*Restorer).stretch)
	return ""
}

// refuse returns why a stretch cannot follow the previous ones, or "".
func (r *Restorer) refuse(n *stretch) string {
	last, m := &r.before, &n.m
	first := last.n == 0
	switch {
	case n.offset < last.offset+last.n || n.offset >= r.s.backlog.next || n.n > r.s.backlog.next-n.offset:
		return "messages that overlap or lie beyond the end"
	case !first && n.offset == last.offset+last.n && last.m.joins(last.n, *m):
		return "messages of one kind that are not joined"
	case m.ref.Seq+n.n < m.ref.Seq:
		return "refs that do not rise"
	case !first && m.large == nil && last.m.large == nil && m.ref.Term == last.m.ref.Term &&
		m.ref.Seq < last.m.ref.Seq+last.n:
		return "refs that do not rise"
	case m.large != nil && n.n != 1:
		return "several messages with one large body"
	case m.length > math.MaxInt64 || (math.MaxUint64-r.s.backlog.present.bytes)/n.n < m.length+MessageCost:
		return "more bytes than can be counted"
	case uint64(m.headers) > m.length:
		return "headers that are longer than their body"
	case (m.slot == 0) != (m.seq == 0):
		return "a sequence without a producer or a producer's message without one"
	}
	if m.slot != 0 {
		if _, ok := r.s.producers.bySlot.get(m.slot); !ok {
			return "a message of an unknown producer"
		}
		if m.seq > seqMax || n.n > seqMax+1-m.seq {
			return "a sequence beyond its bound"
		}
	}
	return ""
}

func (r *Restorer) returned(d *decoder) string { return r.attempt(d, &r.s.backlog.returned) }

func (r *Restorer) skipped(first, n uint64) string {
	switch {
	case first < r.value:
		return outOfOrder
	case n == 0 || first >= r.s.backlog.cursor || n > r.s.backlog.cursor-first || !r.s.Holds(first):
		return "a range is empty, passes the cursor or starts with a gap"
	}
	r.value = first + n
	r.inSkipped += r.s.backlog.present.countBetween(first, first+n)
	treePut(&r.s.backlog.skipped.tree, first, first+n)
	return ""
}

// refusePlace returns why a message cannot be open, delayed, dead or moved, or "". It does not see open deliveries.
func (r *Restorer) refusePlace(offset uint64) string {
	_, moving := r.s.moves.find(offset)
	switch {
	case !r.s.Holds(offset):
		return "the message is not present"
	case r.s.backlog.isReady(offset) || moving || r.s.backlog.delays.due.has(offset) || r.s.backlog.dead.has(offset):
		return "the message is in two states"
	}
	return ""
}

func (r *Restorer) refuseDue(offset, time uint64) string {
	if cause := r.refuseTime(offset, time); cause != "" {
		return cause
	}
	return r.refusePlace(offset)
}

func (r *Restorer) refuseAttempts(offset, attempts uint64) string {
	if attempts == 0 || attempts > offsetMax || !r.s.backlog.delays.due.has(offset) {
		return "the count is out of range, or the message is not delayed"
	}
	return ""
}

func (r *Restorer) refuseDead(offset, v uint64) string {
	if attempts, reason := unpackDead(v); !reason.possibleAfter(attempts) {
		return "the reason is missing or needs an attempt"
	}
	return r.refusePlace(offset)
}
