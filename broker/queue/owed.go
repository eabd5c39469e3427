package queue

import "slices"

// A dead message may wait for a full target long after the others have their copies. Owe then fixes the targets that it
// is owed to, so a queue that is bound later does not get it. An owed dead letter counts against no limit of its queue,
// because the cause lies with its target. The mover bounds those.

// owed has the targets of the owed messages. A target stays listed when it has got its copy.
type owed struct {
	targets      copies
	count, bytes uint64 // derived; bytes are as in Counts
}

func (o *owed) freeze() owed { return owed{o.targets.freeze(), o.count, o.bytes} }

func (o *owed) has(offset uint64) bool {
	return slices.ContainsFunc(o.targets, func(x targetCopies) bool { return x.offsets.has(offset) })
}

// forget is called for a message that is about to leave the queue.
func (o *owed) forget(offset uint64, present *messages) {
	if !o.has(offset) {
		return
	}
	m, _ := present.get(offset)
	o.count--
	o.bytes -= m.length + MessageCost
	o.targets.edit(func(x *targetCopies) { x.offsets.forget(offset, present) })
}

// recount derives the counts.
func (o *owed) recount(present *messages) {
	o.count = 0
	o.bytes = 0
	for i, x := range o.targets {
		earlier := owed{targets: o.targets[:i]}
		x.offsets.from(0, func(first uint64, end *uint64) bool {
			for offset, m, ok := present.next(first); ok && offset < *end; offset, m, ok = present.next(offset + 1) {
				if !earlier.has(offset) {
					o.count++
					o.bytes += m.length + MessageCost
				}
			}
			return true
		})
	}
}

func (s *State) owe(c *Command) Effect {
	b, e := &s.backlog, Effect{Kind: MoveEnded, Session: c.Session}
	for _, offset := range c.Move.Offsets {
		if c.CopiedTo == nil || !b.dead.has(offset) || b.owed.has(offset) {
			continue
		}
		for _, target := range *c.CopiedTo {
			b.owed.targets.add(target, offset)
		}
		m, _ := b.present.get(offset)
		b.owed.count++
		b.owed.bytes += m.length + MessageCost
		e.Count++
	}
	return e
}

// Exempt returns the part of the present messages and of Counts.Bytes that counts against no limit and no quota.
func (s *State) Exempt() (messages, bytes uint64) {
	if s.policy.Delays {
		return 0, 0
	}
	return s.backlog.owed.count, s.backlog.owed.bytes
}

// OwedBytes returns the size of the owed messages, as in Counts.Bytes.
func (v *View) OwedBytes() uint64 { return v.s.backlog.owed.bytes }

// OwedTo returns the uids of the targets of an owed message, or nil for any other.
func (v *View) OwedTo(offset uint64) (uids []uint64) {
	for _, x := range v.s.backlog.owed.targets {
		if x.offsets.has(offset) {
			uids = append(uids, x.target)
		}
	}
	return uids
}

func (r *Restorer) owed(d *decoder) string { return r.targetRange(&r.s.backlog.owed.targets, d) }

// writeEnd adds a value after the last of the targets, at which a Restorer derives the counts.
func (o *owed) writeEnd(add addValue) { add.number(o.count) }

func (r *Restorer) owedEnd(d *decoder) string {
	b := &r.s.backlog
	b.owed.recount(&b.present)
	if n := d.Uint(); n == 0 || n != b.owed.count {
		return "it is not the number of the owed messages"
	}
	return ""
}
