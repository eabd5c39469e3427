package credit

// With global, a prefetch count is for all consumers of a channel together. Their queues know nothing of each other, so
// each consumer has credit for all free places, and the first deliveries take them. If the channel then stays full, the
// other messages return to their queues, and the credit is taken back. A consumer that was passed over in this way gets
// the next free place, so a queue that answers later is not left out.
//
// The channel counts as staying full after 50 ms.

// sharedCount is a channel's global prefetch count.
type sharedCount struct {
	limit      uint64 // 0 is no limit
	former     uint64 // the limit before the last basic.qos
	open       uint64 // the open deliveries of the consumers with acks, also while there is no limit
	committing uint64 // those of them that a running commit will end
	passedOver int    // the consumers with that mark
	freed      bool   // a place may have become free since the sharedTimer started
	stuck      bool   // the channel has been full for a whole sharedTimer, and still is
}

func (q *sharedCount) full() bool { return q.limit > 0 && q.open >= q.limit }

// hadPlace reports whether the former limit would admit a delivery.
func (q *sharedCount) hadPlace() bool { return q.former == 0 || q.open < q.former }

func (q *sharedCount) setLimit(limit uint64) {
	q.limit = limit
	q.freed = true
	q.stuck = false
}

func (q *sharedCount) freePlace() {
	q.open--
	q.freed = true
	q.stuck = false
}

// placesFor returns the places that a consumer may have credit for. They are free, or a running commit frees them. A
// count that has fallen may be below the open deliveries, so not every settle frees a place.
func (q *sharedCount) placesFor(c *consumer) uint64 {
	places := q.limit - min(q.limit, q.open-q.committing)
	if q.passedOver > 0 && !c.passedOver {
		return min(places, c.committing)
	}
	return places
}

func (q *sharedCount) passOver(c *consumer) {
	if !c.passedOver {
		c.passedOver = true
		q.passedOver++
	}
}

func (f *Flow) takeSharedPlace(c *consumer) {
	f.shared.open++
	if c.passedOver {
		c.passedOver = false
		f.shared.passedOver--
		f.raiseAll()
	}
}

// watchShared starts the sharedTimer if messages or places may be waiting. A single consumer has no credit beyond the
// count.
func (f *Flow) watchShared() {
	q := &f.shared
	contended := q.full() && (len(f.consumers) > 1 || len(f.waiting) > 0)
	if len(f.timers[sharedTimer]) == 0 && !q.stuck && (contended || q.passedOver > 0) {
		q.freed = false
		f.startTimer(sharedTimer, nil)
	}
}

func (f *Flow) reviewShared() {
	switch q := &f.shared; {
	case !q.full(): // the queues of the consumers that were passed over may be empty by now
		q.passedOver = 0
		for _, c := range f.consumers {
			c.passedOver = false
		}
		f.raiseAll()
	case !q.freed:
		q.stuck = true
		f.adaptAll()
	}
}
