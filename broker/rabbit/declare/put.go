package declare

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

// This file declares for RabbitMQ's management API, which reads back what it has written. The first such declare of a
// resource is recorded, and later ones are compared with that record. Its callers check the permission admin.

// PutQueue declares a queue, and reports whether it is new. A dry run only checks.
func (s *Scope) PutQueue(ctx context.Context, d *definitions.Queue, dry bool) (created bool, _ error) {
	name := s.Prefix + d.Name
	r := s.completeDeclare(ctx, d.Name, d.Declare())
	spec, err := r.Spec(s.Prefix)
	if err != nil {
		return false, mismatch("%v", err)
	}
	spec.DeclaredArguments = d.String()
	if err := invalid(control.ValidateQueue(name, spec)); err != nil {
		return false, err
	}
	err = untilDecided(func() error {
		q, exists := s.ReadQueue(name)
		switch {
		case exists && !IsDeleting(&q):
			return s.putExistingQueue(ctx, &q, d, r, &spec, dry)
		case strings.HasPrefix(d.Name, rabbitspec.ReservedPrefix):
			return reservedName("queue", name)
		case dry:
			return nil
		}
		_, err := s.ensureQueue(ctx, name, r, spec)
		created = created || err == nil
		q, exists = s.ReadQueue(name)
		if err == nil && exists && q.Spec.DeclaredArguments == "" {
			return ErrOvertaken // by an application
		}
		return err
	})
	return created, err
}

func (s *Scope) putExistingQueue(ctx context.Context, q *control.Queue, d *definitions.Queue, r rabbitspec.Queue,
	spec *control.QueueSpec, dry bool,
) (err error) {
	former, recorded := definitions.DeclaredQueue(q, s.Prefix)
	switch {
	case q.Spec.IsExclusive():
		return Locked(q)
	case recorded:
		err = compareDeclared("queue", q.Metadata.Name, former, d.Declared, rabbitspec.QueueArguments())
	default:
		err = s.compareQueue(q, r, spec)
	}
	if err != nil || dry {
		return err
	}
	if !recorded {
		adopted := q.Spec
		adopted.DeclaredArguments = spec.DeclaredArguments
		m := adminclient.NewManifest(q.Kind, q.Metadata.Name, adopted)
		if err := s.update(ctx, m, q.Metadata.ResourceVersion, q.Status.SetBy); err != nil {
			return err
		}
	}
	if spec.Delivery.KeepsDeadLetters() {
		s.recordSetter(ctx, q.Metadata.UID)
	}
	if _, err = s.useQueue(ctx, q, DeclareUse); errors.Is(err, errEnding) {
		return s.awaitFreeName(ctx, q)
	}
	return err
}

// compareDeclared returns the first flag, or argument of some names, in which a declare differs from the record. The
// type of a queue counts only if both state it.
func compareDeclared(kind, name string, have, want definitions.Declared, names []string) error {
	differs := func(what, has, wants string) error {
		return mismatch("inequivalent arg '%s' for %s %.60q: it is %.60s, and the declare says %.60s", what, kind, name,
			cmp.Or(has, "none"), cmp.Or(wants, "none"))
	}
	if have.Durable != want.Durable {
		return differs("durable", fmt.Sprint(have.Durable), fmt.Sprint(want.Durable))
	}
	if have.AutoDelete != want.AutoDelete {
		return differs("auto_delete", fmt.Sprint(have.AutoDelete), fmt.Sprint(want.AutoDelete))
	}
	for _, key := range names {
		has, wants := have.Arguments[key], want.Arguments[key]
		if !bytes.Equal(has, wants) && (key != rabbitspec.QueueType || (has != nil && wants != nil)) {
			return differs(key, string(has), string(wants))
		}
	}
	return nil
}

// PutExchange is PutQueue for an exchange.
func (s *Scope) PutExchange(ctx context.Context, d *definitions.Exchange, dry bool) (created bool, _ error) {
	name, err := s.fullExchangeName(ctx, d.Name)
	if err != nil {
		return false, err
	}
	want, err := d.Declare().Spec(s.Prefix)
	if err != nil {
		return false, mismatch("%v", err)
	}
	want.DeclaredArguments = d.String()
	if err := invalid(control.ValidateExchange(name, want)); err != nil {
		return false, err
	}
	err = untilDecided(func() error {
		e, exists := s.readExchange(name)
		switch {
		case exists:
			return s.putExistingExchange(ctx, &e, d, want, dry)
		case dry && !strings.HasPrefix(d.Name, rabbitspec.ReservedPrefix):
			return nil
		}
		err := s.ensureExchange(ctx, d.Declare(), want.DeclaredArguments)
		created = err == nil && !IsStandardExchange(d.Name)
		return err
	})
	return created, err
}

func (s *Scope) putExistingExchange(ctx context.Context, e *control.Exchange, d *definitions.Exchange,
	want control.ExchangeSpec, dry bool,
) error {
	name, have := e.Metadata.Name, e.Spec
	former, recorded := definitions.DeclaredExchange(&e.Spec, s.Prefix)
	if recorded {
		if err := compareDeclared("exchange", name, former, d.Declared, []string{rabbitspec.AlternateExchange}); err != nil {
			return err
		}
		have.Transient = want.Transient
		have.AutoDelete = want.AutoDelete
		have.AlternateExchange = want.AlternateExchange
	}
	err := cmp.Or(rabbitspec.CompareExchange(name, have, want), rabbitspec.CompareRouting(name, &have, &want))
	if err != nil {
		return mismatch("%v", err)
	}
	if dry {
		return nil
	}
	if !recorded {
		adopted, record := e.Spec, d.Declared
		record.Policy = former.Policy
		record.Alternate = former.Alternate
		record.Exempt = former.Exempt
		adopted.DeclaredArguments = record.String()
		m := adminclient.NewManifest(e.Kind, name, adopted)
		if err := s.update(ctx, m, e.Metadata.ResourceVersion, e.Status.SetBy); err != nil {
			return err
		}
	}
	if want.AlternateExchange != "" {
		s.record(ctx, declaration{client: s.Caller().Who.Name, alternateOf: name})
	}
	return nil
}

func (d *Declarer) readExchange(name string) (e control.Exchange, exists bool) {
	d.Read(func(state *control.State) { e, exists = state.Exchange(name) })
	return e, exists
}

func (d *Declarer) isStored(source string, b control.Binding) (found bool) {
	d.Read(func(state *control.State) { _, found = findBinding(state, source, b) })
	return found
}

// CheckBinding returns an error if no binding from an exchange of a type can have the request's key and arguments.
func (s *Scope) CheckBinding(r Binding, typ control.ExchangeType) error {
	if r.Source == "" || r.Target == "" {
		return errDefaultExchange
	}
	typ = cmp.Or(typ, s.exchangeType(r.Source))
	b, err := rabbitspec.Typed(typ, r.Arguments)
	if err := cmp.Or(err, routing.Type(typ).CheckKey(r.Key)); err != nil {
		return mismatch("%v", err)
	}
	for name := range b.Headers {
		if _, stated := r.Arguments.Get(name); !stated { // a digest stands for them
			return mismatch("the arguments of the binding are too long to be read back")
		}
	}
	b.Queue = s.Prefix + r.Target
	b.Key = r.Key
	return invalid((&control.Bind{Exchange: s.Prefix + r.Source, Bindings: []control.Binding{b}}).Validate())
}

// PutBinding makes a binding that reads back as it is written, and returns it. It never removes the form without
// x-match, because that may stand for another binding.
func (s *Scope) PutBinding(ctx context.Context, r Binding) (control.Binding, error) {
	if err := s.CheckBinding(r, ""); err != nil {
		return control.Binding{}, err
	}
	r.AsWritten = true
	if err := s.Bind(ctx, r); err != nil {
		return control.Binding{}, err
	}
	_, b, err := s.bindingOf(ctx, r)
	return b, err
}

// Unbind removes the forms of a binding as the registry has them.
func (s *Scope) Unbind(ctx context.Context, source string, forms ...control.Binding) error {
	err := s.admin().change(ctx, func(api *adminclient.Client) (uint64, error) {
		response, err := api.Unbind(ctx, source, forms, false)
		return response.ResourceVersion, err
	})
	if errors.Is(err, ErrOvertaken) && !s.isStored(source, forms[0]) { // one of its ends has been deleted
		return nil
	}
	return err
}
