package amqp

import (
	"time"

	"weida/broker/internal/amqp/frame"
)

// In RabbitMQ, a basic.qos without global applies only to later consumers. Celery sends it to change its running ones,
// if the server has another name. To serve both, a count that a basic.consume follows at once is for that and later
// consumers. Any other count is for the running ones too. Until that is known, they have the lower of the two counts.
// The exception is a client that sets a count for one consumer, and then restores the channel's former count.

const (
	// qosWait is how soon a basic.consume must follow a basic.qos, or a declare or bind after it.
	qosWait = 200 * time.Millisecond
	// qosWaitMax limits that wait in all.
	qosWaitMax = 2 * time.Second
	// qosUndoFor is how long after that wait a basic.consume of a slow client still takes the count for itself.
	qosUndoFor = 5 * time.Second
)

// consumerQos is a channel's prefetch count for each consumer.
type consumerQos struct {
	count   uint64     // of the next consumer; 0 is no limit
	change  *qosChange // nil unless count may yet apply to the running consumers
	adjusts bool       // a count has been applied to running consumers
	former  uint64     // the count before this one
	used    bool       // a consumer has begun with count

	// If count is the first that was applied to running consumers, these are their counts before it.
	replaced   map[*subscription]uint64
	replacedAt time.Time
}

// qosChange is the wait for a basic.consume. Its fields are guarded by connection.turn.
type qosChange struct{ due, latest time.Time }

// lowerLimit returns the stricter of two limits, of which 0 is none.
func lowerLimit(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// limitLocked returns a consumer's own prefetch count.
func (con *consuming) limitLocked(s *subscription) uint64 {
	if con.qos.change != nil {
		return lowerLimit(s.limit, con.qos.count)
	}
	return s.limit
}

func (con *consuming) basicQos(m *frame.BasicQos) error {
	if m.PrefetchSize != 0 {
		return frame.ConnectionError(frame.NotImplemented, "prefetch-size is not supported; set only a prefetch count")
	}
	shared := con.setLimits(m)
	began := time.Now()
	// Only a global count gives running consumers room in RabbitMQ. Celery changes the other one for single tasks, and
	// waiting would cost an entry in each of its queues.
	con.awaitCredit(func(s *subscription) bool { return shared || s.prefetch.urgent })
	if change := con.qos.change; change != nil { // the client could not send a basic.consume meanwhile
		change.due = change.due.Add(min(time.Since(began), change.latest.Sub(change.due)))
	}
	con.send(&frame.BasicQosOk{})
	return nil
}

// setLimits applies a basic.qos, and reports whether that has set or ended the global count.
func (con *consuming) setLimits(m *frame.BasicQos) (shared bool) {
	running := con.find(func(s *subscription) bool { return s.listed && !s.noAck }) != nil
	keepsShared := con.conn.server.keepsVersion8(con.conn.server.o.GlobalPrefetch, "kept")
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	switch count := uint64(m.PrefetchCount); {
	case m.Global:
		con.shared.setLimit(count)
	case keepsShared || con.shared.limit == 0:
		if con.setCountLocked(count, running) {
			con.applyLimitsLocked()
		}
		return false
	default:
		con.setCountLocked(count, running)
		con.shared.setLimit(0)
	}
	con.applyLimitsLocked()
	return true
}

// setCountLocked handles a basic.qos without global. Celery raises the count for each task that it holds back, and
// gets the next ones only then. So on a channel that is known to do that, a small step does not wait. It reports
// whether the running consumers may be affected.
func (con *consuming) setCountLocked(count uint64, running bool) bool {
	q := &con.qos
	small := count <= 2*q.count && q.count <= 2*count
	restores := q.used && count == q.former && count != 0
	q.former, q.count, q.used, q.replaced = q.count, count, false, nil
	switch {
	case !running || restores || q.change != nil:
		return q.change != nil
	case q.adjusts && small:
		con.adjustLocked()
	default:
		change := &qosChange{due: time.Now().Add(qosWait), latest: time.Now().Add(qosWaitMax)}
		q.change = change
		time.AfterFunc(qosWait, func() { con.endQosWait(change) })
	}
	return true
}

// postponeQos is called after each synchronous method. A declare or a bind may prepare a basic.consume.
func (con *consuming) postponeQos(m frame.Method) {
	switch m.(type) {
	case *frame.QueueDeclare, *frame.QueueBind, *frame.ExchangeDeclare:
		con.deliveryMu.Lock()
		defer con.deliveryMu.Unlock()
		if change := con.qos.change; change != nil {
			change.due = time.Now().Add(min(qosWait, time.Until(change.latest)))
		}
	}
}

// endQosWait applies the count to the running consumers, unless a basic.consume has come.
func (con *consuming) endQosWait(change *qosChange) {
	con.conn.turn.Lock() // the basic.consume may be under way
	defer con.conn.turn.Unlock()
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	switch left := time.Until(change.due); {
	case con.qos.change != change:
	case left > 0:
		time.AfterFunc(left, func() { con.endQosWait(change) })
	default:
		if !con.qos.adjusts {
			con.qos.replaced, con.qos.replacedAt = make(map[*subscription]uint64), time.Now()
			for s := range con.subscriptions.all {
				con.qos.replaced[s] = s.limit
			}
		}
		con.qos.change, con.qos.adjusts = nil, true
		con.adjustLocked()
		con.applyLimitsLocked()
	}
}

func (con *consuming) adjustLocked() {
	for s := range con.subscriptions.all {
		s.limit = con.qos.count
	}
}

// dropQosChangeLocked leaves the running consumers their counts, because a new consumer has taken the channel's.
func (con *consuming) dropQosChangeLocked() {
	q := &con.qos
	undoes := q.replaced != nil && time.Since(q.replacedAt) < qosUndoFor
	if undoes {
		for s, limit := range q.replaced {
			s.limit = limit
		}
		q.adjusts = false
	}
	q.used, q.replaced = true, nil
	if q.change != nil || undoes {
		q.change = nil
		con.applyLimitsLocked()
	}
}

// applyLimitsLocked adapts the credit of the consumers with acks to their prefetch counts.
func (con *consuming) applyLimitsLocked() {
	for s := range con.subscriptions.all {
		if !s.noAck {
			con.regrantLocked(s)
		}
	}
	con.watchSharedLocked()
	con.notifyLocked()
}
