//go:build full

package sessiontest

import "slices"

// A queue may drop, expire or refuse a message only while no consumer has room for it. A client cannot see that moment.
// It does know how much credit each consumer had been promised by then. A consumer that has received less by the end of
// the round had room all the time.

// leastCredit is how much of a consumer's room a queue without bounds is sure to know of. Beyond it, the node may save
// a small step for later, or fetch fewer messages ahead.
const leastCredit = 4

// credits says how many deliveries each consumer has room for, counted from the beginning of the round.
type credits map[*consumer]int

// promisedCredit returns the credit that a message finds if a connection publishes it now. Only that connection's own
// settles count, because the message may overtake those of others.
func (s *session) promisedCredit(q *queue, publisher *connection) credits {
	promised := make(credits)
	for _, k := range s.consumersOf(q) {
		credit := min(k.round.limit.low-k.round.held, k.ch.prefetch.global-k.ch.round.held)
		switch {
		case !k.started:
		case k.noAck:
			promised[k] = unlimited
		case k.ch.conn == publisher:
			promised[k] = credit + k.round.settled
		default:
			promised[k] = credit
		}
	}
	return promised
}

// reliableCredit returns the part of a promise that the rest of the round has left in force. With a nil promise, it
// returns the credit from before the round.
func (s *session) reliableCredit(q *queue, promised credits) credits {
	consumers := s.consumersOf(q)
	late := (q.round.newLeader && s.round.fault >= disruption) || s.round.fault >= interruption
	if late || s.round.cutOff || q.round.paused || (q.singleActive && q.reordered) {
		return nil
	}
	if q.singleActive && len(consumers) > 1 {
		consumers = consumers[:1]
	}
	reliable := make(credits)
	for _, k := range consumers {
		switch {
		case !k.running() || s.mayReturnUnseen(k):
		case k.round.lowered:
			reliable[k] = min(k.round.room, max(0, min(k.round.limit.low-k.round.held, k.ch.round.global.low-k.ch.round.held)))
		case k.ch.conn.stalled && (k.noAck || k.round.limit.high == unlimited): // earlier rounds may have used its window
		case !q.bounded():
			reliable[k] = min(max(k.round.room, promised[k]), leastCredit)
		case q.round.newLeader || s.round.fault > transfer: // a publish then does not wait for credit
			reliable[k] = k.round.room
		default:
			reliable[k] = max(k.round.room, promised[k])
		}
	}
	return reliable
}

// mayReturnUnseen reports whether messages that were assigned to a consumer may have returned without a delivery.
func (s *session) mayReturnUnseen(k *consumer) bool {
	return k.ch.closing || k.ch.uncertain() || k.queue.round.replaced || s.mayLoseCredit(k)
}

// mayLoseCredit is mayReturnUnseen for the causes that leave the channel open.
func (s *session) mayLoseCredit(k *consumer) bool {
	ch := k.ch
	// Each consumer has credit for all that is free of a global count.
	outrun := k.shares && ch.round.held+ch.round.received >= ch.round.global.low
	interrupted := k.cancelling || k.queue.round.newLeader || s.round.fault > transfer
	if k.queue.bounded() { // a cancel waits only 5 s for the assigned messages
		return outrun || (k.cancelling && s.round.fault >= interruption)
	}
	return outrun || k.round.lowered || interrupted || ch.conn.stalled
}

func (s *session) auditExpiry(e *entry) {
	q := e.queue
	if e.delivered || slices.ContainsFunc(s.consumersOf(q), s.mayReturnUnseen) ||
		slices.ContainsFunc(q.round.gets, (*channel).uncertain) {
		return // it may have expired on its return
	}
	for k, credit := range s.reliableCredit(q, e.credit) {
		earlier := filter(k.round.received, func(other *entry) bool { return !e.precedes(other.message) })
		if len(earlier) < credit {
			s.failf("%s has expired although there was room: %s had credit for %d, and got %d", e, k.tag, credit, len(earlier))
		}
	}
}

func (s *session) auditRefusal(e *entry) {
	if !s.mayHaveBeenFull(e.queue, e.credit) {
		s.failf("%s is refused although there was room", e)
	}
}

// auditDrop looks for a message whose publish or return may have pushed e out of its queue.
func (s *session) auditDrop(e *entry) {
	q := e.queue
	if q.maxLength == unlimited || q.refuses {
		s.failf("%s is lost", e)
	}
	mayFail := func(ch *channel) bool { return (ch.closing || ch.uncertain()) && !ch.spared() }
	returned := q.round.requeued || s.round.unreached || slices.ContainsFunc(q.entries, (*entry).mayHaveFailed) ||
		slices.ContainsFunc(q.round.gets, mayFail) ||
		slices.ContainsFunc(s.consumersOf(q), func(k *consumer) bool {
			return s.mayLoseCredit(k) || mayFail(k.ch)
		})
	if returned && s.mayHaveBeenFull(q, nil) {
		return
	}
	published := filter(q.entries, func(other *entry) bool { return other.credit != nil })
	if !returned && len(published) == 0 {
		s.failf("%s is dropped although no client has published or returned a message", e)
	}
	if !slices.ContainsFunc(published, func(other *entry) bool { return s.mayHaveBeenFull(q, other.credit) }) {
		s.failf("%s is dropped although there was room", e)
	}
}

// mayHaveBeenFull reports whether the round has had enough messages to use up some credit, and to fill the queue too.
func (s *session) mayHaveBeenFull(q *queue, promised credits) bool {
	beyondCredit := q.ready() + q.round.delivered
	for k, credit := range s.reliableCredit(q, promised) {
		if len(k.round.received) < credit {
			return false
		}
		beyondCredit -= credit
	}
	return beyondCredit >= q.maxLength || q.round.purged || s.mayLoseUnseen(q)
}
