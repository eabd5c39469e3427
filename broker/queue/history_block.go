package queue

import "slices"

// block is the row of a block of history. Its key is the offset of its first message.
type block struct {
	count uint64 // of messages
	bytes uint64 // as Policy.HistoryBytes counts them
	// newest is the history.time of its youngest message. It is negative for a restored one that is older than the queue.
	newest int64
	// firstWall is the wall time of its first message, and lastWall the latest of any. A wall clock may go back.
	firstWall, lastWall int64
	index               Ref           // the body that has its index; zero while the details have it
	run                 bodyRun       // the last inline bodies that it owns
	more                *blockDetails // nil for most blocks; views share it, so it is replaced and never changed
}

// blockDetails are the fields that a block lacks once its index is stored, if its refs are consecutive.
type blockDetails struct {
	index []byte
	runs  []bodyRun // before block.run
	large []largeBody
}

// bodyRun is n inline bodies with consecutive refs.
type bodyRun struct {
	first Ref
	n     uint64
}

// largeBody is the body of a large message.
type largeBody struct {
	offset uint64
	ref    Ref
	*Large
}

func (r bodyRun) end() Ref { return Ref{r.first.Term, r.first.Seq + r.n} }

func (r Ref) before(other Ref) bool {
	return r.Term < other.Term || r.Term == other.Term && r.Seq < other.Seq
}

func (b *block) details() blockDetails {
	if b.more == nil {
		return blockDetails{}
	}
	return *b.more
}

func (d blockDetails) orNil() *blockDetails {
	if len(d.index)+len(d.runs)+len(d.large) == 0 {
		return nil
	}
	return &d
}

// runs yields the inline bodies that the block owns, in order.
func (b *block) runs(yield func(bodyRun) bool) {
	for _, run := range b.details().runs {
		if !yield(run) {
			return
		}
	}
	if b.run.n > 0 {
		yield(b.run)
	}
}

// free appends the effects that free the block's bodies, except for those of present messages.
func (b *block) free(first uint64, present *messages, out []Effect) []Effect {
	runs, end := slices.Collect(b.runs), first+b.count
	present.stretches(first, func(offset, n uint64, m message) bool {
		if offset >= end || m.large != nil {
			return offset < end
		}
		for ; len(runs) > 0 && !m.ref.before(runs[0].end()); runs = runs[1:] {
			out = runs[0].free(out)
		}
		if len(runs) > 0 && !m.ref.before(runs[0].first) {
			run, ahead := &runs[0], m.ref.Seq-runs[0].first.Seq
			out = bodyRun{run.first, ahead}.free(out)
			passed := min(ahead+n, run.n)
			run.first.Seq += passed
			run.n -= passed
		}
		return true
	})
	for _, run := range runs {
		out = run.free(out)
	}
	for _, body := range b.details().large {
		if _, held := present.get(body.offset); !held {
			out = bodyRun{body.ref, 1}.free(out)
		}
	}
	return out
}

func (r bodyRun) free(out []Effect) []Effect {
	if r.n == 0 {
		return out
	}
	return append(out, Effect{Kind: Freed, Ref: r.first, Count: r.n})
}

// openBlock is the block that takes new messages. It may own bodies before it has a message.
type openBlock struct {
	block                // its field more is nil
	growing blockDetails // views share the lists, so they only grow at their ends
	first   uint64
	began   int64      // the history.time of its first message
	spare   uint64     // the bytes of the bodies that are neither messages nor indexes
	last    indexEntry // of its last message
}

func (o *openBlock) row() block {
	b := o.block
	b.more = o.growing.orNil()
	return b
}

func (o *openBlock) add(offset uint64, m *message, bytes uint64, wall, at int64) {
	if o.count == 0 {
		o.first, o.began = offset, at
		o.newest, o.firstWall, o.lastWall = at, wall, wall
	}
	o.count++
	o.bytes += bytes
	o.newest, o.lastWall = max(o.newest, at), max(o.lastWall, wall)
	entry := indexEntry{ref: m.ref, length: m.length, wall: wall, headers: m.headers, codec: m.codec}
	o.growing.index = entry.append(o.growing.index, &o.last)
	o.last = entry
	if m.large != nil {
		o.growing.large = append(o.growing.large, largeBody{offset, m.ref, m.large})
	} else {
		o.own(m.ref)
	}
}

// own adds an inline body.
func (o *openBlock) own(ref Ref) {
	if o.run.n > 0 && ref != o.run.end() {
		o.growing.runs = append(o.growing.runs, o.run)
		o.run.n = 0
	}
	if o.run.n == 0 {
		o.run.first = ref
	}
	o.run.n++
}
