package admin

import (
	"fmt"
	"net/http"

	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// A change of a client can stop the bindings, dead letters and connectors that it has set up, unless they pass to the
// caller.

var paramTakeOver = httpapi.Param{
	Name: "takeOver", Doc: "1 passes the bindings, dead-letter routes and connectors that would stop to the caller, " +
		"and 0 lets them stop; a deletion without it passes all but the connectors",
}

// fateOf returns what a request wants for the dependents of a client.
func fateOf(c *httpapi.Call, m *control.Mutation) (harm.Fate, error) {
	takeOver, err := c.Flag(paramTakeOver.Name)
	switch {
	case m.Kind != control.KindClient:
	case c.Given(paramTakeOver.Name) && !takeOver:
		return harm.Stopped, err
	case takeOver:
		return harm.TakenOver, err
	case m.Verb == control.Delete:
		return harm.RoutesTakenOver, err
	}
	return harm.Unstated, err
}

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

// proposeWithTakeOver is propose for a client whose dependents pass to the caller.
func (s *resourceRoutes) proposeWithTakeOver(c *httpapi.Call, j *judgedMutation, dry bool) (control.Result, error) {
	m := j.Mutation
	// A node that is behind may not know what the client has set up, or that another client has repeated it.
	if !dry && !s.node.CatchUp(c.Context()) {
		return control.Result{}, notTakenOver(nil, c.Context().Err())
	}
	stopping := s.dependentsOf(&m)
	if j.dependents == harm.RoutesTakenOver {
		stopping.connectors = nil
	}
	if dry || stopping.count() == 0 {
		return s.propose(c, clients, m, dry)
	}
	if res, err := s.propose(c, clients, m, true); err != nil || res.Err != nil {
		return res, err
	}
	by := c.Caller.Who.Name
	if by == m.Name { // an admin gives up its own role, and leaves them to the cluster, as a key of the trust list does
		by = ""
	}
	c.Note(paramTakeOver.Name, fmt.Sprint(stopping.count()))
	if err := s.takeOver(c, stopping, by); err != nil {
		return control.Result{}, err
	}
	return s.propose(c, clients, m, false)
}

// takeOver makes the bindings again, and applies the other resources unchanged, as the client by.
func (s *resourceRoutes) takeOver(c *httpapi.Call, d dependents, by string) error {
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
		"The client is unchanged, because not all that it has set up could be taken over: %s; --stop, or takeOver=0, "+
			"lets that stop instead", why)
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
