package queue

// A consumer that has to stop may withdraw a delivery that its application has seen. That undoes the attempt, so the
// number of the next attempt may be 1 again. backlog.seen lists those messages, and their deliveries are marked.

// markSeen records that an application has seen a present message.
func (b *backlog) markSeen(offset uint64) {
	if !b.seen.has(offset) {
		b.seen.add(offset, offset+1)
	}
}

// isSeen reports whether markSeen was called for a present message.
func (b *backlog) isSeen(offset uint64) bool { return b.seen.len > 0 && b.seen.has(offset) }

func (r *Restorer) seen(d *decoder) string { return r.rangeOf(&r.s.backlog.seen, d) }
