package amqp

import "time"

// With global, a prefetch count is for all consumers of a channel together. Their queues know nothing of each other, so
// each consumer has credit for all free places, and the first deliveries take them. If the channel then stays full, the
// other messages return to their queues, and the credit is taken back. A consumer that was passed over in this way gets
// the next free place, so a queue that answers later is not left out.

// sharedWait is how long messages wait for a place on a full channel, and how long a place waits for a consumer that
// was passed over.
const sharedWait = 50 * time.Millisecond

// sharedQos is a channel's global prefetch count.
type sharedQos struct {
	limit      uint64 // 0 is no limit
	open       uint64 // the deliveries that count against limit
	changes    uint64 // rises when a place may have become free
	passedOver int    // the subscriptions with that mark
	stuck      bool   // the channel has been full for sharedWait
	watching   bool   // reviewShared is scheduled
}

func (q *sharedQos) setLimit(limit uint64) {
	q.limit, q.stuck = limit, false
	q.changes++
}

func (q *sharedQos) full() bool { return q.limit > 0 && q.open >= q.limit }

// roomFor returns the free places that a consumer may have credit for.
func (q *sharedQos) roomFor(s *subscription) uint64 {
	if q.full() || q.passedOver > 0 && !s.passedOver {
		return 0
	}
	return q.limit - q.open
}

// awaitSharedLocked waits for a place on a full channel, and reports whether there is one.
func (con *consuming) awaitSharedLocked(s *subscription) bool {
	q := &con.shared
	con.watchSharedLocked()
	if !con.awaitLocked(s.ctx, func() bool { return !q.full() || q.stuck }) {
		return false
	}
	if q.full() && !s.passedOver {
		s.passedOver = true
		q.passedOver++
	}
	return !q.full()
}

// countSharedLocked gives a place to a delivery of s.
func (con *consuming) countSharedLocked(s *subscription) {
	q := &con.shared
	q.open++
	if s.passedOver {
		s.passedOver = false
		q.passedOver--
		con.grantSharedLocked()
	}
	if con.subscriptions.len() > 1 { // a single consumer has no credit beyond the count
		con.watchSharedLocked()
	}
}

// grantSharedLocked gives the consumers credit for the free places.
func (con *consuming) grantSharedLocked() {
	for s := range con.subscriptions.all {
		con.grantLocked(s)
	}
	con.watchSharedLocked()
}

// watchSharedLocked schedules reviewShared if messages or places may be waiting.
func (con *consuming) watchSharedLocked() {
	q := &con.shared
	if !q.watching && !q.stuck && (q.full() || q.passedOver > 0) {
		q.watching = true
		changes := q.changes
		time.AfterFunc(sharedWait, func() { con.reviewShared(changes) })
	}
}

// reviewShared ends a wait of sharedWait, at whose start sharedQos.changes had a value.
func (con *consuming) reviewShared(changes uint64) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	q := &con.shared
	switch q.watching = false; {
	case !q.full(): // the queues of the consumers that were passed over may be empty by now
		q.passedOver = 0
		for s := range con.subscriptions.all {
			s.passedOver = false
		}
		con.grantSharedLocked()
	case q.changes != changes:
		con.watchSharedLocked()
	default:
		q.stuck = true
		con.applyLimitsLocked()
	}
}
