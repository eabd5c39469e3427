package rabbitapi

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitapi/topology"
	"weida/broker/wire"
	"weida/internal/lists"
	"weida/internal/text/input/document"
)

// changeHost returns the virtual host in the path, once this node knows all earlier changes.
func (r *request) changeHost() (*topology.Host, error) {
	h, err := r.topologyHost(), r.checkHost()
	h.Missing = r.isMissingHost()
	return h, err
}

func (r *request) topologyHost() *topology.Host {
	return &topology.Host{Name: r.host, Prefix: r.prefix, Declarer: r.declarer, Call: r.call, Admin: r.admin()}
}

// put serves a PUT whose body read translates, and write applies.
func put[T any](r *request, read func(body []byte) (T, error), write func(*topology.Host, T) (bool, error)) error {
	body, err := r.readBytes(bodyMax)
	if err != nil {
		return err
	}
	definition, invalid := read(body)
	h, err := r.changeHost()
	switch {
	case invalid != nil && h.Missing && r.who.IsAdmin(): // RabbitMQ checks in this order
		return h.CheckExists()
	case invalid != nil:
		return badDefinition(invalid, false)
	case err != nil:
		return err
	}
	created, err := write(h, definition)
	if err != nil {
		return passOn(err)
	}
	return r.done(created)
}

// badDefinition refuses a body in one line. Only the error of a file has a position.
func badDefinition(err error, inFile bool) error {
	text, _, _ := strings.Cut(err.Error(), "\n")
	if e, ok := errors.AsType[*document.Error](err); ok && !inFile {
		text = e.Message
	}
	return httpapi.Bad("%s", text)
}

// remove serves a DELETE.
func (r *request) remove(step func(*topology.Host) error) error {
	h, err := r.changeHost()
	if err == nil {
		err = passOn(step(h))
	}
	if err != nil {
		return err
	}
	return r.done(false)
}

// condition reads a parameter of a deletion. RabbitMQ takes an unknown value for false, and then deletes.
func (r *request) condition(name string) (bool, error) {
	values := r.query[name]
	if slices.ContainsFunc(values, func(v string) bool { return v != "true" && v != "false" }) {
		return false, httpapi.Bad("the parameter %s is true or false", name)
	}
	return slices.Contains(values, "true"), nil
}

// exchangeName returns a name of the path as AMQP has it.
func exchangeName(name string) string {
	if name == control.DefaultExchange {
		return ""
	}
	return name
}

func (r *request) putQueue() error {
	read := func(body []byte) (definitions.Queue, error) { return definitions.ReadQueue(r.name, body) }
	return put(r, read, func(h *topology.Host, q definitions.Queue) (bool, error) { return h.PutQueue(&q, false) })
}

func (r *request) deleteQueue() error {
	ifUnused, badUnused := r.condition("if-unused")
	ifEmpty, badEmpty := r.condition("if-empty")
	if err := cmp.Or(badUnused, badEmpty); err != nil {
		return err
	}
	return r.remove(func(h *topology.Host) error { return h.DeleteQueue(r.name, ifUnused, ifEmpty) })
}

func (r *request) putExchange() error {
	read := func(body []byte) (definitions.Exchange, error) {
		return definitions.ReadExchange(exchangeName(r.name), body)
	}
	return put(r, read, func(h *topology.Host, e definitions.Exchange) (bool, error) { return h.PutExchange(&e, false) })
}

func (r *request) deleteExchange() error {
	ifUnused, err := r.condition("if-unused")
	if err != nil {
		return err
	}
	return r.remove(func(h *topology.Host) error { return h.DeleteExchange(exchangeName(r.name), ifUnused) })
}

// ends returns a binding with the ends in the path.
func (r *request) ends(b definitions.Binding) *definitions.Binding {
	b.Source = exchangeName(r.name)
	b.Destination = r.target
	b.ToExchange = r.unit == "e"
	if b.ToExchange {
		b.Destination = exchangeName(r.target)
	}
	return &b
}

// bindingRoute serves a route whose segment {unit} is q for a queue, or e for an exchange.
func bindingRoute(serve func(*request) error) func(*request) error {
	return func(r *request) error {
		if r.unit != "q" && r.unit != "e" {
			return httpapi.Bad("the type of a binding's destination is q or e, not %s", httpapi.Quoted(r.unit))
		}
		return serve(r)
	}
}

func (r *request) bind() error {
	return put(r, definitions.ReadBinding, func(h *topology.Host, b definitions.Binding) (bool, error) {
		stored, err := h.Bind(r.ends(b))
		if err == nil {
			escape := func(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }
			r.w.Header().Set("Location", escape(r.target)+"/"+escape(propertiesKey(&stored)))
		}
		return true, err
	})
}

// between returns the stored bindings with the ends in the path. A missing end has none, as in RabbitMQ.
func (r *request) between() ([]status.BindingStatus, error) {
	ends, kind := r.ends(definitions.Binding{}), control.KindQueue
	if ends.ToExchange {
		kind = control.KindExchange
	}
	_ = r.catchUp() // without a leader, this node's copy serves
	h := r.topologyHost()
	if foreign := h.CheckName(control.KindExchange, ends.Source) != nil || h.CheckName(kind, r.target) != nil; foreign {
		return nil, nil
	}
	list, err := r.admin().BindingsTo(r.ctx, kind, r.prefix+r.target)
	if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) {
		return nil, passOn(err)
	}
	return slices.DeleteFunc(list, func(b status.BindingStatus) bool { return b.Source != r.prefix+ends.Source }), nil
}

func (r *request) bindingsBetween() error {
	stored, err := r.between()
	if err != nil {
		return err
	}
	list := appendBindings(nil, place{Host: r.host, prefix: r.prefix}, stored)
	q := r.storedQueue(r.prefix + r.target)
	if exchangeName(r.name) == "" && r.unit == "q" && q != nil && isListed(q) &&
		r.topologyHost().CheckName(control.KindQueue, r.target) == nil {
		list = append(list, defaultBinding(place{r.target, r.host, r.prefix}))
	}
	return r.writeBindings(list)
}

// findBinding returns the binding in the path. As in RabbitMQ, the key of one without arguments need not be escaped.
func (r *request) findBinding() (status.BindingStatus, error) {
	stored, err := r.between()
	if err != nil {
		return status.BindingStatus{}, err
	}
	unescaped, invalid := url.QueryUnescape(r.key)
	for _, fits := range []func(b *control.Binding) bool{
		func(b *control.Binding) bool { return propertiesKey(b) == r.key },
		func(b *control.Binding) bool {
			return hasNoArguments(b) && invalid == nil && b.Key == unescaped && r.key != "~"
		},
		func(b *control.Binding) bool {
			return hasNoArguments(b) && strings.ReplaceAll(b.Key, "~", "%7E") == r.key
		},
	} {
		if b, found := lists.Lookup(stored, func(b status.BindingStatus) bool { return fits(&b.Binding) }); found {
			return b, nil
		}
	}
	return status.BindingStatus{}, notFound("binding with the key", r.key)
}

func (r *request) oneBinding() error {
	stored, err := r.findBinding()
	if err != nil {
		return err
	}
	return write(r, &appendBindings(nil, place{Host: r.host, prefix: r.prefix}, []status.BindingStatus{stored})[0])
}

func (r *request) unbind() error {
	if exchangeName(r.name) == "" {
		return httpapi.Refuse(http.StatusForbidden, wire.BadRequest, "a binding of the default exchange cannot be removed")
	}
	return r.remove(func(h *topology.Host) error {
		ends := r.ends(definitions.Binding{})
		if err := h.AdmitBinding(ends); err != nil {
			return err
		}
		stored, err := r.findBinding()
		if err != nil {
			return err
		}
		return h.Unbind(ends.Source, stored.Binding)
	})
}
