package amqp

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"

	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
)

// declaring serves a channel's methods of the classes queue and exchange.
//
// A declare or a bind that matches succeeds without a majority of the control group. If the client could have made the
// binding or the dead-letter route, it is recorded as a further creator, so the route outlasts its first one. If the
// control leader fails during a change, the node sends the change to the next leader.
//
// A consumer counts in declare-ok through a change of leader, and until the messages that return at its end are ready
// again. An exclusive consumer keeps others out for as long.
type declaring struct {
	*channelLink
	lastQueue string // the name that an empty one stands for, without the prefix
}

// scope returns what serves the connection's declares. The caller holds turn.
func (c *connection) scope() *declare.Scope {
	if c.declares == nil {
		c.declares = &declare.Scope{
			Declarer: c.server.declarer, Caller: c.caller, From: "amqp://" + c.remoteAddr(), Prefix: c.prefix,
			Owner: c.owner(), TakeOver: c.awaitUnlocked, FreePlace: c.freePlace,
			Uses: c.holds.noteUse, Changes: c.countChange,
		}
	}
	return c.declares
}

// argumentsOf converts the arguments of a method.
func argumentsOf(t frame.Table) rabbitspec.Arguments {
	list := make(rabbitspec.Arguments, len(t))
	for i, f := range t {
		list[i] = rabbitspec.Argument{
			Name: f.Name, Type: properties.TypeOf(f.Value), Text: properties.Text(f.Value), Shown: f.Value.String(),
		}
		if _, ok := f.Value.Text(); ok {
			list[i].Kind = rabbitspec.String
		} else if _, ok := f.Value.Int(); ok {
			list[i].Kind = rabbitspec.Integer
		} else if _, ok := f.Value.Bool(); ok {
			list[i].Kind = rabbitspec.Boolean
		}
	}
	return list
}

// declareRequest is the work of one method.
type declareRequest func(context.Context, *declare.Scope) error

// serve is serveAtOnce for a request that may depend on a change that the client has just made through another node.
func (dec *declaring) serve(noWait bool, answer frame.Method, run declareRequest) error {
	if err := dec.awaitTurn(); err != nil {
		return err
	}
	dec.conn.server.declarer.TryCatchUp(dec.ctx)
	return dec.run(noWait, answer, run)
}

// serveAtOnce runs a request as soon as the client's limits allow it.
func (dec *declaring) serveAtOnce(noWait bool, answer frame.Method, run declareRequest) error {
	if err := dec.awaitTurn(); err != nil {
		return err
	}
	return dec.run(noWait, answer, run)
}

// run runs a request, and sends its answer unless the client wants none.
func (dec *declaring) run(noWait bool, answer frame.Method, run declareRequest) error {
	ctx, cancel := context.WithTimeout(dec.ctx, declare.Timeout)
	defer cancel()
	if err := run(ctx, dec.conn.scope()); err != nil {
		return err
	}
	return dec.reply(noWait, answer)
}

// resolveQueue returns the queue that a method means.
func (dec *declaring) resolveQueue(name string) (control.Queue, error) {
	return dec.conn.scope().ResolveQueue(dec.ctx, cmp.Or(name, dec.lastQueue))
}

func count32(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }

func (dec *declaring) queueDeclare(m *frame.QueueDeclare) error {
	ok := &frame.QueueDeclareOk{Queue: m.Queue}
	serve := dec.serve
	if m.Queue == "" && m.Exclusive && !m.Passive && len(m.Arguments) == 0 { // it names no other resource
		serve = dec.serveAtOnce
	}
	return serve(m.NoWait, ok, func(ctx context.Context, s *declare.Scope) (err error) {
		var n declare.Counts
		switch {
		case m.Queue == replyToName || strings.HasPrefix(m.Queue, routing.ReplyAddressPrefix):
			ok.ConsumerCount = 1
			return dec.conn.server.checkRequester(ctx, m.Queue)
		case !m.Passive:
			ok.Queue, n, err = s.Queue(ctx, m.Queue, rabbitspec.Queue{
				Durable: m.Durable, AutoDelete: m.AutoDelete, Exclusive: m.Exclusive, Arguments: argumentsOf(m.Arguments),
			})
			dec.conn.server.o.Router.AwaitOwner(ctx, dec.conn.prefix+ok.Queue)
		default:
			ok.Queue = cmp.Or(m.Queue, dec.lastQueue)
			n, err = s.InspectQueue(ctx, ok.Queue)
		}
		dec.lastQueue, ok.MessageCount, ok.ConsumerCount = ok.Queue, count32(n.Ready), count32(n.Consumers)
		if which, asked := m.Arguments.Get(header.Identify); asked && m.Passive && err == nil {
			var origin declare.Origin
			i, _ := which.Int() // any other type counts as 0
			if i >= 0 && i < int64(len(n.Origins)) {
				origin = n.Origins[i]
			}
			q, err := dec.resolveQueue(ok.Queue)
			ok.Queue = fmt.Sprintf(header.IdentityFormat, q.Metadata.UID, q.Metadata.CreationTimestamp,
				origin.UID, origin.End, n.Next)
			return err
		}
		return err
	})
}

func (dec *declaring) queuePurge(m *frame.QueuePurge) error {
	ok := new(frame.QueuePurgeOk)
	return dec.serve(m.NoWait, ok, func(ctx context.Context, s *declare.Scope) error {
		purged, err := s.Purge(ctx, cmp.Or(m.Queue, dec.lastQueue))
		ok.MessageCount = count32(purged)
		return err
	})
}

func (dec *declaring) queueDelete(m *frame.QueueDelete) error {
	ok := new(frame.QueueDeleteOk)
	return dec.serve(m.NoWait, ok, func(ctx context.Context, s *declare.Scope) error {
		n, err := s.DeleteQueue(ctx, cmp.Or(m.Queue, dec.lastQueue), m.IfUnused, m.IfEmpty)
		ok.MessageCount = count32(n.Ready)
		return err
	})
}

func (dec *declaring) exchangeDeclare(m *frame.ExchangeDeclare) error {
	return dec.serve(m.NoWait, &frame.ExchangeDeclareOk{}, func(ctx context.Context, s *declare.Scope) error {
		return s.Exchange(ctx, rabbitspec.Exchange{
			Name: m.Exchange, Type: m.Type, Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal,
			Arguments: argumentsOf(m.Arguments),
		}, m.Passive)
	})
}

func (dec *declaring) exchangeDelete(m *frame.ExchangeDelete) error {
	return dec.serve(m.NoWait, &frame.ExchangeDeleteOk{}, func(ctx context.Context, s *declare.Scope) error {
		return s.DeleteExchange(ctx, m.Exchange, m.IfUnused)
	})
}

func (dec *declaring) queueBind(m *frame.QueueBind) error {
	b := declare.Binding{Source: m.Exchange, Target: m.Queue, Key: m.RoutingKey}
	return dec.bind(b, m.Arguments, m.NoWait, &frame.QueueBindOk{})
}

func (dec *declaring) queueUnbind(m *frame.QueueUnbind) error {
	b := declare.Binding{Source: m.Exchange, Target: m.Queue, Key: m.RoutingKey, Remove: true}
	return dec.bind(b, m.Arguments, false, &frame.QueueUnbindOk{})
}

func (dec *declaring) exchangeBind(m *frame.ExchangeBind) error {
	b := declare.Binding{Source: m.Source, Target: m.Destination, ToExchange: true, Key: m.RoutingKey}
	return dec.bind(b, m.Arguments, m.NoWait, &frame.ExchangeBindOk{})
}

func (dec *declaring) exchangeUnbind(m *frame.ExchangeUnbind) error {
	b := declare.Binding{Source: m.Source, Target: m.Destination, ToExchange: true, Key: m.RoutingKey, Remove: true}
	return dec.bind(b, m.Arguments, m.NoWait, &frame.ExchangeUnbindOk{})
}

func (dec *declaring) bind(b declare.Binding, arguments frame.Table, noWait bool, answer frame.Method) error {
	if b.Target == "" && b.Key == "" {
		b.Key = dec.lastQueue // as the specification says
	}
	if !b.ToExchange {
		b.Target = cmp.Or(b.Target, dec.lastQueue)
	}
	b.Arguments = argumentsOf(arguments)
	return dec.serve(noWait, answer, func(ctx context.Context, s *declare.Scope) error { return s.Bind(ctx, b) })
}
