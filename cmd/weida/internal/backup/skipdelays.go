package backup

import (
	"slices"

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
		if !selection.takesAll() && control.Kind(r.Kind) == control.KindExchange {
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

// leavesOut reports whether a message of a delayed exchange reaches no selected queue. One without a route stays if the
// exchange's own queue is selected.
func (s *skippedRoutes) leavesOut(exchange string, h wire.Headers) bool {
	uid, _ := s.table.Exchange(exchange)
	headers := &properties.Table{Headers: h}
	targets, _ := s.table.RouteMessage(nil, uid, &routing.Message{ // a route that fails reaches no queue
		Key: h.Get(wire.HeaderRoutingKey), FurtherKeys: routing.SplitKeys(h.Get(routing.HeaderFurtherKeys)),
		Header: headers.Lookup, HeaderType: headers.Type,
	})
	selection := s.selection
	if selection.takesQueue(routing.DelayQueue(exchange)) {
		selection.Only = nil
	}
	isTaken := func(t routing.Target) bool { return selection.takesQueue(t.Name) }
	return (len(targets) > 0 || len(selection.Only) > 0) && !slices.ContainsFunc(targets, isTaken)
}
