package mover

import (
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/copies"
	"weida/broker/wire/deaths"
	"weida/broker/wire/schedule"
)

// messagePast is what the headers of a dead message say about its way so far.
type messagePast struct {
	own routedBy
	// asksForDelay says that a delayed exchange would delay it.
	asksForDelay bool
	// trusted says that it is a due message whose origin a mover or an admin has written.
	trusted bool
	// temporary says that it is a due message which an AMQP client has published without a route to a lasting queue.
	// The producer id shows the protocol, because dead letters and other publishers pass headers on.
	temporary bool
	// endsWith has the uids of the temporary queues to which such a message had a route.
	endsWith []uint64
	// droppedBy is the queue whose maximum length has made a due message a dead letter, or "".
	droppedBy string
	// expiredIn has the queues in which it has expired or was dropped since a consumer last failed on it, the most
	// recent first.
	expiredIn []string
	// unrouted is why its headers reach no queue from an exchange in the routes of a version, or nil.
	unrouted      *deadLetterRoute
	exchange      string
	routesVersion uint64
}

// mayEnd reports whether it is a due message that can be dropped for lack of a route.
func (p *messagePast) mayEnd() bool { return p.temporary || p.droppedBy != "" }

// messagePasts has the pasts of the dead messages that a Mover has examined.
type messagePasts struct{ byOffset map[uint64]messagePast }

// pastOf returns the past of a dead message. It reads the headers once, however long the message waits.
func (m *Mover) pastOf(msg *queue.Message) (messagePast, *moveFailure) {
	if past, known := m.pasts.byOffset[msg.Offset]; known {
		return past, nil
	}
	if f := m.unfit.unreadable[msg.Offset]; f != nil {
		return messagePast{}, f
	}
	headers, err := m.source.headersOf(msg)
	if err != nil {
		f := unreadable(msg.Offset, err)
		m.unfit.learn(msg, 0, f)
		return messagePast{}, f
	}
	delay, _ := properties.Delay(headers) // an invalid one is none
	past := messagePast{own: routingOf(headers), asksForDelay: delay != 0}
	past.own.key, past.own.further = strings.Clone(past.own.key), strings.Clone(past.own.further)
	for _, d := range deaths.Of(headers) {
		if !engine.IsAutomatic(d.Reason) {
			break
		}
		past.expiredIn = append(past.expiredIn, strings.Clone(d.Queue))
	}
	if past.expiredIn != nil {
		if stored, _ := m.source.messageAt(msg.Offset); !stored.TrustedOrigin { // a client has published it again
			past.expiredIn = nil
		}
	}
	if m.routesDue() {
		stored, _ := m.source.messageAt(msg.Offset)
		if copies.IsSenderID(stored.Producer) {
			past.endsWith, past.temporary = schedule.Temporary(headers)
		}
		past.trusted = stored.TrustedOrigin && headers.Get(wire.HeaderOriginQueue) != ""
		if died := deaths.Of(headers); past.trusted && len(died) > 0 && died[0].Reason == wire.ReasonMaxLength {
			past.droppedBy = strings.Clone(died[0].Queue)
		}
	}
	m.pasts.byOffset[msg.Offset] = past
	return past, nil
}

// forgetPasts drops what is known of messages that have left, once they are the majority.
func (m *Mover) forgetPasts() {
	var gone []uint64
	m.q.Read(func(s *queue.State) {
		if uint64(len(m.pasts.byOffset)) > 2*s.Counts().Dead+queue.MoveMax {
			gone = slices.DeleteFunc(slices.Collect(maps.Keys(m.pasts.byOffset)), s.Holds)
		}
	})
	for _, offset := range gone {
		delete(m.pasts.byOffset, offset)
	}
}

// circles returns a failure if a message would return to a queue in which it has died, without a consumer and through
// queues that all have a ttl or a maximum length. It could do so for ever.
func (p *deadLetterPlanner) circles(msg *queue.Message, target *control.Queue) *moveFailure {
	if !engine.IsAutomatic(msg.Dead.String()) || !discards(&p.router.policy) || !discards(&target.Spec.Delivery) {
		return nil
	}
	if name := target.Metadata.Name; name != p.m.q.Name() {
		past, f := p.m.pastOf(msg)
		i := slices.Index(past.expiredIn, name)
		if f != nil || i < 0 || !p.allDiscard(past.expiredIn[:i]) {
			return f
		}
	}
	if msg.Dead == queue.DeadMaxLength {
		f := failure(wire.Unsafe, "a dropped message would return to the queue %q, and could circle for ever; give this "+
			"queue another dead-letter route, or purge it", target.Metadata.Name)
		f.circles = true
		return f
	}
	return failure(wire.Unsafe, "a message would return to the queue %q by expiry alone, and would circle for ever; "+
		"to return it to its consumers, remove the ttl of their queue until it is handled; purge this queue to drop it",
		target.Metadata.Name)
}

// discards reports whether messages can die under a policy without a consumer.
func discards(p *control.DeliveryPolicy) bool {
	return p.TTL != 0 || p.TTLZero || p.HasMaxLength() && !p.RejectPublish
}

func (p *deadLetterPlanner) allDiscard(names []string) (all bool) {
	if len(names) == 0 {
		return true
	}
	p.m.port.Registry(func(s *control.State) {
		all = !slices.ContainsFunc(names, func(name string) bool {
			q, _ := s.Queue(name)
			return !discards(&q.Spec.Delivery)
		})
	})
	return all
}
