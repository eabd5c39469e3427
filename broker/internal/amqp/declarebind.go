package amqp

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/amqp/properties"
	"weida/internal/admin/adminclient"
	"weida/internal/protocol/routing"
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

func (dec *declaring) queueBind(m *frame.QueueBind) error {
	r := bindRequest{source: m.Exchange, target: m.Queue, key: m.RoutingKey, arguments: m.Arguments}
	return dec.changeBinding(r, m.NoWait, &frame.QueueBindOk{})
}

func (dec *declaring) queueUnbind(m *frame.QueueUnbind) error {
	r := bindRequest{source: m.Exchange, target: m.Queue, key: m.RoutingKey, arguments: m.Arguments, remove: true}
	return dec.changeBinding(r, false, &frame.QueueUnbindOk{})
}

func (dec *declaring) exchangeBind(m *frame.ExchangeBind) error {
	r := bindRequest{source: m.Source, target: m.Destination, toExchange: true, key: m.RoutingKey, arguments: m.Arguments}
	return dec.changeBinding(r, m.NoWait, &frame.ExchangeBindOk{})
}

func (dec *declaring) exchangeUnbind(m *frame.ExchangeUnbind) error {
	r := bindRequest{
		source: m.Source, target: m.Destination, toExchange: true, key: m.RoutingKey, arguments: m.Arguments, remove: true,
	}
	return dec.changeBinding(r, m.NoWait, &frame.ExchangeUnbindOk{})
}

func (dec *declaring) changeBinding(r bindRequest, noWait bool, answer frame.Method) error {
	if r.target == "" && r.key == "" {
		r.key = dec.lastQueue // as the specification says
	}
	ctx, cancel := dec.beginDeclare()
	defer cancel()
	step := dec.addBinding
	if r.remove {
		step = dec.removeBinding
	}
	if err := untilDecided(func() error { return step(ctx, r) }); err != nil {
		return err
	}
	delete(dec.conn.unboundExchanges, r.source)
	return dec.reply(noWait, answer)
}

// bindingOf returns the full name of a request's source, and its binding. It returns an exception if the client may not
// know of one of the ends, or if the queue of a new binding is missing.
func (dec *declaring) bindingOf(ctx context.Context, r bindRequest) (source string, b control.Binding, err error) {
	if source, err = dec.conn.fullExchangeName(ctx, r.source); err != nil {
		return "", b, err
	}
	if b.Key = r.key; dec.conn.exchangeType(r.source) == control.ExchangeHeaders {
		if b.Match, b.Headers, err = filterOf(r.arguments); err != nil {
			return "", b, err
		}
	}
	if r.toExchange {
		b.Exchange, err = dec.conn.fullExchangeName(ctx, r.target)
	} else {
		var q control.Queue
		var found bool
		if q, found, err = dec.findQueue(ctx, r.target); err == nil && !found && !r.remove {
			err = notFound("queue", q.Metadata.Name)
		}
		b.Queue = q.Metadata.Name
	}
	return source, b, cmp.Or(err, invalid((&control.Bind{Exchange: source, Bindings: []control.Binding{b}}).Validate()))
}

// exchangeType returns the type that an exchange has or will be created with, or "".
func (c *connection) exchangeType(name string) control.ExchangeType {
	typ := cmp.Or(standardExchanges[name], c.unboundExchanges[name].Type)
	c.server.o.Read(func(state *control.State) {
		if e, ok := state.Exchange(c.prefix + name); ok {
			typ = e.Spec.Type
		}
	})
	return typ
}

// filterOf maps the arguments of a binding of a headers exchange. Other exchanges ignore them, as in RabbitMQ.
func filterOf(arguments frame.Table) (match string, headers map[string]string, _ error) {
	value, stated := arguments.Get("x-match")
	if match, _ = value.Text(); stated && !slices.Contains(routing.Matches, match) {
		return "", nil, mismatch("the argument x-match is %.40v: use %s", value, strings.Join(routing.Matches, ", "))
	}
	headers = make(map[string]string)
	for _, f := range arguments.Without("x-match") {
		headers[f.Name] = properties.Text(f.Value)
	}
	if match == routing.MatchAll {
		match = "" // the default
	}
	return match, headers, nil
}

// findBinding returns the registry's record of a binding.
func findBinding(state *control.State, source string, b control.Binding) (routing.Binding, bool) {
	routes := control.RoutesOf(state)
	uid, exists := routes.Exchange(source)
	if !exists {
		return routing.Binding{}, false
	}
	return routes.Find(uid, routing.End{Name: cmp.Or(b.Queue, b.Exchange), Exchange: b.Exchange != ""}, b.ID())
}

// addBinding adds the client to the creators of a binding that routes. It makes any other binding.
func (dec *declaring) addBinding(ctx context.Context, r bindRequest) error {
	c := dec.conn
	source, b, err := dec.bindingOf(ctx, r)
	if isLocked(err) && c.exchangeType(r.source) == "" { // RabbitMQ checks in this order
		return notFound("exchange", source)
	} else if err != nil {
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

// removeBinding succeeds if there is no such binding, whoever owns the queue.
func (dec *declaring) removeBinding(ctx context.Context, r bindRequest) error {
	c := dec.conn
	source, b, refused := dec.bindingOf(ctx, r)
	if refused != nil && !isLocked(refused) {
		return refused
	}
	bound, err := c.server.exists(ctx, func(state *control.State) bool {
		_, ok := findBinding(state, source, b)
		return ok
	})
	switch {
	case !bound:
		return err
	case refused != nil:
		return refused
	case !c.server.o.DeclareAdmin:
		return c.refuseWithCommand("the binding exists", bindCommand("unbind", source, b))
	}
	return c.admin().call(ctx, func(api *adminclient.Client) (uint64, error) {
		response, err := api.Unbind(ctx, source, []control.Binding{b}, false)
		return response.ResourceVersion, err
	})
}
