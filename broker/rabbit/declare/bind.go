package declare

import (
	"cmp"
	"context"
	"errors"

	"weida/broker/access"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

// Binding is a bind or an unbind.
type Binding struct {
	Source, Target string
	ToExchange     bool
	Key            string
	Arguments      rabbitspec.Arguments
	Remove         bool
	// AsWritten keeps the argument x-match with its default, even if a binding without it is stored.
	AsWritten bool
}

// Bind adds or removes a binding.
func (s *Scope) Bind(ctx context.Context, r Binding) error {
	step := s.addBinding
	if r.Remove {
		step = s.removeBinding
	}
	err := untilDecided(func() error { return step(ctx, r) })
	if err == nil {
		delete(s.unboundExchanges, r.Source)
	}
	return err
}

// bindingOf returns the full name of a request's source, and its binding. It returns an error if the client may not
// know of one of the ends, or if the queue of a new binding is missing.
func (s *Scope) bindingOf(ctx context.Context, r Binding) (source string, b control.Binding, err error) {
	if source, err = s.fullExchangeName(ctx, r.Source); err != nil {
		return "", b, err
	}
	if b, err = s.formOf(r); err != nil {
		return "", b, mismatch("%v", err)
	}
	if r.ToExchange {
		b.Exchange, err = s.fullExchangeName(ctx, r.Target)
	} else {
		var q control.Queue
		var found bool
		if q, found, err = s.findQueue(ctx, r.Target); err == nil && !found && !r.Remove {
			err = notFound("queue", q.Metadata.Name)
		}
		b.Queue = q.Metadata.Name
	}
	b = s.storedForm(source, b, r)
	stated, differs := rabbitspec.WithStatedMatch(b, r.Arguments)
	isNew := differs && s.MayChange && !s.isStored(source, b)
	if differs && (r.AsWritten || s.isStored(source, stated) || isNew) {
		b = stated
	}
	return source, b, cmp.Or(err, invalid((&control.Bind{Exchange: source, Bindings: []control.Binding{b}}).Validate()))
}

// formOf returns a request's binding without its target.
func (s *Scope) formOf(r Binding) (b control.Binding, err error) {
	typ := s.exchangeType(r.Source)
	b, err = rabbitspec.Typed(typ, r.Arguments)
	b.Exact = len(b.Types) == 0 || rabbitspec.LacksMatch(typ, r.Arguments)
	b.Key = r.Key
	return b, err
}

// storedForm returns the binding that stands for b, or else b. That is one without types which a manifest, a command
// or an earlier release has stored.
func (s *Scope) storedForm(source string, b control.Binding, r Binding) control.Binding {
	if len(b.Types) == 0 {
		return b
	}
	untyped, _ := rabbitspec.Untyped(s.exchangeType(r.Source), r.Arguments) // formOf has had the same error
	untyped.Queue, untyped.Exchange, untyped.Key = b.Queue, b.Exchange, b.Key
	if (&control.Bind{Exchange: source, Bindings: []control.Binding{untyped}}).Validate() != nil {
		return b
	}
	s.Read(func(state *control.State) {
		_, exists := findBinding(state, source, b)
		if stored, ok := findBinding(state, source, untyped); ok && !stored.Exact && !exists {
			b = untyped
		}
	})
	return b
}

// exchangeType returns the type that an exchange has or will be created with, or "".
func (s *Scope) exchangeType(name string) control.ExchangeType {
	typ := cmp.Or(rabbitspec.StandardType(name), s.unboundExchanges[name].Type)
	s.Read(func(state *control.State) {
		if e, ok := state.Exchange(s.Prefix + name); ok {
			typ = e.Spec.Type
		}
	})
	return typ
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
func (s *Scope) addBinding(ctx context.Context, r Binding) error {
	source, b, err := s.bindingOf(ctx, r)
	if isLocked(err) && s.exchangeType(r.Source) == "" { // RabbitMQ checks in this order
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
	s.Read(func(state *control.State) { existing, found = findBinding(state, source, b) })
	if found && !existing.Suspended {
		s.recordCreator(ctx, source, b)
		return nil
	}
	if err := s.createStandardSource(ctx, r.Source, b); err != nil {
		return err
	}
	if err := s.requireExchange(ctx, r.Source); err != nil {
		return err
	}
	if r.ToExchange {
		if err := s.requireExchange(ctx, r.Target); err != nil {
			return err
		}
	}
	if !s.MayChange {
		s.recordCreator(ctx, source, b)               // a stopped binding routes again
		if bound, _ := s.Exists(ctx, routes); bound { // the command helps also if its absence is not certain
			return nil
		}
		fact := "the binding does not exist"
		if found {
			fact = bindingStopped
		}
		return s.refuseWithCommand(fact, bindCommand("bind", source, b))
	}
	err = s.withinQuota(ctx, cmp.Or(b.Queue, b.Exchange), func(ctx context.Context) error {
		return s.admin().change(ctx, func(api *adminclient.Client) (uint64, error) {
			response, err := api.Bind(ctx, source, []control.Binding{b}, adminclient.BindOptions{})
			return response.ResourceVersion, err
		})
	})
	if refused, ok := errors.AsType[*Error](err); ok && found && refused.Code == AccessRefused {
		return &Error{Code: refused.Code, Reason: bindingStopped + "; " + refused.Reason, Audited: refused.Audited}
	}
	return err
}

// createStandardSource creates a standard exchange for a client that may make a binding from it. RabbitMQ has these
// exchanges without a declare, so the client needs no permission admin on them.
func (s *Scope) createStandardSource(ctx context.Context, local string, b control.Binding) error {
	if !IsStandardExchange(local) || !s.MayChange {
		return nil
	}
	name := s.Prefix + local
	who, _ := s.Caller().Principal() // an error comes with the zero Principal
	mayTarget := b.Queue != "" && who.May(access.Admin, b.Queue) ||
		b.Exchange != "" && who.MayExchange(access.Admin, b.Exchange) || who.MayBindByPublish(cmp.Or(b.Queue, b.Exchange))
	if !mayTarget || !who.MayExchange(access.Consume, name) {
		return nil
	}
	if _, found, err := s.FindExchange(ctx, name); found || err != nil {
		return err
	}
	who.Exchanges = access.Permissions{Admin: []string{name}}
	spec := control.ExchangeSpec{Type: rabbitspec.StandardType(local)}
	_, err := s.adminAs(who).create(ctx, s.exchangeManifest(name, spec))
	return err
}

const bindingStopped = "the binding is stopped, because its creators have lost their permissions"

// requireExchange returns an error unless an end of a binding exists. It creates a standard exchange, and one
// that expectBind has noted.
func (s *Scope) requireExchange(ctx context.Context, name string) error {
	switch _, found, err := s.FindExchange(ctx, s.Prefix+name); {
	case found || err != nil:
		return err
	case IsStandardExchange(name):
		return s.createExchange(ctx, s.Prefix+name, control.ExchangeSpec{Type: rabbitspec.StandardType(name)})
	case s.unboundExchanges[name].AutoDelete:
		return s.createExchange(ctx, s.Prefix+name, s.unboundExchanges[name])
	}
	return notFound("exchange", s.Prefix+name)
}

// removeBinding succeeds if there is no such binding, whoever owns the queue.
func (s *Scope) removeBinding(ctx context.Context, r Binding) error {
	source, b, refused := s.bindingOf(ctx, r)
	if refused != nil && !isLocked(refused) {
		return refused
	}
	bound, err := s.Exists(ctx, func(state *control.State) bool {
		_, ok := findBinding(state, source, b)
		return ok
	})
	switch {
	case !bound:
		return err
	case refused != nil:
		return refused
	case !s.MayChange:
		return s.refuseWithCommand("the binding exists", bindCommand("unbind", source, b))
	}
	return s.Unbind(ctx, source, s.formsToRemove(source, b, r)...)
}

// formsToRemove returns b. If that is the form with a stated x-match, it adds the form without it, which the client's
// bind has made if it came first. That form stays if only other clients have made it.
func (s *Scope) formsToRemove(source string, b control.Binding, r Binding) []control.Binding {
	forms := []control.Binding{b}
	plain, _ := s.formOf(r) // bindingOf has had the same error
	if _, differs := rabbitspec.WithStatedMatch(plain, r.Arguments); !differs {
		return forms
	}
	plain.Queue = b.Queue
	plain.Exchange = b.Exchange
	plain = s.storedForm(source, plain, r)
	client := s.Caller().Who.Name
	s.Read(func(state *control.State) {
		stored, found := findBinding(state, source, plain)
		if found && plain.ID() != b.ID() && !state.AddsCreator(stored, client) {
			forms = append(forms, plain)
		}
	})
	return forms
}
