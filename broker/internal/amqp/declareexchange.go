package amqp

import (
	"cmp"
	"context"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/internal/admin/adminclient"
	"weida/internal/protocol/routing"
)

const (
	// lastBindingsWait is how long a declare waits for the end of an auto-delete exchange whose queues are being deleted.
	lastBindingsWait = 5 * time.Second
	// unboundExchangesMax limits connectionDeclaring.unboundExchanges.
	unboundExchangesMax = 256

	argAlternate = "alternate-exchange"
)

// standardExchanges are those that clients use without a declare. The first bind creates one. Until then it behaves
// like an exchange without bindings.
var standardExchanges = map[string]control.ExchangeType{
	"amq.direct": control.ExchangeDirect, "amq.fanout": control.ExchangeFanout, "amq.topic": control.ExchangeTopic,
	"amq.headers": control.ExchangeHeaders, "amq.match": control.ExchangeHeaders,
}

// isStandardExchange takes a name without the connection's prefix.
func isStandardExchange(name string) bool { return standardExchanges[name] != "" }

var errDefaultExchange = frame.ChannelError(frame.AccessRefused,
	"the default exchange cannot be declared, deleted or bound")

// fullExchangeName returns the name in the registry, or an exception if the client may not know of the exchange.
func (c *connection) fullExchangeName(ctx context.Context, name string) (string, error) {
	if name == "" {
		return "", errDefaultExchange
	}
	return c.prefix + name, c.maySee(ctx, control.KindExchange, c.prefix+name)
}

// findExchange returns the exchange with a full name, or false if there is none.
func (s *Server) findExchange(ctx context.Context, name string) (e control.Exchange, found bool, err error) {
	found, err = s.exists(ctx, func(state *control.State) (ok bool) {
		e, ok = state.Exchange(name)
		return ok
	})
	return e, found, err
}

func (dec *declaring) exchangeDeclare(m *frame.ExchangeDeclare) error {
	ctx, cancel := dec.beginDeclare()
	defer cancel()
	c := dec.conn
	name, err := c.fullExchangeName(ctx, m.Exchange)
	if err != nil {
		return err
	}
	c.server.awaitLastBindings(ctx, name)
	if m.Passive {
		err = c.inspectExchange(ctx, m.Exchange)
	} else {
		err = untilDecided(func() error { return c.ensureExchange(ctx, m) })
	}
	if err != nil {
		return err
	}
	return dec.reply(m.NoWait, &frame.ExchangeDeclareOk{})
}

// awaitLastBindings waits while an auto-delete exchange is bound only to queues that are being deleted. It is deleted
// with the last of them, so a publish that follows the declare would not find it.
func (s *Server) awaitLastBindings(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, lastBindingsWait)
	defer cancel()
	s.awaitRegistry(ctx, func(state *control.State) bool {
		e, _ := state.Exchange(name)
		return !e.Spec.AutoDelete || e.Status.Bindings == 0 || isBound(state, name)
	})
}

// isBound reports whether an exchange has a binding, apart from those to queues that are being deleted.
func isBound(state *control.State, name string) bool {
	routes := control.RoutesOf(state)
	uid, exists := routes.Exchange(name)
	if !exists {
		return false
	}
	for b := range routes.From(uid, routing.End{}, "") {
		if q, _ := state.QueueOf(b.Target.UID); !isDeleting(&q) {
			return true
		}
	}
	return false
}

// inspectExchange serves a passive declare, of which only the name counts.
func (c *connection) inspectExchange(ctx context.Context, name string) error {
	if isStandardExchange(name) {
		return nil
	}
	_, found, err := c.server.findExchange(ctx, c.prefix+name)
	if err == nil && !found {
		return notFound("exchange", c.prefix+name)
	}
	return err
}

// exchangeSpec maps a declare.
func (c *connection) exchangeSpec(m *frame.ExchangeDeclare) (control.ExchangeSpec, error) {
	spec := control.ExchangeSpec{
		Type: control.ExchangeType(m.Type), AutoDelete: m.AutoDelete, Transient: !m.Durable, Internal: m.Internal,
	}
	if m.Type == "" || control.ValidateExchange(m.Exchange, spec) != nil {
		return spec, mismatch("the exchange type %.100q is not supported; use direct, fanout, topic or headers", m.Type)
	}
	value, stated := m.Arguments.Get(argAlternate)
	if name, isText := value.Text(); stated && !isText {
		return spec, mismatch("the argument %s is %.40v: it must be a string", argAlternate, value)
	} else if name != "" {
		spec.AlternateExchange = c.prefix + name
	}
	spec.IgnoredArguments = c.server.describeIgnored(m.Arguments.Without(argAlternate))
	return spec, invalid(control.ValidateExchange(m.Exchange, spec))
}

// ensureExchange compares a declare with the exchange of its name, or creates that exchange.
func (c *connection) ensureExchange(ctx context.Context, m *frame.ExchangeDeclare) error {
	want, err := c.exchangeSpec(m)
	if err != nil {
		return err
	}
	name := c.prefix + m.Exchange
	have := control.ExchangeSpec{Type: standardExchanges[m.Exchange]}
	c.server.o.Read(func(state *control.State) {
		if e, ok := state.Exchange(name); ok {
			have = e.Spec
		}
	})
	switch {
	case have.Type == "" && strings.HasPrefix(m.Exchange, reservedPrefix):
		return reservedName("exchange", name)
	case have.Type == "":
		return c.createExchange(ctx, name, want)
	case have.Type != want.Type:
		return differs("exchange", name, "type", have.Type, want.Type)
	case have.Transient && !want.Transient: // a durable exchange serves a client that asks for less
		return differs("exchange", name, "durable", false, true)
	case have.AutoDelete != want.AutoDelete:
		return differs("exchange", name, "auto-delete", have.AutoDelete, want.AutoDelete)
	case have.Internal != want.Internal:
		return differs("exchange", name, "internal", have.Internal, want.Internal)
	case want.AlternateExchange != "" && have.AlternateExchange != want.AlternateExchange:
		return differs("exchange", name, argAlternate, cmp.Or(have.AlternateExchange, unset), want.AlternateExchange)
	case have.AutoDelete:
		c.expectBind(m.Exchange, have)
	}
	if want.AlternateExchange != "" {
		c.record(ctx, declaration{client: c.caller().Who.Name, alternateOf: name})
	}
	return nil
}

// expectBind notes that a declare has matched an auto-delete exchange. Its last queue may be one whose deletion comes
// a moment later, such as that of the client's previous connection. The client's bind then creates the exchange again.
func (c *connection) expectBind(name string, spec control.ExchangeSpec) {
	if c.unboundExchanges == nil || len(c.unboundExchanges) == unboundExchangesMax {
		c.unboundExchanges = make(map[string]control.ExchangeSpec)
	}
	c.unboundExchanges[name] = spec
}

func (c *connection) createExchange(ctx context.Context, name string, spec control.ExchangeSpec) error {
	if c.server.o.DeclareAdmin {
		_, err := c.admin().create(ctx, adminclient.NewManifest(control.KindExchange, name, spec))
		return err
	}
	if _, found, _ := c.server.findExchange(ctx, name); found { // the command helps also if its absence is not certain
		return errOvertaken
	}
	return c.refuseWithCommand("the exchange does not exist", createExchangeCommand(name, spec))
}

// exchangeDelete succeeds if there is no such exchange.
func (dec *declaring) exchangeDelete(m *frame.ExchangeDelete) error {
	ctx, cancel := dec.beginDeclare()
	defer cancel()
	c := dec.conn
	name, err := c.fullExchangeName(ctx, m.Exchange)
	if err != nil {
		return err
	}
	if strings.HasPrefix(m.Exchange, reservedPrefix) {
		return reservedName("exchange", name)
	}
	delete(c.unboundExchanges, m.Exchange)
	if err := untilDecided(func() error { return c.deleteExchange(ctx, name, m.IfUnused) }); err != nil {
		return err
	}
	return dec.reply(m.NoWait, &frame.ExchangeDeleteOk{})
}

func (c *connection) deleteExchange(ctx context.Context, name string, ifUnused bool) error {
	e, found, err := c.server.findExchange(ctx, name)
	var bound bool
	c.server.o.Read(func(state *control.State) { bound = isBound(state, name) })
	switch {
	case !found:
		return err
	case !c.server.o.DeclareAdmin:
		return c.refuseWithCommand("the exchange exists", deleteCommand("exchange", name))
	case ifUnused && bound:
		return mismatch("the exchange %.160q is in use: it has bindings", name)
	}
	// A new binding changes the exchange's version, and so stops the deletion.
	return c.admin().remove(ctx, control.KindExchange, e.Metadata, nil)
}
