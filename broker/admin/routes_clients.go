package admin

import (
	"fmt"
	"net/http"

	"weida/broker/control"
	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/status"
	"weida/internal/protocol/routing"
)

// A change of a client can stop the bindings, dead letters and connectors that it has set up. The response lists them,
// and the caller can take them over.

var paramTakeOver = httpapi.Param{
	Name: "takeOver", Doc: "1 passes the bindings, dead-letter routes and connectors that would stop to the caller",
}

// dependentsShown limits the warnings of one response.
const dependentsShown = 100

// dependents are what a change of a client stops.
type dependents struct {
	bindings   []routing.Binding
	queues     []control.Queue
	connectors []control.Connector
	alternates []control.Exchange
}

func (d dependents) count() int {
	return len(d.bindings) + len(d.queues) + len(d.connectors) + len(d.alternates)
}

func (s *resourceRoutes) dependentsOf(m *control.Mutation) (d dependents) {
	s.node.ReadState(func(state *control.State) {
		d.bindings, d.queues, d.connectors = state.StoppedBy(m.Name, m.Client)
		d.alternates = state.AlternatesStoppedBy(m.Name, m.Client)
	})
	return d
}

func (d dependents) warnings() (list []string) {
	for i := range d.connectors {
		list = append(list, fmt.Sprintf("the connector %q stops", d.connectors[i].Metadata.Name))
	}
	for i := range d.queues {
		list = append(list, fmt.Sprintf("the dead letters of the queue %q stop", d.queues[i].Metadata.Name))
	}
	for i := range d.alternates {
		list = append(list, fmt.Sprintf("the alternate exchange of %q stops", d.alternates[i].Metadata.Name))
	}
	for _, b := range d.bindings[:min(len(d.bindings), dependentsShown)] {
		list = append(list, status.DescribeBinding(b)+" stops")
	}
	if d.count() > dependentsShown {
		list = append(list[:dependentsShown], fmt.Sprintf("%d more stop", d.count()-dependentsShown))
	}
	return list
}

// changeClient is propose for a client. It also returns a warning for each thing that stops.
func (s *resourceRoutes) changeClient(c *httpapi.Call, m control.Mutation, dry bool) (control.Result, []string, error) {
	takeOver, err := c.Flag(paramTakeOver.Name)
	if err != nil {
		return control.Result{}, nil, err
	}
	// A node that is behind may not know what the client has set up, or that another client has repeated it.
	if !s.node.CatchUp(c.Context()) && takeOver {
		return control.Result{}, nil, notTakenOver(nil, c.Context().Err())
	}
	stopping := s.dependentsOf(&m)
	if !takeOver || stopping.count() == 0 {
		res, err := s.propose(c, clients, m, dry)
		return res, stopping.warnings(), err
	}
	if c.Caller.Who.Name == m.Name {
		return control.Result{}, nil, httpapi.Bad("a client cannot take over from itself; use another admin's key")
	}
	if res, err := s.propose(c, clients, m, true); dry || err != nil || res.Err != nil {
		return res, nil, err
	}
	c.Note(paramTakeOver.Name, fmt.Sprint(stopping.count()))
	if err := s.takeOver(c, stopping); err != nil {
		return control.Result{}, nil, err
	}
	stopping = s.dependentsOf(&m) // below feature.OtherSetters, a queue or connector passes only once it has stopped
	res, err := s.propose(c, clients, m, false)
	if err == nil && res.Err == nil && s.takeOver(c, stopping) == nil {
		stopping = dependents{}
	}
	return res, stopping.warnings(), err
}

// takeOver makes the bindings again, and applies the other resources unchanged, as the caller.
func (s *resourceRoutes) takeOver(c *httpapi.Call, d dependents) error {
	by := c.Caller.Who.Name
	for _, bind := range bindsOf(d.bindings, by) {
		ctx, cancel := s.changes.withTimeout(c)
		res, err := s.node.Bind(ctx, bind, false)
		if cancel(); err != nil || res.Err != nil {
			return notTakenOver(res.Err, err)
		}
	}
	for _, q := range d.queues {
		m := control.Mutation{Verb: control.Apply, Kind: q.Kind, Name: q.Metadata.Name, Queue: &q.Spec, By: by}
		if err := s.applyUnchanged(c, m, q.Metadata); err != nil {
			return err
		}
	}
	for _, k := range d.connectors {
		m := control.Mutation{Verb: control.Apply, Kind: k.Kind, Name: k.Metadata.Name, Connector: &k.Spec, By: by}
		if err := s.applyUnchanged(c, m, k.Metadata); err != nil {
			return err
		}
	}
	for _, e := range d.alternates {
		m := control.Mutation{Verb: control.Apply, Kind: e.Kind, Name: e.Metadata.Name, Exchange: &e.Spec, By: by}
		if err := s.applyUnchanged(c, m, e.Metadata); err != nil {
			return err
		}
	}
	if !s.node.CatchUp(c.Context()) {
		return notTakenOver(nil, c.Context().Err())
	}
	return nil
}

// applyUnchanged commits a mutation while its resource has the spec that seen describes. A change of the status alone
// raises the resource's version too, and is no reason to give up.
func (s *resourceRoutes) applyUnchanged(c *httpapi.Call, m control.Mutation, seen control.Metadata) error {
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	for m.Expected = &seen.ResourceVersion; ; {
		res, err := s.node.Mutate(ctx, m)
		if err == nil && res.Err == nil {
			return nil
		}
		_, now := s.result(&res, answerOf{})
		if err != nil || res.Err.Reason != control.Conflict || now == nil || now.UID != seen.UID ||
			now.Generation != seen.Generation {
			return notTakenOver(res.Err, err)
		}
		m.Expected = &now.ResourceVersion
	}
}

func notTakenOver(refused *control.Error, err error) error {
	why := "the control group has no leader"
	if refused != nil {
		why = refused.Error()
	} else if err != nil {
		why = err.Error()
	}
	return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotCommitted,
		"The client is unchanged, because not all that it has set up could be taken over: %s", why)
}

// bindsOf returns the commands with which a client makes bindings, which are in the order of their exchanges.
func bindsOf(bindings []routing.Binding, by string) (commands []control.Bind) {
	for len(bindings) > 0 {
		exchange := bindings[0].Source.Name
		var list []control.Binding
		for ; len(bindings) > 0 && bindings[0].Source.Name == exchange; bindings = bindings[1:] {
			b := control.BindingOf(bindings[0])
			b.CreatedBy = nil
			list = append(list, b)
		}
		for n := 0; len(list) > 0; list = list[n:] {
			n = control.BindBatchLen(list)
			commands = append(commands, control.Bind{Exchange: exchange, Bindings: list[:n], By: by})
		}
	}
	return commands
}
