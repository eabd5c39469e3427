package declare

import (
	"context"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

const (
	// lastBindingsWait is how long a declare waits for the end of an auto-delete exchange whose queues are being deleted.
	lastBindingsWait = 5 * time.Second
	// unboundExchangesMax limits Scope.unboundExchanges.
	unboundExchangesMax = 256
)

// IsStandardExchange takes a name without the prefix. The first bind creates such an exchange. Until then it behaves
// like an exchange without bindings.
func IsStandardExchange(name string) bool { return rabbitspec.StandardType(name) != "" }

var errDefaultExchange = refuse(AccessRefused,
	"the default exchange cannot be declared, deleted or bound")

// fullExchangeName returns the name in the registry, or an error if the client may not know of the exchange.
func (s *Scope) fullExchangeName(ctx context.Context, name string) (string, error) {
	if name == "" {
		return "", errDefaultExchange
	}
	return s.Prefix + name, s.maySee(ctx, control.KindExchange, s.Prefix+name)
}

// FindExchange returns the exchange with a full name, or false if there is none.
func (d *Declarer) FindExchange(ctx context.Context, name string) (e control.Exchange, found bool, err error) {
	found, err = d.Exists(ctx, func(state *control.State) (ok bool) {
		e, ok = state.Exchange(name)
		return ok
	})
	return e, found, err
}

// Exchange returns once an exchange matches a declare. Of a passive declare, only the name counts.
func (s *Scope) Exchange(ctx context.Context, e rabbitspec.Exchange, passive bool) error {
	name, err := s.fullExchangeName(ctx, e.Name)
	if err != nil {
		return err
	}
	s.awaitLastBindings(ctx, name)
	if passive {
		return s.inspectExchange(ctx, e.Name)
	}
	return untilDecided(func() error { return s.ensureExchange(ctx, e, "") })
}

// awaitLastBindings waits while an auto-delete exchange is bound only to queues that are being deleted. It is deleted
// with the last of them, so a publish that follows the declare would not find it.
func (d *Declarer) awaitLastBindings(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, lastBindingsWait)
	defer cancel()
	d.Await(ctx, func(state *control.State) bool {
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
		if q, _ := state.QueueOf(b.Target.UID); !IsDeleting(&q) {
			return true
		}
	}
	return false
}

func (s *Scope) inspectExchange(ctx context.Context, name string) error {
	if IsStandardExchange(name) {
		return nil
	}
	_, found, err := s.FindExchange(ctx, s.Prefix+name)
	if err == nil && !found {
		return notFound("exchange", s.Prefix+name)
	}
	return err
}

// ensureExchange compares a declare with the exchange of its name, or creates that exchange with some
// DeclaredArguments.
func (s *Scope) ensureExchange(ctx context.Context, m rabbitspec.Exchange, declared string) error {
	name := s.Prefix + m.Name
	have := control.ExchangeSpec{Type: rabbitspec.StandardType(m.Name)}
	s.Read(func(state *control.State) {
		if e, ok := state.Exchange(name); ok {
			have = e.Spec
		}
	})
	want, err := m.Redeclaring(&have).Spec(s.Prefix)
	if err != nil {
		return mismatch("%v", err)
	}
	want.DeclaredArguments = declared
	if err := invalid(control.ValidateExchange(m.Name, want)); err != nil {
		return err
	}
	switch {
	case have.Type == "" && strings.HasPrefix(m.Name, rabbitspec.ReservedPrefix):
		return reservedName("exchange", name)
	case have.Type == "":
		return s.createExchange(ctx, name, want)
	}
	if err := rabbitspec.CompareExchange(name, have, want); err != nil {
		return mismatch("%v", err)
	}
	if have.AutoDelete {
		s.expectBind(m.Name, have)
	}
	if want.AlternateExchange != "" {
		s.record(ctx, declaration{client: s.Caller().Who.Name, alternateOf: name})
	}
	return nil
}

// expectBind notes that a declare has matched an auto-delete exchange. Its last queue may be one whose deletion comes
// a moment later, such as that of the client's previous connection. The client's bind then creates the exchange again.
func (s *Scope) expectBind(name string, spec control.ExchangeSpec) {
	if s.unboundExchanges == nil || len(s.unboundExchanges) == unboundExchangesMax {
		s.unboundExchanges = make(map[string]control.ExchangeSpec)
	}
	s.unboundExchanges[name] = spec
}

// exchangeManifest returns the manifest of a new exchange in the client's virtual host.
func (s *Scope) exchangeManifest(name string, spec control.ExchangeSpec) *adminclient.Manifest {
	rabbitspec.RecordHost(&spec.VirtualHost, s.Prefix, name)
	return adminclient.NewManifest(control.KindExchange, name, spec)
}

func (s *Scope) createExchange(ctx context.Context, name string, spec control.ExchangeSpec) error {
	if s.MayChange {
		_, err := s.admin().create(ctx, s.exchangeManifest(name, spec))
		return err
	}
	if _, found, _ := s.FindExchange(ctx, name); found { // the command helps also if its absence is not certain
		return ErrOvertaken
	}
	return s.refuseWithCommand("the exchange does not exist", createExchangeCommand(name, spec))
}

// DeleteExchange succeeds if there is no such exchange.
func (s *Scope) DeleteExchange(ctx context.Context, local string, ifUnused bool) error {
	name, err := s.fullExchangeName(ctx, local)
	if err != nil {
		return err
	}
	if strings.HasPrefix(local, rabbitspec.ReservedPrefix) {
		return reservedName("exchange", name)
	}
	delete(s.unboundExchanges, local)
	return untilDecided(func() error { return s.deleteExchange(ctx, name, ifUnused) })
}

func (s *Scope) deleteExchange(ctx context.Context, name string, ifUnused bool) error {
	e, found, err := s.FindExchange(ctx, name)
	var bound bool
	s.Read(func(state *control.State) { bound = isBound(state, name) })
	switch {
	case !found:
		return err
	case !s.MayChange:
		return s.refuseWithCommand("the exchange exists", deleteCommand("exchange", name))
	case ifUnused && bound:
		return mismatch("the exchange %.160q is in use: it has bindings", name)
	}
	// A new binding changes the exchange's version, and so stops the deletion.
	return s.admin().remove(ctx, control.KindExchange, e.Metadata, nil)
}
