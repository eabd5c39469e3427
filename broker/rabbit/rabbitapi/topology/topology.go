// Package topology makes the changes of RabbitMQ's management API to queues, exchanges, bindings and policies. It works
// through package declare, on behalf of the caller. Its errors are *httpapi.Refusal.
package topology

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// Host is a virtual host for one request. It is safe for concurrent use. Its methods take names without the prefix.
type Host struct {
	Name, Prefix string
	Missing      bool // it was not created, and has nothing
	Declarer     *declare.Declarer
	Call         *httpapi.Call
	Admin        *adminclient.Client // acts as the caller
}

// run does one step of a request.
func (h *Host) run(step func(context.Context, *declare.Scope) error) error {
	ctx, cancel := context.WithTimeout(h.Call.Context(), declare.Timeout)
	defer cancel()
	caller := func() access.Caller { return h.Call.Caller }
	scope := &declare.Scope{Declarer: h.Declarer, Caller: caller, From: h.Call.RemoteAddr, Prefix: h.Prefix}
	return refusalOf(step(ctx, scope))
}

// refusalOf converts an error of package declare, and returns any other as it is.
func refusalOf(err error) error {
	e, ok := errors.AsType[*declare.Error](err)
	switch {
	case errors.Is(err, declare.ErrOvertaken):
		return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, "%v; try again", err)
	case !ok:
		return err
	case e.Code == declare.AccessRefused && e.Audited:
		return httpapi.Refuse(http.StatusForbidden, wire.BadRequest, "%v", e)
	case e.Code == declare.AccessRefused:
		return httpapi.NotAllowed("%v", e)
	case e.Code == declare.NotFound:
		return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "%v", e)
	case e.Code == declare.ResourceError && !e.IsAtQuota():
		return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotReady, "%v", e)
	}
	return httpapi.Bad("%v", e)
}

// CheckNames is CheckName for names that may be of queues or of exchanges.
func (h *Host) CheckNames(names ...string) (err error) {
	for _, name := range names {
		err = cmp.Or(err, h.CheckName(control.KindQueue, name), h.CheckName(control.KindExchange, name))
	}
	return err
}

// CheckName refuses a name that belongs to another virtual host. Examples are shop/jobs in the default host, and jobs
// in shop if shop/jobs was declared in the default host. A created host has all names with its prefix. A resource that
// the caller may not see makes no difference.
func (h *Host) CheckName(kind control.Kind, name string) (err error) {
	who, _ := h.Call.Principal() // an error comes with the zero Principal
	full := h.Prefix + name
	h.Declarer.Read(func(state *control.State) {
		var declaredIn string
		var seen bool
		if q, exists := state.Queue(full); exists && kind == control.KindQueue {
			declaredIn = q.Spec.VirtualHost
			seen = httpapi.MaySee(who, full)
		} else if e, exists := state.Exchange(full); exists && kind == control.KindExchange {
			declaredIn = e.Spec.VirtualHost
			seen = httpapi.MaySeeExchange(who, full)
		}
		foreign := seen && routing.PrefixIn(full, declaredIn) != h.Prefix
		switch {
		case strings.Contains(name, "/") && (foreign || state.IsInOtherHost(h.Prefix, full)):
			err = httpapi.Bad("the name %s belongs to another virtual host than %s, because it has a slash",
				httpapi.Quoted(name), httpapi.Quoted(h.Name))
		case foreign && declaredIn != "" && !h.isCreated(state):
			err = httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "there is no %s in the virtual host %s, and "+
				"%s was declared in %s", httpapi.Quoted(name), httpapi.Quoted(h.Name), httpapi.Quoted(full),
				httpapi.Quoted(declaredIn))
		}
	})
	return err
}

func (h *Host) isCreated(state *control.State) bool {
	return slices.ContainsFunc(state.Definitions(), func(d control.Definition) bool {
		prefix, err := rabbitspec.PrefixOf(d.Spec.VirtualHost)
		return err == nil && prefix == h.Prefix && d.Spec.Type == routing.HostDefinition
	})
}

// admit checks a permission on the resource with a name, and then that name and those of its targets.
func (h *Host) admit(need httpapi.Need, kind control.Kind, name string, targets ...string) error {
	if err := h.Call.Authorize(need, h.Prefix+name); err != nil {
		return err
	}
	return cmp.Or(h.CheckNames(targets...), h.CheckName(kind, name), h.CheckExists())
}

// CheckExists refuses a write to a host that is missing, so that a tool repeats it once the host has its settings.
func (h *Host) CheckExists() error {
	if h.Missing {
		return httpapi.Refuse(http.StatusNotFound, wire.BadRequest, "vhost_not_found")
	}
	return nil
}

// Purge deletes the messages of a queue.
func (h *Host) Purge(name string) error {
	return h.run(func(ctx context.Context, s *declare.Scope) error {
		_, err := s.Purge(ctx, name)
		return err
	})
}

// checkLength refuses a name that AMQP clients could not use.
func checkLength(name string, least int) error {
	if len(name) < least || len(name) > math.MaxUint8 {
		return httpapi.Bad("the name has %d bytes; it must have from 1 to %d", len(name), math.MaxUint8)
	}
	return nil
}

// PutQueue declares a queue, and reports whether it is new. A dry run only checks.
func (h *Host) PutQueue(q *definitions.Queue, dry bool) (created bool, _ error) {
	refused := h.admit(httpapi.QueueAdmin, control.KindQueue, q.Name, q.Target())
	if err := cmp.Or(checkLength(q.Name, 1), refused); err != nil {
		return false, err
	}
	err := h.run(func(ctx context.Context, s *declare.Scope) (err error) {
		created, err = s.PutQueue(ctx, q, dry)
		return err
	})
	return created, err
}

// PutExchange is PutQueue for an exchange.
func (h *Host) PutExchange(e *definitions.Exchange, dry bool) (created bool, _ error) {
	refused := h.admit(httpapi.ExchangeAdmin, control.KindExchange, e.Name, e.Target())
	if err := cmp.Or(checkLength(e.Name, 0), refused); err != nil {
		return false, err
	}
	err := h.run(func(ctx context.Context, s *declare.Scope) (err error) {
		created, err = s.PutExchange(ctx, e, dry)
		return err
	})
	return created, err
}

// DeleteQueue deletes a queue with its messages. It is an error if there is none.
func (h *Host) DeleteQueue(name string, ifUnused, ifEmpty bool) error {
	if err := h.admit(httpapi.QueueAdmin, control.KindQueue, name); err != nil {
		return err
	}
	return h.run(func(ctx context.Context, s *declare.Scope) error {
		q, err := s.ResolveQueue(ctx, name)
		if err != nil {
			return err
		}
		guarded := !ifEmpty && h.hasUnknownArguments(&q)
		n, err := s.DeleteQueue(ctx, name, ifUnused, ifEmpty || guarded)
		if guarded && err != nil && n.Present+n.Kept > 0 {
			return httpapi.Bad("the queue %s has messages, and is from a release that did not record its arguments, so a "+
				"tool may be replacing it by mistake; to keep it, PUT it with its declared arguments or import it again; "+
				"to delete it, purge it first or use `weida delete`", httpapi.Quoted(name))
		}
		return err
	})
}

// hasUnknownArguments reports whether a queue may read back other arguments than it was declared with. Terraform
// replaces such a queue, and does not ask whether it is empty.
func (h *Host) hasUnknownArguments(q *control.Queue) bool {
	var old bool
	_, recorded := definitions.DeclaredQueue(q, h.Prefix)
	h.Declarer.Read(func(state *control.State) { old = control.PredatesVersion11(state, q.Metadata.UID) })
	return old && !recorded
}

// DeleteExchange is DeleteQueue for an exchange.
func (h *Host) DeleteExchange(name string, ifUnused bool) error {
	if err := h.admit(httpapi.ExchangeAdmin, control.KindExchange, name); err != nil {
		return err
	}
	return h.run(func(ctx context.Context, s *declare.Scope) error {
		if err := s.Exchange(ctx, rabbitspec.Exchange{Name: name}, true); err != nil {
			return err
		}
		return s.DeleteExchange(ctx, name, ifUnused)
	})
}

func requestOf(b *definitions.Binding) declare.Binding {
	return declare.Binding{
		Source: b.Source, Target: b.Destination, ToExchange: b.ToExchange, Key: b.Key, Arguments: b.Arguments,
	}
}

// AdmitBinding checks the permissions that the admin API wants for a binding, also if that exists.
func (h *Host) AdmitBinding(b *definitions.Binding) error {
	if err := h.admit(httpapi.ExchangeConsumer, control.KindExchange, b.Source); err != nil {
		return err
	}
	need, kind := httpapi.QueueAdmin, control.KindQueue
	if b.ToExchange {
		need, kind = httpapi.ExchangeAdmin, control.KindExchange
	}
	if who, _ := h.Call.Principal(); who.MayBindByPublish(h.Prefix + b.Destination) {
		return h.CheckName(kind, b.Destination)
	}
	return h.admit(need, kind, b.Destination)
}

// Bind makes a binding, and returns it as the registry has it.
func (h *Host) Bind(b *definitions.Binding) (stored control.Binding, _ error) {
	if err := h.AdmitBinding(b); err != nil {
		return stored, err
	}
	err := h.run(func(ctx context.Context, s *declare.Scope) (err error) {
		stored, err = s.PutBinding(ctx, requestOf(b))
		return err
	})
	return stored, err
}

// Unbind removes a binding as the registry has it.
func (h *Host) Unbind(source string, stored control.Binding) error {
	stored.CreatedBy = nil
	return h.run(func(ctx context.Context, s *declare.Scope) error { return s.Unbind(ctx, h.Prefix+source, stored) })
}
