package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
	"weida/cmd/weida/internal/archive"
)

// skippedRoutes finds the delayed messages that are only for queues which a selection lacks. After a restore, those
// would take an alternate exchange, or reach a queue that was to be left alone.
type skippedRoutes struct {
	selection Selection
	table     routing.Table
}

// newSkippedRoutes takes the exchanges among some resources, with all their bindings.
func newSkippedRoutes(selection Selection, resources []archive.Resource) *skippedRoutes {
	s, ends := &skippedRoutes{selection: selection}, make(map[routing.End]uint64)
	end := func(name string, isExchange bool) routing.End {
		e := routing.End{Name: name, Exchange: isExchange}
		if ends[e] == 0 {
			ends[e] = uint64(len(ends) + 1)
		}
		return routing.End{Name: name, Exchange: isExchange, UID: ends[e]}
	}
	for _, r := range resources {
		if control.Kind(r.Kind) == control.KindExchange {
			spec := specOf[control.ExchangeSpec](r.Spec).WithDefaults()
			s.table.AddExchange(r.Name, end(r.Name, true).UID, routing.Type(spec.Type))
			s.table.Configure(end(r.Name, true).UID, spec.RoutingOptions())
		}
	}
	for _, r := range resources {
		for _, b := range r.Bindings {
			_, hasSource := s.table.Exchange(r.Name)
			if _, hasTarget := s.table.Exchange(b.Exchange); hasSource && (hasTarget || b.Queue != "") {
				key, filter := routing.SplitID(new(control.Binding(b)).ID())
				target := end(b.Queue+b.Exchange, hasTarget)
				s.table.Put(routing.Binding{Source: end(r.Name, true), Target: target, Key: key, Filter: filter})
			}
		}
	}
	return s
}

// targets returns the queues that a message of a delayed exchange reaches.
func (s *skippedRoutes) targets(exchange string, h wire.Headers) []routing.Target {
	uid, _ := s.table.Exchange(exchange)
	headers := &properties.Table{Headers: h}
	targets, _ := s.table.RouteMessage(nil, uid, &routing.Message{ // a route that fails reaches no queue
		Key: h.Get(wire.HeaderRoutingKey), FurtherKeys: routing.SplitKeys(h.Get(routing.HeaderFurtherKeys)),
		Header: headers.Lookup, HeaderType: headers.Type,
	})
	return targets
}

// leavesOut reports whether a message of a delayed exchange reaches no selected queue. One without a route stays if the
// exchange's own queue is selected.
func (s *skippedRoutes) leavesOut(exchange string, h wire.Headers) bool {
	targets := s.targets(exchange, h)
	selection := s.selection
	if selection.takesQueue(routing.DelayQueue(exchange)) {
		selection.Only = nil
	}
	isTaken := func(t routing.Target) bool { return selection.takesQueue(t.Name) }
	return (len(targets) > 0 || len(selection.Only) > 0) && !slices.ContainsFunc(targets, isTaken)
}

// exchangesAfter returns the cluster's exchanges with their bindings, as they are after a restore.
func (p *restorePlanner) exchangesAfter(ctx context.Context, b *archive.Backup) ([]archive.Resource, error) {
	byName := make(map[string]archive.Resource)
	for _, r := range b.Resources {
		if control.Kind(r.Kind) == control.KindExchange {
			byName[r.Name] = r
		}
	}
	for _, it := range p.existing {
		if it.Kind != control.KindExchange {
			continue
		}
		bindings, err := p.api.Bindings(ctx, it.Metadata.Name, adminclient.ListOptions{})
		if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) {
			return nil, err
		}
		r := resourceOf(it)
		r.Bindings = slices.Clone(byName[r.Name].Bindings)
		for _, one := range bindings {
			r.Bindings = append(r.Bindings, archive.Binding(one.Binding))
		}
		byName[r.Name] = r
	}
	return slices.Collect(maps.Values(byName)), nil
}

// checkRepeats refuses delayed messages that would also reach a lasting queue which the restore leaves out. That queue
// may have had them already, also from the restore of another file.
func (p *restorePlanner) checkRepeats(ctx context.Context, s *restoreStep, b *archive.Backup) error {
	exchanges, err := p.exchangesAfter(ctx, b)
	if err != nil {
		return err
	}
	routes, exchange := newSkippedRoutes(Selection{}, exchanges), delayedExchange(s.queue.Spec).name
	for m, err := range s.queue.All() {
		if err != nil {
			return err
		}
		for _, t := range routes.targets(exchange, m.Headers) {
			_, restored := p.filled[t.Name]
			it := p.existing[wording.Resource(control.KindQueue, t.Name)]
			if restored || it == nil {
				continue
			}
			if spec := specOf[control.QueueSpec](it.Spec); !spec.IsExclusive() && !spec.Lifetime.AutoDelete {
				return fmt.Errorf("its messages would also reach %s, which is not restored and may have had them; unbind "+
					"that queue until they are due, or leave them out with --skip-queue %s",
					wording.Resource(it.Kind, t.Name), wording.ShellQuote(s.queue.Name))
			}
		}
	}
	return nil
}
