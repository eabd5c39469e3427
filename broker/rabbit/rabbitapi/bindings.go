package rabbitapi

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"net/url"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
	"weida/internal/lists"
)

type binding struct {
	Source          string `json:"source"`
	Host            string `json:"vhost"`
	Destination     string `json:"destination"`
	DestinationType string `json:"destination_type"`
	Key             string `json:"routing_key"`
	Arguments       table  `json:"arguments"`
	PropertiesKey   string `json:"properties_key"` // tells it from the others with the same ends
}

// escapeKey escapes a routing key as RabbitMQ does in properties_key.
func escapeKey(key string) string { return strings.ReplaceAll(url.QueryEscape(key), "~", "%7E") }

func hasNoArguments(b *control.Binding) bool { return b.Match == "" && len(b.Headers) == 0 }

func propertiesKey(b *control.Binding) string {
	if hasNoArguments(b) {
		return cmp.Or(escapeKey(b.Key), "~")
	}
	digest := sha256.Sum256([]byte(b.ID()))
	return escapeKey(b.Key) + "~" + base64.RawURLEncoding.EncodeToString(digest[:6])
}

// defaultBinding returns the binding that each queue has from the default exchange.
func defaultBinding(queue place) binding {
	return binding{
		Host: queue.Host, Destination: queue.Name, DestinationType: "queue", Key: queue.Name,
		PropertiesKey: escapeKey(queue.Name),
	}
}

// appendBindings appends stored bindings as they look in the virtual host of a place.
func appendBindings(list []binding, in place, stored []status.BindingStatus) []binding {
	for _, b := range stored {
		out := binding{
			Source: strings.TrimPrefix(b.Source, in.prefix), Host: in.Host, DestinationType: "queue", Key: b.Key,
			Destination: strings.TrimPrefix(cmp.Or(b.Queue, b.Exchange), in.prefix),
			Arguments:   table(rabbitspec.BindingArguments(&b.Binding)), PropertiesKey: propertiesKey(&b.Binding),
		}
		if b.Exchange != "" {
			out.DestinationType = "exchange"
		}
		list = append(list, out)
	}
	return list
}

func (r *request) writeBindings(list []binding) error {
	return writeItems(r, list, func(b binding) string { return b.Source })
}

// appendFrom appends the bindings whose source is an exchange, as far as the caller may see their destinations.
func (r *request) appendFrom(list []binding, e exchange) ([]binding, error) {
	if !e.bindings {
		return list, nil
	}
	stored, err := r.admin().Bindings(r.ctx, e.prefix+e.Name, adminclient.ListOptions{})
	if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) { // it may have been deleted just now
		return nil, passOn(err)
	}
	r.pace.step()
	return appendBindings(list, e.place, stored), nil
}

func (r *request) defaultBindings() []binding {
	return lists.Map(r.visibleQueues(), func(q queueRow) binding { return defaultBinding(q.place) })
}

func (r *request) bindings() (err error) {
	list := r.defaultBindings()
	for _, e := range r.visibleExchanges() {
		if list, err = r.appendFrom(list, e); err != nil {
			return err
		}
	}
	return r.writeBindings(list)
}

func (r *request) bindingsFromExchange() error {
	e, err := r.findExchange()
	if err != nil {
		return err
	}
	if e.Name == "" {
		return r.writeBindings(r.defaultBindings())
	}
	list, err := r.appendFrom(nil, e)
	if err != nil {
		return err
	}
	return r.writeBindings(list)
}

func (r *request) bindingsToExchange() error {
	switch e, err := r.findExchange(); {
	case err != nil:
		return err
	case !e.stored:
		return r.writeBindings(nil)
	default:
		return r.writeBindingsTo(control.KindExchange, e.place, nil)
	}
}

func (r *request) queueBindings() error {
	q, err := r.findQueue()
	if err != nil {
		return err
	}
	return r.writeBindingsTo(control.KindQueue, q.place, []binding{defaultBinding(q.place)})
}

func (r *request) writeBindingsTo(kind control.Kind, p place, implicit []binding) error {
	stored, err := r.admin().BindingsTo(r.ctx, kind, p.prefix+p.Name)
	if err != nil {
		return passOn(err)
	}
	return r.writeBindings(appendBindings(implicit, p, stored))
}
