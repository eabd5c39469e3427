package engine

import (
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/deaths"
)

// messagePast is what the headers of a dead message say about its way so far.
type messagePast struct {
	own routedBy
	// expiredIn has the queues in which it has expired since a consumer last failed on it, the most recent first.
	expiredIn []string
}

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
	past := messagePast{own: routingOf(headers)}
	past.own.key = strings.Clone(past.own.key)
	for _, d := range deaths.Of(headers) {
		if d.Reason != wire.ReasonExpired {
			break
		}
		past.expiredIn = append(past.expiredIn, strings.Clone(d.Queue))
	}
	if past.expiredIn != nil {
		if stored, _ := m.source.messageAt(msg.Offset); !stored.TrustedOrigin { // a client has published it again
			past.expiredIn = nil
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

// circles returns a failure if a message would return to a queue in which it has expired, by expiry alone and through
// queues that all have a ttl. It would do so for ever.
func (p *deadLetterPlanner) circles(msg *queue.Message, target *control.Queue) *moveFailure {
	if msg.Dead != queue.DeadExpired || p.router.policy.TTL == 0 || target.Spec.Delivery.TTL == 0 || !p.m.routed() {
		return nil
	}
	if name := target.Metadata.Name; name != p.m.q.o.Name {
		past, f := p.m.pastOf(msg)
		i := slices.Index(past.expiredIn, name)
		if f != nil || i < 0 || !p.haveTTL(past.expiredIn[:i]) {
			return f
		}
	}
	return failure(wire.Unsafe, "a message would return to the queue %q by expiry alone, and would circle for ever; "+
		"to return it to its consumers, remove the ttl of their queue until it is handled; purge this queue to drop it",
		target.Metadata.Name)
}

func (p *deadLetterPlanner) haveTTL(names []string) (all bool) {
	if len(names) == 0 {
		return true
	}
	p.m.port.Registry(func(s *control.State) {
		all = !slices.ContainsFunc(names, func(name string) bool {
			q, _ := s.Queue(name)
			return q.Spec.Delivery.TTL == 0
		})
	})
	return all
}
