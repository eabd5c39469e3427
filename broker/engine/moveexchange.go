package engine

import (
	"cmp"
	"fmt"
	"strings"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
)

// A dead-letter exchange chooses the target of each dead message. A move takes messages with the same target. Those
// without one wait like unfit ones.

// deadLetterRouter routes dead messages during one step of a Mover, and remembers the route of each key.
type deadLetterRouter struct {
	m      *Mover
	stamp  queue.MoveStamp
	routes map[string]*deadLetterRoute // by routing key
}

// deadLetterRoute is a target, or why there is none.
type deadLetterRoute struct {
	target control.Queue
	why    *moveFailure
}

// newRouter returns nil unless the queue has a dead-letter exchange.
func (m *Mover) newRouter() *deadLetterRouter {
	policy := m.q.Delivery()
	if policy.DeadLetterExchange == "" {
		return nil
	}
	r := &deadLetterRouter{m: m, routes: make(map[string]*deadLetterRoute)}
	r.stamp.Exchange = policy.DeadLetterExchange
	if r.stamp.RoutingKey, r.stamp.Fixed = policy.DeadLetterKey(); r.stamp.Fixed {
		return r
	}
	// An AMQP client knows the queue's name without its virtual host, which is a prefix of the exchange's name too.
	r.stamp.RoutingKey = m.q.o.Name
	if short := withoutSharedPath(m.q.o.Name, r.stamp.Exchange); r.routeKey(m.q.o.Name).why != nil {
		r.stamp.RoutingKey = short
	}
	return r
}

// withoutSharedPath removes from a name the longest prefix that ends with "/" and that the other name has too.
func withoutSharedPath(name, other string) string {
	for end := strings.LastIndexByte(name, '/'); end >= 0; end = strings.LastIndexByte(name[:end], '/') {
		if strings.HasPrefix(other, name[:end+1]) {
			return name[end+1:]
		}
	}
	return name
}

// deadLetterKey returns the routing key of a message in the dead-letter exchange of a move.
func deadLetterKey(stamp *queue.MoveStamp, own routedBy) string {
	if stamp.Fixed || !own.routed {
		return stamp.RoutingKey
	}
	return own.key
}

// routedBy is a message's own routing key.
type routedBy struct {
	key    string
	routed bool // it has a key, even if that is empty
}

func routingOf(h wire.Headers) routedBy {
	key := h.Get(wire.HeaderRoutingKey)
	return routedBy{key, key != "" || h.Get(wire.HeaderExchange) != ""}
}

// route returns the target of a message. It keeps the keys of those that wait, so that it reads their headers once.
func (r *deadLetterRouter) route(msg *queue.Message) *deadLetterRoute {
	u := r.m.unfit
	own, known := u.unrouted[msg.Offset]
	if f := u.unreadable[msg.Offset]; f != nil {
		return &deadLetterRoute{why: f}
	}
	if !known && !r.stamp.Fixed {
		headers, err := r.m.source.headersOf(msg)
		if err != nil {
			u.learn(msg, 0, unreadable(msg.Offset, err))
			return &deadLetterRoute{why: u.unreadable[msg.Offset]}
		}
		own = routingOf(headers)
	}
	route := r.routeKey(deadLetterKey(&r.stamp, own))
	if route.why != nil && !known && !r.stamp.Fixed {
		if u.unrouted == nil {
			u.unrouted = make(map[uint64]routedBy)
		}
		u.unrouted[msg.Offset] = routedBy{strings.Clone(own.key), own.routed}
	}
	return route
}

func (r *deadLetterRouter) routeKey(key string) *deadLetterRoute {
	if route := r.routes[key]; route != nil {
		return route
	}
	route, q := new(deadLetterRoute), r.m.q
	r.routes[key] = route
	r.m.port.Registry(func(s *control.State) {
		var whyNot string
		route.target, whyNot = s.RouteDeadLetter(uint64(q.o.ID), key)
		source, _ := s.QueueOf(uint64(q.o.ID))
		switch denied := s.DeadLettersDenied(uint64(q.o.ID)); {
		case source.Spec.Delivery.DeadLetterExchange != r.stamp.Exchange:
			route.why = failure(wire.NotReady, "the exchange %q is no longer the dead-letter exchange", r.stamp.Exchange)
		case denied != "":
			route.why = failure(wire.NotAllowed, "%s", denied)
		case whyNot != "":
			route.why = failure(wire.UnknownQueue, "%s", whyNot)
		}
	})
	if route.why == nil {
		route.why = r.m.checkEvidence(&route.target)
	}
	return route
}

// selectDead returns the request for the first dead message that can be moved, and for the next ones with the same
// target. The request is nil if none can.
func (r *deadLetterRouter) selectDead() (*control.Queue, *queue.MoveRequest) {
	var view *queue.View
	r.m.q.Read(func(s *queue.State) { view = s.View() })
	var target *control.Queue
	var first *moveFailure
	var waiting, movable int
	req := &queue.MoveRequest{Dead: true, Stamp: r.stamp}
	for msg := range view.Dead {
		route := r.route(&msg)
		why := route.why
		if why == nil {
			why = r.m.unfitness(&msg, &route.target)
		}
		if why != nil {
			waiting, first = waiting+1, cmp.Or(first, why)
			continue
		}
		if target = cmp.Or(target, &route.target); target.Metadata.UID == route.target.Metadata.UID {
			req.Target, req.Offsets = target.Metadata.UID, append(req.Offsets, msg.Offset)
		}
		if movable++; movable == queue.MoveMax {
			break
		}
	}
	if r.m.unfit.summary = ""; first != nil {
		r.m.unfit.summary = fmt.Sprintf("%d cannot be moved: %s", waiting, first.text)
	}
	if target == nil {
		return nil, nil
	}
	return target, req
}

// stillLeadsTo reports whether the dead messages of the move under way may go to its target.
func (m *Mover) stillLeadsTo(move *queue.Move, target *control.Queue) bool {
	if r := m.newRouter(); r != nil {
		route := r.route(&move.Messages[0].Message)
		return route.why == nil && route.target.Metadata.UID == move.Target
	}
	return target.Metadata.Name == m.q.Delivery().DeadLetterQueue && m.denied(target.Metadata.Name) == nil
}
