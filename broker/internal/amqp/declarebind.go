package amqp

import (
	"cmp"
	"context"
	"errors"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/internal/adminclient"
	"weida/internal/routing"
)

// bindRequest is a bind or an unbind, with the client's names.
type bindRequest struct {
	source     string
	target     string
	toExchange bool
	key        string
	arguments  frame.Table
	remove     bool
}

func (ch *channel) queueBind(m *frame.QueueBind) error {
	r := bindRequest{source: m.Exchange, target: m.Queue, key: m.RoutingKey, arguments: m.Arguments}
	return ch.changeBinding(r, m.NoWait, &frame.QueueBindOk{})
}

func (ch *channel) queueUnbind(m *frame.QueueUnbind) error {
	r := bindRequest{source: m.Exchange, target: m.Queue, key: m.RoutingKey, arguments: m.Arguments, remove: true}
	return ch.changeBinding(r, false, &frame.QueueUnbindOk{})
}

func (ch *channel) exchangeBind(m *frame.ExchangeBind) error {
	r := bindRequest{source: m.Source, target: m.Destination, toExchange: true, key: m.RoutingKey, arguments: m.Arguments}
	return ch.changeBinding(r, m.NoWait, &frame.ExchangeBindOk{})
}

func (ch *channel) exchangeUnbind(m *frame.ExchangeUnbind) error {
	r := bindRequest{
		source: m.Source, target: m.Destination, toExchange: true, key: m.RoutingKey, arguments: m.Arguments, remove: true,
	}
	return ch.changeBinding(r, m.NoWait, &frame.ExchangeUnbindOk{})
}

func (ch *channel) changeBinding(r bindRequest, noWait bool, answer frame.Method) error {
	if err := noArguments(r.arguments, "a binding"); err != nil {
		return err
	}
	if r.target == "" && r.key == "" {
		r.key = ch.lastQueue // as the specification says
	}
	ctx, cancel := ch.beginDeclare()
	defer cancel()
	step := ch.addBinding
	if r.remove {
		step = ch.removeBinding
	}
	if err := untilDecided(func() error { return step(ctx, r) }); err != nil {
		return err
	}
	delete(ch.conn.unboundExchanges, r.source)
	return ch.reply(noWait, answer)
}

// bindingOf returns the full name of a request's source, and its binding. It returns an exception if the client may not
// know of one of the ends, or if the queue of a new binding is missing.
func (ch *channel) bindingOf(ctx context.Context, r bindRequest) (source string, b control.Binding, err error) {
	if source, err = ch.conn.fullExchangeName(ctx, r.source); err != nil {
		return "", b, err
	}
	b.Key = r.key
	if r.toExchange {
		b.Exchange, err = ch.conn.fullExchangeName(ctx, r.target)
	} else {
		var q control.Queue
		var found bool
		if q, found, err = ch.findQueue(ctx, r.target); err == nil && !found && !r.remove {
			err = notFound("queue", q.Metadata.Name)
		}
		b.Queue = q.Metadata.Name
	}
	return source, b, cmp.Or(err, invalid((&control.Bind{Exchange: source, Bindings: []control.Binding{b}}).Validate()))
}

// findBinding returns the registry's record of a binding.
func findBinding(state *control.State, source string, b control.Binding) (routing.Binding, bool) {
	routes := control.RoutesOf(state)
	uid, exists := routes.Exchange(source)
	if !exists {
		return routing.Binding{}, false
	}
	return routes.Find(uid, routing.End{Name: cmp.Or(b.Queue, b.Exchange), Exchange: b.Exchange != ""}, b.Key)
}

// addBinding adds the client to the creators of a binding that routes. It makes any other binding.
func (ch *channel) addBinding(ctx context.Context, r bindRequest) error {
	c := ch.conn
	source, b, err := ch.bindingOf(ctx, r)
	if err != nil {
		return err
	}
	routes := func(state *control.State) bool {
		existing, ok := findBinding(state, source, b)
		return ok && !existing.Suspended
	}
	var existing routing.Binding
	var found bool
	c.server.o.Read(func(state *control.State) { existing, found = findBinding(state, source, b) })
	if found && !existing.Suspended {
		c.recordCreator(ctx, source, b)
		return nil
	}
	if err := c.requireExchange(ctx, r.source); err != nil {
		return err
	}
	if r.toExchange {
		if err := c.requireExchange(ctx, r.target); err != nil {
			return err
		}
	}
	if !c.server.o.DeclareAdmin {
		c.recordCreator(ctx, source, b)                      // a stopped binding routes again
		if bound, _ := c.server.exists(ctx, routes); bound { // the command helps also if its absence is not certain
			return nil
		}
		fact := "the binding does not exist"
		if found {
			fact = bindingStopped
		}
		return c.refuseWithCommand(fact, bindCommand("bind", source, b))
	}
	err = c.admin().call(ctx, func(api *adminclient.Client) (uint64, error) {
		response, err := api.Bind(ctx, source, []control.Binding{b}, adminclient.BindOptions{})
		return response.ResourceVersion, err
	})
	if refused, ok := errors.AsType[*frame.Error](err); ok && found && refused.Code == frame.AccessRefused {
		return &frame.Error{Code: refused.Code, Reason: bindingStopped + "; " + refused.Reason, Audited: refused.Audited}
	}
	return err
}

const bindingStopped = "the binding is stopped, because its creators have lost their permissions"

// requireExchange returns an exception unless an end of a binding exists. It creates a standard exchange, and one
// that expectBind has noted.
func (c *connection) requireExchange(ctx context.Context, name string) error {
	switch _, found, err := c.server.findExchange(ctx, c.prefix+name); {
	case found || err != nil:
		return err
	case isStandardExchange(name):
		return c.createExchange(ctx, c.prefix+name, control.ExchangeSpec{Type: standardExchanges[name]})
	case c.unboundExchanges[name].AutoDelete:
		return c.createExchange(ctx, c.prefix+name, c.unboundExchanges[name])
	}
	return notFound("exchange", c.prefix+name)
}

// removeBinding succeeds if there is no such binding.
func (ch *channel) removeBinding(ctx context.Context, r bindRequest) error {
	c := ch.conn
	source, b, err := ch.bindingOf(ctx, r)
	if err != nil {
		return err
	}
	bound, err := c.server.exists(ctx, func(state *control.State) bool {
		_, ok := findBinding(state, source, b)
		return ok
	})
	switch {
	case !bound:
		return err
	case !c.server.o.DeclareAdmin:
		return c.refuseWithCommand("the binding exists", bindCommand("unbind", source, b))
	}
	return c.admin().call(ctx, func(api *adminclient.Client) (uint64, error) {
		response, err := api.Unbind(ctx, source, []control.Binding{b}, false)
		return response.ResourceVersion, err
	})
}
