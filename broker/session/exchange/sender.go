package exchange

import (
	"context"
	"slices"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/copies"
)

// The times of a Sender's targets. Its client cannot resend without the risk of a duplicate, so they outlast a slow
// change of leader.
const (
	// SenderStall is how long a queue without a leader may leave all its copies unanswered before its backlog is limited.
	SenderStall = 5 * time.Second
	// SenderPatience is how long any queue may do so before it counts as unavailable.
	SenderPatience = 30 * time.Second
)

var senderTiming = timing{stall: SenderStall, patience: SenderPatience, idle: time.Minute, waitsForLeader: true}

// Sender routes the messages of a client that has no producer ids, for a front end in the node's process. The front end
// checks the client's permissions, and bounds the memory of unanswered messages. Any goroutine may call the methods.
//
// All senders of one client on one node share one producer for each queue. That producer has an id, so it resends after
// a change of leader without a duplicate. It continues at the queue's next sequence each time it is opened. No sequence
// is therefore used twice, not even after a restart of the node.
type Sender struct {
	router   *Router
	producer string
	opened   time.Time
}

// Sender returns the sender for one connection of the client with a name.
func (r *Router) Sender(client string) Sender {
	return Sender{router: r, producer: copies.SenderID(r.o.Node, client), opened: time.Now()}
}

// ToQueue returns a message for one queue, or refuses it. A queue that does not exist makes it wire.Unroutable. size is
// the length of the body.
func (s Sender) ToQueue(ctx context.Context, queue string, m *client.Message, size int) (*Message, *wire.Error) {
	routed := s.begin("", m)
	find := func(state *control.State) { routed.queues = s.router.finder.queue(state, queue) }
	if s.router.o.Read(find); routed.queues == nil {
		current := s.catchUp(ctx)
		switch s.router.o.Read(find); {
		case routed.queues != nil:
		case current:
			return nil, &wire.Error{Code: wire.Unroutable, Detail: "There is no such queue"}
		default:
			return nil, cannotAsk("queue", queue)
		}
	}
	return routed, routed.check(uint64(size))
}

// ToQueues is ToQueue for several names. It leaves out those of no queue.
func (s Sender) ToQueues(ctx context.Context, queues []string, m *client.Message, size int) (*Message, *wire.Error) {
	all := s.begin("", m)
	names := slices.Compact(slices.Sorted(slices.Values(queues)))
	var missing string
	find := func(state *control.State) {
		all.queues, missing = nil, ""
		for _, name := range names {
			one := s.router.finder.queue(state, name)
			if all.queues = append(all.queues, one...); one == nil {
				missing = name
			}
		}
	}
	if s.router.o.Read(find); missing != "" {
		current := s.catchUp(ctx)
		if s.router.o.Read(find); missing != "" && !current {
			return nil, cannotAsk("queue", missing)
		}
	}
	if refused := all.check(uint64(size)); refused != nil {
		return nil, refused
	}
	if len(all.queues) == 0 {
		return nil, &wire.Error{Code: wire.Unroutable, Detail: "There are no such queues"}
	}
	return all, nil
}

// ToExchange is ToQueue for the queues that an exchange routes to. The message must have the headers
// wire.HeaderExchange and wire.HeaderRoutingKey.
func (s Sender) ToExchange(ctx context.Context, exchange string, keys Keys, m *client.Message, size int) (
	*Message, *wire.Error,
) {
	routed := s.begin(exchange, m)
	routed.keys = keys
	var refused *wire.Error
	find := func(state *control.State) { routed.queues, refused = s.router.finder.route(state, routed) }
	if routed.routeHeld(find); refused != nil && refused.Code == wire.UnknownExchange {
		current := s.catchUp(ctx)
		if routed.routeHeld(find); !current && refused != nil && refused.Code == wire.UnknownExchange {
			refused = cannotAsk("exchange", exchange)
		}
	}
	if refused != nil {
		return nil, s.router.refuse(refused)
	}
	return routed, routed.check(uint64(size))
}

// begin returns a message without queues, once the registry is recent enough to route it. The default exchange is "".
func (s Sender) begin(exchange string, m *client.Message) *Message {
	routed := &Message{
		router: s.router, began: time.Now(), opened: s.opened, producer: s.producer, numbered: true, message: *m,
		exchange: exchange,
	}
	routed.outdated = !s.router.AwaitRoutes(exchange, routed.began)
	return routed
}

// catchUp reports whether the registry has what the control leader has. It does not wait for a leader that is silent.
func (s Sender) catchUp(ctx context.Context) bool {
	return !s.router.follower.isSilent() && s.router.o.CatchUp(ctx)
}
