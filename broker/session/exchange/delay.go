package exchange

import (
	"slices"
	"strings"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
	"weida/broker/wire/schedule"
	"weida/internal/host/wait"
)

// A message that asks a delayed exchange for a delay is scheduled in the queue of that exchange, whose mover routes it
// when it is due.

// delayQueuePoll is the time between two looks for the queue of a new delayed exchange.
const delayQueuePoll = 2 * time.Millisecond

// delay is what differs in the copies that have passed a delayed exchange. It is zero if none does.
type delay struct {
	headers wire.Headers
	length  time.Duration
	marked  map[uint64]wire.Headers // by the uid of a delay queue, for a copy with schedule.MarkTemporary
}

// asksDelay reports whether a delayed exchange holds the message. readDelay refuses one with an invalid delay.
func (m *Message) asksDelay() bool {
	length, err := properties.Delay(m.message.Headers)
	return length != 0 || err != nil
}

// routeHeld is route that waits for up to Patience while a delayed exchange has no queue yet.
func (m *Message) routeHeld(find func(*control.State)) {
	for began := time.Now(); ; {
		m.awaitsQueue = false
		m.route(find)
		if m.outdated && !m.hasRoute() && m.router.follower.awaitElection() {
			m.outdated = false
			continue
		}
		if !m.awaitsQueue || time.Since(began) > Patience || m.router.follower.isSilent() ||
			!wait.Sleep(m.router.ctx, delayQueuePoll) {
			return
		}
	}
}

// behindDelay routes the message from the exchange of a delay queue, as if it were due now.
func (m *Message) behindDelay(f *finder, q *destination) (due *Message, noRoute *wire.Error) {
	due = &Message{
		router: m.router, exchange: strings.TrimPrefix(q.name, routing.DelayQueuePrefix), keys: m.keys,
		message: m.message, outdated: m.outdated, asIfDue: true,
	}
	due.route(func(s *control.State) { due.queues, noRoute = f.route(s, due) })
	return due, noRoute
}

// checkBehindDelays refuses a message that would be refused if it were due now. A delayed exchange that has no route
// for the message gets no copy. An AMQP publisher is not checked, as in RabbitMQ's plugin.
func (p *Publisher) checkBehindDelays(m *Message, size uint64) *wire.Error {
	var noRoute *wire.Error
	routed := m.queues[:0]
	for _, q := range m.queues {
		if q.holds {
			var due *Message
			due, noRoute = m.behindDelay(&p.finder, q)
			if !due.hasRoute() {
				continue
			}
			if refused := due.checkQueues(size); refused != nil {
				return refused
			}
		}
		routed = append(routed, q)
	}
	m.queues = routed
	if len(routed) == 0 && noRoute == ErrStopped {
		return m.router.refuse(noRoute)
	}
	return nil
}

// readDelay sets m.delay if the message has passed a delayed exchange and asks it for a delay. The code of a refusal is
// wire.OutOfRange.
func (m *Message) readDelay() *wire.Error {
	if !slices.ContainsFunc(m.queues, func(q *destination) bool { return q.holds }) {
		return nil
	}
	length, err := properties.Delay(m.message.Headers)
	if err != nil {
		return &wire.Error{Code: wire.OutOfRange, Detail: "A delayed exchange refuses the message: " + err.Error()}
	}
	if length == 0 {
		return nil
	}
	m.delay = delay{headers: properties.Delayed(m.message.Headers, length), length: max(length, m.message.Delay)}
	m.delay.headers = m.delay.headers.With(schedule.HeaderHeld, schedule.Held(m.message.Headers, m.message.TTL))
	for _, q := range m.queues {
		if q.marksRoutes && m.numbered { // other publishers' messages are always kept
			due, _ := m.behindDelay(&m.router.finder, q)
			m.delay.markTemporary(q, due.queues)
		}
	}
	return nil
}

// markTemporary lets the copy in a delay queue end with the queues that it reaches now, if those are all temporary.
func (d *delay) markTemporary(holder *destination, reached []*destination) {
	isLasting := func(q *destination) bool { return q.lasting }
	if len(reached) > schedule.TemporaryMax || slices.ContainsFunc(reached, isLasting) {
		return
	}
	var uids []uint64
	for _, q := range reached {
		uids = append(uids, q.uid)
	}
	if d.marked == nil {
		d.marked = make(map[uint64]wire.Headers)
	}
	d.marked[holder.uid] = schedule.MarkTemporary(d.headers, uids)
}

// apply changes the copy for a queue.
func (d *delay) apply(to *destination, m *client.Message) {
	if to.holds && d.headers != nil {
		m.Headers = d.headers
		m.Delay = d.length
	}
	if to.holds {
		m.TTL = 0
	}
	if marked := d.marked[to.uid]; marked != nil {
		m.Headers = marked
	}
}
