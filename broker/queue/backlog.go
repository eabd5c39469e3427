package queue

import (
	"slices"

	"weida/internal/varint"
)

// backlog holds the present messages, and records which are ready, delayed or dead. Any other message is under
// delivery, in a move, or ready or blocked in messageGroups. A ready message is in one of four places:
//
//   - at or above cursor, where every present message is ready and was never assigned;
//   - in skipped or in priorities, if it was never assigned but the cursor has passed it;
//   - in returned, if it was assigned before. If its priority is above 0, priorities marks it too.
//
// The cursor passes ready messages when a later one has a priority, is delayed, expires or is moved. So the next
// message to assign is found without a search, however many others wait. Those at or above the cursor, and those in
// skipped, have priority 0. A scheduled message is in none of these places; see schedule.go.
type backlog struct {
	next           uint64 // offset of the next message
	present        messages
	cursor         uint64
	skipped        ranges
	returned       tree[uint64] // attempts so far, by offset
	priorities     priorities
	delays         delays
	schedule       schedule
	dead           column     // messages that wait for a move; see packDead
	trustedOrigins ranges     // see backlog_origins.go
	routed         ranges     // see backlog_routed.go
	seen           ranges     // see backlog_seen.go
	copies         copies     // see copies.go
	owed           owed       // see owed.go
	failures       failures   // see failures.go
	readyBytes     readyBytes // see maxlength.go
}

func (b *backlog) freeze() backlog {
	return backlog{
		next: b.next, present: b.present.freeze(), cursor: b.cursor, skipped: ranges{b.skipped.freeze()},
		returned: b.returned.freeze(), delays: delays{b.delays.due.freeze(), b.delays.attempts.freeze()},
		dead: b.dead.freeze(), trustedOrigins: ranges{b.trustedOrigins.freeze()}, priorities: b.priorities.freeze(),
		seen: ranges{b.seen.freeze()}, copies: b.copies.freeze(), failures: failures{b.failures.freeze()},
		schedule: b.schedule.freeze(), owed: b.owed.freeze(), routed: ranges{b.routed.freeze()},
	}
}

func (b *backlog) holds(offset uint64) bool {
	_, ok := b.present.get(offset)
	return ok
}

// remove deletes a message that has been taken from its place.
func (b *backlog) remove(offset uint64) message {
	if b.trustedOrigins.len > 0 {
		b.trustedOrigins.forget(offset, &b.present)
	}
	if b.routed.len > 0 {
		b.routed.forget(offset, &b.present)
	}
	if b.seen.len > 0 {
		b.seen.forget(offset, &b.present)
	}
	if len(b.copies) > 0 {
		b.copies.edit(func(x *targetCopies) { x.offsets.forget(offset, &b.present) })
	}
	b.owed.forget(offset, &b.present)
	treeDelete(&b.failures.tree, offset)
	b.schedule.forget(offset)
	if !b.priorities.empty() {
		b.priorities.remove(offset)
	}
	return b.present.remove(offset)
}

// reset replaces the present messages with some that are all under delivery or in a move. open lists them in order.
func (b *backlog) reset(left messages, open []delivery) {
	b.trustedOrigins.keep(open)
	b.routed.keep(open)
	b.seen.keep(open)
	b.failures.keep(open)
	b.schedule.keep(open)
	b.copies.edit(func(x *targetCopies) { x.offsets.keep(open) })
	b.owed.targets.edit(func(x *targetCopies) { x.offsets.keep(open) })
	b.owed.recount(&left)
	var kept priorities
	for _, d := range open {
		if priority := b.priorities.of(d.offset); priority > 0 {
			kept.set(d.offset, priority)
		}
	}
	b.present, b.priorities, b.readyBytes = left, kept, readyBytes{}
	b.returned.clear()
	b.skipped.clear()
	b.delays.due.clear()
	b.delays.attempts.clear()
	b.dead.clear()
}

// firstReady returns the lowest ready message from an offset on that is not scheduled, or math.MaxUint64.
func (b *backlog) firstReady(from uint64) uint64 {
	first := b.priorities.lowestFresh(from)
	lower := func(offset uint64, _ *uint64) bool {
		first = min(first, offset)
		return false
	}
	b.returned.from(from, lower)
	b.skipped.from(from, lower)
	if offset, _, ok := b.present.next(from); ok && b.skipped.has(offset) { // the range begins before from
		first = min(first, offset)
	}
	if offset, _, ok := b.present.next(max(from, b.cursor)); ok {
		first = min(first, offset)
	}
	return first
}

// prioritize gives a priority above 0 to the message that was added last, and moves the cursor past it.
func (b *backlog) prioritize(offset uint64, priority uint8) {
	// A range in skipped costs as much as many bits. So the cursor leaves a range only if it passes many offsets.
	if offset-b.cursor <= blockMax {
		for at, _, _ := b.present.next(b.cursor); at < offset; at, _, _ = b.present.next(at + 1) {
			b.priorities.markReady(at, readyFresh)
		}
		b.cursor = offset + 1
	} else {
		b.passCursor(offset)
	}
	b.priorities.set(offset, priority)
	b.priorities.markReady(offset, readyFresh)
}

// nextMarked returns the message that take must return, if priorities marks it.
func (b *backlog) nextMarked(fresh bool) (offset uint64, ok bool) {
	offset, priority, ok := b.priorities.highest(fresh)
	if !ok || priority > 0 {
		return offset, ok
	}
	first, _, skipped := b.skipped.first()
	again, _, returned := b.returned.first()
	return offset, (!skipped || offset < first) && (fresh || !returned || offset < again)
}

// peek returns the message that take would remove, if there is one.
func (b *backlog) peek(fresh bool) (offset uint64, ok bool) {
	if marked, found := b.nextMarked(fresh); found {
		return marked, true
	}
	offset, _, ok = b.skipped.first()
	if again, _, returned := b.returned.first(); returned && !fresh && (!ok || again < offset) {
		return again, true
	}
	if !ok {
		offset, _, ok = b.present.next(b.cursor)
	}
	return offset, ok
}

// take removes the lowest ready message of the highest priority from its place, and returns it with its attempts so
// far. With fresh, it takes only a message that was never assigned. The message must exist.
func (b *backlog) take(fresh bool) (offset, attempts uint64, m message) {
	if !b.priorities.empty() {
		if offset, ok := b.nextMarked(fresh); ok {
			m, _ = b.present.get(offset)
			return offset, b.takeWaiting(offset), m
		}
	}
	offset, attempts, returned := b.returned.first()
	first, _, skipped := b.skipped.first()
	var ok bool
	switch {
	case returned && !fresh && (!skipped || offset < first):
		treeDelete(&b.returned, offset)
		m, ok = b.present.get(offset)
	case skipped:
		offset, attempts = first, 0
		b.skipped.remove(offset, &b.present)
		m, ok = b.present.get(offset)
	default:
		offset, m, ok = b.present.next(b.cursor)
		attempts, b.cursor = 0, offset+1
	}
	if !ok {
		panic("bug: queue: a ready message that is not present")
	}
	b.leaveReady(offset)
	return offset, attempts, m
}

func (b *backlog) isReady(offset uint64) bool {
	return b.isReadyUnscheduled(offset) || b.schedule.isReady(offset)
}

func (b *backlog) isReadyUnscheduled(offset uint64) bool {
	_, returned := b.returned.get(offset)
	return returned || b.holds(offset) && (offset >= b.cursor || b.skipped.has(offset) || b.priorities.isFresh(offset))
}

// takeWaiting removes a ready or delayed message from its place, and returns its attempts so far. It stays present.
func (b *backlog) takeWaiting(offset uint64) (attempts uint64) {
	if offset >= b.cursor {
		b.passCursor(offset)
		b.leaveReady(offset)
		return 0
	}
	if attempts, ok := b.delays.take(offset); ok {
		return attempts
	}
	if b.schedule.stopWaiting(offset) {
		return 0
	}
	b.leaveReady(offset)
	if attempts, ok := b.schedule.leaveLine(offset); ok {
		return attempts
	}
	if attempts, ok := b.returned.get(offset); ok {
		treeDelete(&b.returned, offset)
		b.priorities.unmarkReady(offset, readyReturned)
		return attempts
	}
	if !b.priorities.unmarkReady(offset, readyFresh) {
		b.skipped.remove(offset, &b.present)
	}
	return 0
}

// passCursor moves the cursor past a message. The messages before that one stay ready.
func (b *backlog) passCursor(offset uint64) {
	if first, _, _ := b.present.next(b.cursor); first < offset {
		b.skipped.add(first, offset)
	}
	b.cursor = offset + 1
}

// requeue makes a message below the cursor ready.
func (b *backlog) requeue(offset, attempts uint64) {
	b.enterReady(offset)
	priority := b.priorities.of(offset)
	if b.schedule.enterLine(offset, attempts, priority) {
		return
	}
	switch prioritized := priority > 0; {
	case attempts > 0:
		treePut(&b.returned, offset, attempts)
		if prioritized {
			b.priorities.markReady(offset, readyReturned)
		}
	case prioritized:
		b.priorities.markReady(offset, readyFresh)
	default:
		b.skipped.add(offset, offset+1)
	}
}

func (b *backlog) takeDead(offsets []uint64) (list []moved) {
	for _, offset := range offsets {
		if len(list) < MoveMax && b.dead.has(offset) {
			v, _ := b.dead.take(offset)
			attempts, reason := unpackDead(v)
			list = append(list, moved{offset: offset, attempts: attempts, reason: reason})
		}
	}
	return list
}

func (b *backlog) takeForRedrive(offsets []uint64) (list []moved) {
	for _, offset := range slices.Sorted(slices.Values(offsets)) {
		if len(list) < MoveMax && b.isReady(offset) {
			list = append(list, moved{offset: offset, attempts: b.takeWaiting(offset)})
		}
	}
	return list
}

// returns counts the ready messages without a group that were assigned before.
func (b *backlog) returns() int { return b.returned.len + b.schedule.lines[readyReturned].len }

// delayed counts the messages that wait for a time.
func (b *backlog) delayed() int { return b.delays.due.len + b.schedule.waiters() }

// firstDue returns when the first of those is due, or math.MaxUint64.
func (b *backlog) firstDue(c *clock) uint64 {
	return min(b.delays.due.least(), b.schedule.nextArrival(c))
}

// delays holds the delayed messages.
type delays struct {
	due      column // when each becomes ready
	attempts column // of those that were assigned before
}

func (d *delays) add(offset, attempts, due uint64) {
	d.due.put(offset, due)
	if attempts > 0 {
		d.attempts.put(offset, attempts)
	}
}

func (d *delays) take(offset uint64) (attempts uint64, ok bool) {
	if _, ok = d.due.take(offset); ok {
		attempts, _ = d.attempts.take(offset)
	}
	return attempts, ok
}

// ranges is a set of present messages. It maps the first offset of a range to its end. The first offset is that of a
// present message; the rest of the range may have gaps.
type ranges struct{ tree[uint64] }

func (r *ranges) has(offset uint64) bool {
	_, end, ok := r.floor(offset)
	return ok && offset < end
}

// word returns one bit for each of the 64 offsets from first on. It is set if a range covers the offset.
func (r *ranges) word(first uint64) (word uint64) {
	start, _, _ := r.floor(first)
	r.from(start, func(from uint64, end *uint64) bool {
		word |= wordBetween(first, from, *end)
		return from < first+blockMax
	})
	return word
}

// add adds the messages from first to end, and joins them with adjacent ranges.
func (r *ranges) add(first, end uint64) {
	if further, ok := r.get(end); ok {
		treeDelete(&r.tree, end)
		end = further
	}
	if earlier, earlierEnd, ok := r.floor(first); ok && earlierEnd == first {
		first = earlier
	}
	treePut(&r.tree, first, end)
}

// forget takes out a message of the set that is about to leave the queue. It leaves a gap, and never splits a range.
func (r *ranges) forget(offset uint64, present *messages) {
	if _, starts := r.get(offset); starts {
		r.remove(offset, present)
	}
}

// remove takes out one message of the set.
func (r *ranges) remove(offset uint64, present *messages) {
	first, end, _ := r.floor(offset)
	if next, _, ok := present.next(offset + 1); ok && next < end {
		treePut(&r.tree, next, end)
	}
	if first < offset {
		treePut(&r.tree, first, offset)
	} else {
		treeDelete(&r.tree, first)
	}
}

// keep forgets all messages but those in a list, which is in order of offset.
func (r *ranges) keep(list []delivery) {
	before := ranges{r.freeze()}
	r.clear()
	for _, d := range list {
		if before.has(d.offset) {
			r.add(d.offset, d.offset+1)
		}
	}
}

// write adds one value for each range: its first offset and its length.
func (r *ranges) write(add addValue) {
	var value []byte
	r.from(0, func(first uint64, end *uint64) bool {
		value = varint.Append(value[:0], first, *end-first)
		return add(value)
	})
}

// rangeOf reads one value of ranges.write into a set.
func (r *Restorer) rangeOf(set *ranges, d *decoder) string {
	first, n := d.Uint(), d.Uint()
	if !r.s.Holds(first) || n == 0 || n > r.s.backlog.next-first {
		return "a range is empty, passes the end or starts with a gap"
	}
	if _, end, ok := set.floor(r.s.backlog.next); ok && first < end {
		return outOfOrder
	}
	treePut(&set.tree, first, first+n)
	return ""
}
