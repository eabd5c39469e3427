package queue

import (
	"cmp"
	"iter"
	"slices"

	"weida/internal/varint"
)

// A dead message may have several targets, and a move has one. A move with MoveStamp.Keep therefore leaves its messages
// dead, and records that its target has their copies. The last move removes them, or EndDead does.

// copies has an entry for each queue that has a copy of a present dead message, in order of uid.
type copies []targetCopies

type targetCopies struct {
	target  uint64
	offsets ranges // never empty
}

func (c copies) find(target uint64) (int, bool) {
	return slices.BinarySearchFunc(c, target, func(x targetCopies, uid uint64) int { return cmp.Compare(x.target, uid) })
}

func (c copies) freeze() copies {
	frozen := slices.Clone(c)
	for i := range c {
		frozen[i].offsets = ranges{c[i].offsets.freeze()}
	}
	return frozen
}

func (c *copies) add(target, offset uint64) {
	i, found := c.find(target)
	if !found {
		*c = slices.Insert(*c, i, targetCopies{target: target})
	}
	if set := &(*c)[i].offsets; !set.has(offset) {
		set.add(offset, offset+1)
	}
}

// edit changes the set of each target, and drops those that are empty then.
func (c *copies) edit(change func(*targetCopies)) {
	for i := range *c {
		change(&(*c)[i])
	}
	if *c = slices.DeleteFunc(*c, func(x targetCopies) bool { return x.offsets.len == 0 }); len(*c) == 0 {
		*c = nil
	}
}

// CopyTargets returns the uids of the queues that have copies of dead messages which are still here, in order.
func (v *View) CopyTargets() (uids []uint64) {
	for _, x := range v.s.backlog.copies {
		uids = append(uids, x.target)
	}
	return uids
}

// HasCopy reports whether the queue with the uid target has a copy of the present message at an offset.
func (v *View) HasCopy(target, offset uint64) bool { return v.s.backlog.copies.has(target, offset) }

func (c copies) has(target, offset uint64) bool {
	i, found := c.find(target)
	return found && c[i].offsets.has(offset)
}

// Copies yields ranges of offsets whose present messages have copies in the queue with a uid, in order.
func (v *View) Copies(target uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(first, end uint64) bool) {
		if i, found := v.s.backlog.copies.find(target); found {
			v.s.backlog.copies[i].offsets.from(0, func(first uint64, end *uint64) bool { return yield(first, *end) })
		}
	}
}

// MayDrop reports whether a dead message is dropped if no binding matches it. It must have died for a maximum length,
// and at cluster version 9 or later. Only those deaths have a rank. Any message of a delayed exchange is dropped too.
func (v *View) MayDrop(offset uint64) bool { return v.s.mayDrop(offset) }

func (s *State) mayDrop(offset uint64) bool {
	packed, _ := s.backlog.dead.get(offset)
	_, reason := unpackDead(packed)
	return s.policy.Delays || (reason == DeadMaxLength && !s.policy.KeepUnroutable && s.moves.deaths.rankOf.has(offset))
}

// endDead removes dead messages that need no further copy, or that are unroutable.
func (s *State) endDead(c *Command, out []Effect) []Effect {
	offsets, count := s.moves.deaths.sorted(c.Move.Offsets), &s.counts.DeadLettered
	if c.Unroutable {
		offsets, count = slices.DeleteFunc(offsets, func(o uint64) bool { return !s.mayDrop(o) }), &s.counts.Dropped
	}
	var list []moved
	if !s.MovesHeld() {
		list = s.backlog.takeDead(offsets)
	}
	out = append(out, Effect{Kind: MoveEnded, Session: c.Session, Count: uint64(len(list))})
	for _, x := range list {
		out = s.remove(x.offset, count, out)
	}
	return out
}

func (c *copies) forgetTarget(target uint64) {
	c.edit(func(x *targetCopies) {
		if x.target == target {
			x.offsets.clear()
		}
	})
}

// write adds one value for each range: the target, and then as in ranges.write.
func (c copies) write(add addValue) {
	more := true
	for i := 0; i < len(c) && more; i++ {
		c[i].offsets.write(func(value []byte) bool {
			more = add(append(varint.Append(nil, c[i].target), value...))
			return more
		})
	}
}

func (r *Restorer) copies(d *decoder) string { return r.targetRange(&r.s.backlog.copies, d) }

// targetRange reads one value of copies.write into a list.
func (r *Restorer) targetRange(c *copies, d *decoder) string {
	target := d.Uint()
	switch n := len(*c); {
	case n > 0 && target < (*c)[n-1].target:
		return outOfOrder
	case n == 0 || target > (*c)[n-1].target:
		*c = append(*c, targetCopies{target: target})
	}
	return r.rangeOf(&(*c)[len(*c)-1].offsets, d)
}
