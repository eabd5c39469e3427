package queue

// A snapshot of version 4 has everything that one of version 3 has, but its list of claims may be empty. A second
// header (see extensionHead) and these lists follow. Each starts with its count. A key is written as its difference
// from the previous key of the list, and a value of a column as a signed difference from the previous value.
//
//	marks       each: end (a key), time
//	producers   those with a last activity, each: slot (a key), that time
//	subs        one for each subscription: identity, last activity, rank, timeout, stalled, suspended, poll
//	holders     the lease subscriptions, each: identity, last activity
//	leases      each: index of its holder, offset, attempt
//	skipped     each: first offset (a key), length
//	move        each: offset (a key), sequence, attempts and reason as in dead
//	due         a column: offset, the end of its delay
//	attempts    a column: offset of a delayed message, attempts
//	dead        a column: offset, attempts times four plus the reason
//	deadlines   a column: offset of an open delivery, its deadline
//	running     a column: offset, when it expires
//	paused      the same, for messages that are under delivery or being redriven
//	tombstones  two lists, old and young, each: hash (a key), next sequence

// extension writes what version 4 adds.
func (w *pieces) extension(s *State) {
	w.extensionHead(s)
	w.numbers(uint64(len(s.published)))
	last := uint64(0)
	for _, m := range s.published {
		w.numbers(m.end-last, m.time)
		last = m.end
	}
	w.activity(s)
	w.subDetails(s)
	w.leases(s)
	w.keyed(&s.skipped.tree, func(first, end uint64) uint64 { return end - first })
	w.numbers(uint64(len(s.move.messages)))
	last = 0
	for _, m := range s.move.messages {
		w.numbers(m.offset-last, m.seq, packDead(m.attempts, m.reason))
		last = m.offset
	}
	for _, c := range s.columns() {
		w.column(c)
	}
	w.keyed(&s.tombstones.old, func(_, next uint64) uint64 { return next })
	w.keyed(&s.tombstones.young, func(_, next uint64) uint64 { return next })
}

// columns returns all columns, in the order of a snapshot.
func (s *State) columns() [6]*column {
	return [...]*column{
		&s.delays.due, &s.delays.attempts, &s.dead, &s.deadlines, &s.expiries.running, &s.expiries.paused,
	}
}

// numbers writes the end of an item, and reports whether to continue.
func (w *pieces) numbers(list ...uint64) bool {
	w.b = appendNumbers(w.b, list...)
	return w.more()
}

func (w *pieces) extensionHead(s *State) {
	w.b = appendInt(appendBool(w.b, s.clock.ticked), uint64(s.clock.wall))
	w.b = s.policy.append(appendNumbers(w.b, s.clock.now, s.clock.first, s.ttlSince))
	c := &s.counts
	w.numbers(c.DeadLettered, c.Redriven, c.Expired, c.Exhausted, c.TimedOut, s.lastRank, s.move.lastSeq, s.move.target)
}

func (w *pieces) activity(s *State) {
	var n, last uint64
	s.producers.from(0, func(_ uint64, at **producer) bool {
		if (*at).active != 0 {
			n++
		}
		return true
	})
	w.numbers(n)
	s.producers.from(0, func(slot uint64, at **producer) bool {
		if (*at).active != 0 {
			w.numbers(slot-last, (*at).active)
			last = slot
		}
		return !w.done
	})
}

func (w *pieces) subDetails(s *State) {
	w.numbers(uint64(len(s.subs)))
	for _, sub := range s.subs {
		w.b = appendNumbers(append(w.b, sub.identity[:]...), sub.active, sub.rank, sub.timeout)
		w.b = appendBool(appendBool(appendBool(w.b, sub.stalled), sub.suspended), sub.poll)
		w.more()
	}
}

func (w *pieces) leases(s *State) {
	w.numbers(uint64(len(s.leases)))
	n := 0
	for _, sub := range s.leases {
		w.b = append(w.b, sub.identity[:]...)
		w.numbers(sub.active)
		n += sub.open.len
	}
	w.numbers(uint64(n))
	for i, sub := range s.leases {
		sub.open.from(0, func(offset uint64, attempt *uint64) bool { return w.numbers(uint64(i), offset, *attempt) })
	}
}

func (w *pieces) keyed(t *tree[uint64], value func(k, v uint64) uint64) {
	w.numbers(uint64(t.len))
	last := uint64(0)
	t.from(0, func(k uint64, v *uint64) bool {
		gap := k - last
		last = k
		return w.numbers(gap, value(k, *v))
	})
}

func (w *pieces) column(c *column) {
	w.numbers(uint64(c.len))
	var lastKey, lastValue uint64
	c.all(func(k, v uint64) bool {
		w.b = appendInt(appendNumbers(w.b, k-lastKey), v-lastValue)
		lastKey, lastValue = k, v
		return w.more()
	})
}
