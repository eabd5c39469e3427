package queue

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"weida/internal/varint"
)

// History has three fields in a snapshot's extension block:
//
//	head    first, uncounted, cutWall; of the open block: began, spare
//	epochs  each: first offset, epoch
//	blocks  each: whether it is open, first offset minus the end of the previous block, count, bytes, newest, firstWall,
//	        lastWall minus firstWall, the ref of its index; then its index, runs and large bodies, each after its count

func (h *history) writeHead(add addValue) {
	if h != nil {
		value := binary.AppendVarint(varint.Append(nil, h.first, h.uncounted), h.cutWall)
		add(varint.Append(binary.AppendVarint(value, h.open.began), h.open.spare))
	}
}

func (r *Restorer) historyHead(d *decoder) string {
	h := &history{first: d.Uint(), uncounted: d.Uint(), cutWall: d.Int()}
	h.open.began, h.open.spare = d.Int(), d.Uint()
	if r.s.history != nil || h.first > r.s.backlog.next || h.uncounted > r.s.clock.now {
		return "it is repeated or out of range"
	}
	r.s.history = h
	return ""
}

func (h *history) writeEpochs(add addValue) {
	for i := 0; h != nil && i < len(h.epochs); i++ {
		if !add(varint.Append(nil, h.epochs[i].Offset, h.epochs[i].Epoch)) {
			return
		}
	}
}

func (r *Restorer) historyEpoch(d *decoder) string {
	h, start := r.s.history, Position{d.Uint(), d.Uint()}
	if h == nil || start.Offset >= r.s.backlog.next {
		return "the history has no such offset"
	}
	if n := len(h.epochs); n > 0 && (start.Offset <= h.epochs[n-1].Offset || start.term() <= h.epochs[n-1].term()) {
		return outOfOrder
	}
	h.epochs = append(h.epochs, start)
	return ""
}

func (h *history) writeBlocks(add addValue) {
	if h == nil {
		return
	}
	var value []byte
	end, closed := uint64(0), h.closed.len
	h.blocksFrom(0, func(first uint64, b *block) bool {
		value = varint.Append(varint.AppendBool(value[:0], closed == 0), first-min(end, first))
		value = b.append(value)
		end = first + b.count
		closed--
		return add(value)
	})
}

func (b *block) append(dst []byte) []byte {
	dst = varint.Append(dst, b.count, b.bytes)
	for _, t := range [...]int64{b.newest, b.firstWall, b.lastWall - b.firstWall} {
		dst = binary.AppendVarint(dst, t)
	}
	details := b.details()
	dst = append(varint.Append(dst, b.index.Term, b.index.Seq, uint64(len(details.index))), details.index...)
	dst = varint.Append(dst, uint64(len(details.runs))+min(b.run.n, 1))
	for run := range b.runs {
		dst = varint.Append(dst, run.first.Term, run.first.Seq, run.n)
	}
	dst = varint.Append(dst, uint64(len(details.large)))
	for _, body := range details.large {
		dst = varint.Append(dst, body.offset, body.ref.Term, body.ref.Seq, uint64(body.Length))
		dst = appendOptionalDigest(append(dst, body.Digest[:]...), body.PayloadDigest)
	}
	return dst
}

// historyRestorer is what a Restorer remembers of the blocks so far.
type historyRestorer struct {
	end      uint64 // of the last block with messages
	ref      Ref    // the end of the last run
	complete bool   // the open block was read
}

func (r *Restorer) historyBlock(d *decoder) string {
	h, at := r.s.history, &r.history
	open, gap := d.Bool(), d.Uint()
	o := openBlock{block: block{count: d.Uint(), bytes: d.Uint(), newest: d.Int(), firstWall: d.Int()}}
	o.lastWall, o.index = o.firstWall+d.Int(), Ref{d.Uint(), d.Uint()}
	switch {
	case h == nil || at.complete:
		return outOfOrder
	case gap > offsetMax || o.count > blockMessagesMax || at.end+gap+o.count > r.s.backlog.next:
		return "messages beyond the end"
	case o.count == 0 && (!open || gap != 0 || o.block != block{}) || open && o.index != Ref{}:
		return "a closed block is empty, or an open one is stored"
	case o.bytes > math.MaxInt64-h.bytes || o.newest > h.time(&r.s.clock) || o.newest < -durationMax:
		return "a size or a time is out of range"
	case o.count > 0:
		o.first = at.end + gap
		at.end = o.first + o.count
	}
	o.readIndex(d)
	o.readBodies(d, &at.ref)
	h.bytes += o.bytes
	h.messages += o.count
	if at.complete = open; open {
		o.began, o.spare = h.open.began, h.open.spare
		h.open = o
	} else {
		h.putClosed(o.first, o.row())
	}
	return ""
}

func (o *openBlock) readIndex(d *decoder) {
	index := newDecoder(d.Take(d.Uint()))
	if o.index == (Ref{}) && o.count > 0 {
		o.growing.index = bytes.Clone(index.Rest)
		for range o.count {
			o.last.advance(&index)
		}
	}
	if index.End() != nil || len(o.growing.index) > indexBytesMax+indexEntryMax {
		d.Fail("an index does not match its block")
	}
}

// readBodies reads the runs, which begin at *least or later, and the large bodies.
func (o *openBlock) readBodies(d *decoder, least *Ref) {
	for n := d.Uint(); n > 0 && d.Err == nil; n-- {
		if o.run.n > 0 {
			o.growing.runs = append(o.growing.runs, o.run)
		}
		o.run = bodyRun{Ref{d.Uint(), d.Uint()}, d.Uint()}
		if o.run.first.before(*least) || !o.run.first.before(o.run.end()) || o.run.n > blockBytesMax {
			d.Fail("a run of bodies is empty, too long or out of order")
		}
		*least = o.run.end()
	}
	for n, next := d.Uint(), o.first; n > 0 && d.Err == nil; n-- {
		body := largeBody{d.Uint(), Ref{d.Uint(), d.Uint()}, &Large{Length: int64(d.Uint())}}
		copy(body.Digest[:], d.Take(uint64(len(body.Digest))))
		body.PayloadDigest = d.optionalDigest()
		if body.offset < next || body.offset >= o.first+o.count || body.Length < 0 {
			d.Fail("a large body is outside its block")
		}
		o.growing.large, next = append(o.growing.large, body), body.offset+1
	}
	o.growing.runs = slices.Clip(o.growing.runs)
}

func (r *Restorer) streamed(d *decoder) string {
	before := r.s.counts.Streamed
	if r.s.counts.Streamed = d.Uint(); before != 0 || r.s.counts.Streamed == 0 {
		return "the count is 0 or repeated"
	}
	return ""
}

func (r *Restorer) checkHistory() error {
	switch h := r.s.history; {
	case h == nil && !r.s.KeepsHistory():
	case h == nil || !r.history.complete:
		return errors.New("the history is missing or incomplete")
	case h.messages > 0 && (r.history.end != r.s.backlog.next || h.first < h.ownsFrom()),
		h.messages == 0 && h.first != r.s.backlog.next:
		return errors.New("the history does not reach from its first offset to the next one")
	}
	return nil
}
