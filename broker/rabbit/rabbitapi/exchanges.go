package rabbitapi

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

type exchange struct {
	place
	Type       string `json:"type"`
	Durable    bool   `json:"durable"`
	AutoDelete bool   `json:"auto_delete"`
	Internal   bool   `json:"internal"`
	Arguments  table  `json:"arguments"`
	Policy     string `json:"policy,omitzero"`

	bindings bool // it is the source of some
	stored   bool // the registry has it
}

func describeExchange(p place, e *control.Exchange) exchange {
	d, _ := definitions.DeclaredExchange(&e.Spec, p.prefix)
	return exchange{
		place: p, Type: rabbitspec.ExchangeTypeOf(&e.Spec), Durable: d.Durable, AutoDelete: d.AutoDelete,
		Internal: e.Spec.Internal, Arguments: table(d.Arguments.Arguments()), Policy: d.Policy,
		bindings: e.Status.Bindings > 0, stored: true,
	}
}

func (r *request) storedExchange(full string) (stored *control.Exchange) {
	r.o.Node.ReadState(func(state *control.State) {
		if e, exists := state.Exchange(full); exists {
			stored = &e
		}
	})
	return stored
}

// implicitExchange describes the default exchange or a standard one, which every virtual host has without a declare.
func (r *request) implicitExchange(p place) (_ exchange, exists bool) {
	typ := rabbitspec.StandardType(p.Name)
	if p.Name == "" {
		typ = control.ExchangeDirect
	}
	spec := control.ExchangeSpec{VirtualHost: rabbitspec.HostOf(p.prefix)}
	m := control.Mutation{Name: p.prefix + p.Name, Exchange: &spec}
	r.declarer.Read(func(state *control.State) { m = state.WithPolicies(m) })
	declared, _ := definitions.DeclaredExchange(m.Exchange, p.prefix)
	return exchange{place: p, Type: string(typ), Durable: true, Policy: declared.Policy}, typ != ""
}

// visibleExchanges returns the exchanges that the caller may see in the request's virtual host, or in all.
func (r *request) visibleExchanges() (list []exchange) {
	all := r.o.Node.Registry().Exchanges
	for i := range all {
		p, inside := r.locate(all[i].Metadata.Name, all[i].Spec.VirtualHost)
		if inside && httpapi.MaySeeExchange(r.who, all[i].Metadata.Name) {
			list = append(list, describeExchange(p, &all[i]))
		}
		r.pace.step()
	}
	names := append(slices.Collect(maps.Keys(routing.StandardExchanges)), "")
	for _, p := range r.visibleHosts() {
		for _, p.Name = range names {
			full := p.prefix + p.Name
			if p.Name == "" || httpapi.MaySeeExchange(r.who, full) && r.storedExchange(full) == nil {
				e, _ := r.implicitExchange(p)
				list = append(list, e)
			}
		}
	}
	slices.SortFunc(list, func(a, b exchange) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), strings.Compare(a.Name, b.Name))
	})
	return list
}

// findExchange returns the exchange in the path.
func (r *request) findExchange() (e exchange, _ error) {
	p := place{r.name, r.host, r.prefix}
	if r.name == control.DefaultExchange {
		p.Name = ""
	} else if err := r.call.Authorize(httpapi.ExchangeUser, r.prefix+r.name); err != nil {
		return e, err
	}
	err := r.find("exchange", func() (exists bool) {
		if stored := r.storedExchange(p.prefix + p.Name); stored != nil && p.Name != "" {
			e = describeExchange(p, stored)
			return !r.isOfOuterHost(stored.Metadata.Name, stored.Spec.VirtualHost)
		}
		e, exists = r.implicitExchange(p)
		return exists
	})
	return e, err
}

func (r *request) exchanges() error { return writeItems(r, r.visibleExchanges(), exchange.name) }

func (r *request) exchange() error {
	e, err := r.findExchange()
	if err != nil {
		return err
	}
	return write(r, &e)
}
