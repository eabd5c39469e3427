package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/wire"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/archive"
	"weida/internal/lists"
)

// This file holds what backup and restore do about exchanges and their bindings.

// narrow removes from an exchange the bindings that lead to what is left out, and reports whether the exchange is
// selected. If only some queues are, that is an exchange to which one of them is bound.
func (s *Selection) narrow(exchange *archive.Resource) bool {
	exchange.Bindings = slices.DeleteFunc(exchange.Bindings, func(b archive.Binding) bool {
		kind, name := apply.TargetOf(control.Binding(b))
		return !s.takes(archive.Resource{Kind: string(kind), Name: name})
	})
	return len(s.Only) == 0 || len(exchange.Bindings) > 0
}

// exchange writes an exchange with its bindings, if it is selected.
func (b *backupRun) exchange(ctx context.Context, it *adminclient.Resource, report *Report) error {
	list, err := b.api.Bindings(ctx, it.Metadata.Name, adminclient.ListOptions{})
	if adminclient.HasCode(err, wire.NoSuchResource) {
		report.add(Line{Kind: it.Kind, Name: it.Metadata.Name, Result: "deleted"})
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", wording.Resource(it.Kind, it.Metadata.Name), err)
	}
	r := resourceOf(it)
	b.graph.addAlternate(r.Name, adminclient.As[control.Exchange](it).Spec.AlternateExchange)
	for _, one := range list {
		if b.exclusive[one.Queue] {
			continue
		}
		r.Bindings = append(r.Bindings, archive.Binding(one.Binding))
		b.graph.addBinding(r.Name, one.Binding)
	}
	if !b.Selection.takesAll() {
		whole := r
		whole.Bindings = slices.Clone(r.Bindings)
		b.wholeExchanges = append(b.wholeExchanges, whole)
	}
	if !b.Selection.narrow(&r) {
		return nil
	}
	report.add(Line{Kind: it.Kind, Name: r.Name, Result: "saved", Bindings: uint64(len(r.Bindings))})
	return b.writer.Resource(r)
}

// checkExchange checks an exchange's step, and removes the bindings that the cluster has. These keep their creators.
func (p *restorePlanner) checkExchange(ctx context.Context, s *restoreStep) error {
	for some := s.bindings; len(some) > 0; {
		n := control.BindBatchLen(some)
		if invalid := (&control.Bind{Exchange: s.manifest.Name, Bindings: some[:n]}).Validate(); invalid != nil {
			return fmt.Errorf("a binding is invalid: %s", invalid.Message)
		}
		some = some[n:]
	}
	if s.existing == nil {
		_, err := p.api.Create(ctx, s.manifest, adminclient.ChangeOptions{DryRun: true, IgnoreQuotas: p.ignoresQuotas(s)})
		return err
	}
	var wanted control.ExchangeSpec
	typ := adminclient.As[control.Exchange](s.existing).Spec.Type
	if json.Unmarshal(s.manifest.Spec, &wanted) != nil || wanted.Type != typ {
		return fmt.Errorf("it exists with the type %s, by which the backup's bindings would route other messages; delete "+
			"it, or pass --skip-exchanges", typ)
	}
	list, err := p.api.Bindings(ctx, s.manifest.Name, adminclient.ListOptions{})
	exists := make(map[apply.BindingID]bool, len(list))
	for _, b := range list {
		exists[apply.IDOf(b.Binding)] = true
	}
	s.bindings = apply.AsStored(s.bindings, list)
	s.bindings = slices.DeleteFunc(s.bindings, func(b control.Binding) bool { return exists[apply.IDOf(b)] })
	return err
}

// checkBindings removes the bindings whose target will not exist, and notes those whose creators will not. It returns
// an error if the cluster cannot hold them all.
func (p *restorePlanner) checkBindings(steps []*restoreStep) error {
	present, total := make(map[string]bool), 0
	for name, it := range p.existing {
		present[name] = it.Metadata.DeletionTimestamp == 0
		if it.Kind == control.KindExchange {
			total += adminclient.As[control.Exchange](it).Status.Bindings
		}
	}
	for _, s := range steps {
		present[s.name()] = true
	}
	isClient := func(name string) bool { return present[wording.Resource(control.KindClient, name)] }
	for _, s := range steps {
		var untargeted, orphaned uint64
		s.bindings = slices.DeleteFunc(s.bindings, func(b control.Binding) bool {
			if !present[wording.Resource(apply.TargetOf(b))] {
				untargeted++
				return true
			}
			if len(b.CreatedBy) > 0 && !slices.ContainsFunc(b.CreatedBy, isClient) {
				orphaned++
			}
			return false
		})
		if untargeted > 0 {
			s.note("left out, because the target was created or deleted during the backup: %s",
				wording.Amount(untargeted, "binding"))
		}
		if orphaned > 0 {
			s.note("made by a client that is missing, and not routing until bound again: %s",
				wording.Amount(orphaned, "binding"))
		}
		total += len(s.bindings)
	}
	if total > control.BindingsMax {
		return fmt.Errorf("the cluster would have %d bindings, and its limit is %d; remove some, or pass --skip-exchanges",
			total, control.BindingsMax)
	}
	return nil
}

// checkSources checks that no source reaches a queue through an exchange. Its messages would come between the restored
// ones, and take their room. A queue that the restore creates gets its bindings after its messages.
func (p *restorePlanner) checkSources(ctx context.Context, s *restoreStep) error {
	for _, c := range p.connectors {
		spec := adminclient.As[control.Connector](c).Spec
		if s.existing == nil || spec.Exchange == "" {
			continue
		}
		reaches, err := p.reaches(ctx, &spec, s.queue.Name)
		if err != nil {
			return err
		}
		if reaches {
			return fmt.Errorf("%s would publish to it through %s before the restore is complete; delete the connector, "+
				"and apply it again afterwards", wording.Resource(c.Kind, c.Metadata.Name),
				wording.Resource(control.KindExchange, spec.Exchange))
		}
	}
	return nil
}

// reaches reports whether a source's exchange can route its messages to a queue.
func (p *restorePlanner) reaches(ctx context.Context, source *control.ConnectorSpec, queue string) (bool, error) {
	if source.RoutingKey == "" { // each message has its own key
		exchanges, err := p.exchangesTo(ctx, queue)
		return slices.Contains(exchanges, source.Exchange), err
	}
	route, err := p.api.Route(ctx, source.Exchange, source.RoutingKey)
	if adminclient.HasCode(err, wire.NoSuchResource) { // the restore creates exchanges after the messages
		return false, nil
	}
	return err == nil && slices.Contains(route.Queues, queue), err
}

// exchangesTo returns the exchanges from which bindings lead to a queue, also through other exchanges.
func (p *restorePlanner) exchangesTo(ctx context.Context, queue string) (exchanges []string, _ error) {
	kind, name := control.KindQueue, queue
	for next := 0; ; next++ {
		list, err := p.api.BindingsTo(ctx, kind, name)
		if err != nil {
			return nil, err
		}
		for _, b := range list {
			if b.Routes && !slices.Contains(exchanges, b.Source) {
				exchanges = append(exchanges, b.Source)
			}
		}
		if next == len(exchanges) {
			return exchanges, nil
		}
		kind, name = control.KindExchange, exchanges[next]
	}
}

// present returns the resources that the cluster had before the restore.
func (r *restoreRun) present() apply.Present {
	present := make(apply.Present)
	for _, it := range r.existing {
		present[definitions.Place{Kind: it.Kind, Name: it.Metadata.Name}] = it
	}
	return present
}

// latePolicies returns the new policies that wait for the bindings, because they may change a route that is in use. A
// resource that is created or loaded needs its policy before that, and a policy never precedes one that wins over it.
func (r *restoreRun) latePolicies(steps []*restoreStep) (late []*restoreStep) {
	places := r.present().Places(lists.Map(steps, func(s *restoreStep) *adminclient.Manifest { return s.manifest }))
	early := make(map[definitions.Place]bool) // the places whose policies cannot wait
	for _, s := range steps {
		early[apply.PlaceOf(s.manifest)] = s.existing == nil || s.left() > 0
	}
	for _, s := range slices.Backward(steps) {
		policy := apply.StepOf(s.manifest)
		if s.existing != nil || policy.Policy == nil {
			continue
		}
		matched := lists.Filter(places, policy.Matches)
		cannotWait := func(p definitions.Place) bool { return early[p] }
		if len(matched) > 0 && !slices.ContainsFunc(matched, cannotWait) {
			late = append(late, s)
			continue
		}
		for _, p := range matched {
			early[p] = true
		}
	}
	slices.Reverse(late)
	return late
}

// holdLiveQueues holds the dead letters that the cluster's own queues send to an exchange which lacks bindings. A full
// queue would drop them. It reads the queues again, because a restored policy may have changed their routes.
func (r *restoreRun) holdLiveQueues(ctx context.Context, steps []*restoreStep, held holds) error {
	incomplete := make(map[string]bool)
	for _, s := range steps {
		if s.manifest.Kind == control.KindExchange && (s.existing == nil || len(s.bindings) > 0) {
			incomplete[s.manifest.Name] = true
		}
	}
	queues, err := listCurrent(ctx, r.api, control.KindQueue, true)
	if err != nil {
		return err
	}
	for _, q := range queues {
		name, delivery := wording.Resource(q.Kind, q.Metadata.Name), policyOf(q.Spec)
		if r.existing[name] == nil || held[q.Metadata.Name] != nil || !incomplete[delivery.DeadLetterExchange] {
			continue
		}
		h, err := beginHold(ctx, r.api, q, r.Timeout)
		if err == nil {
			held[q.Metadata.Name] = h
		} else if !errors.Is(err, errQueueDeleted) {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// bind adds the missing bindings, each with the creators that it had, and creates the late policies.
func (r *restoreRun) bind(ctx context.Context, steps, late []*restoreStep) error {
	stepOf := make(map[*adminclient.Manifest]*restoreStep)
	manifestOf := func(s *restoreStep) *adminclient.Manifest {
		stepOf[s.manifest] = s
		return s.manifest
	}
	bindingsOf := func(m *adminclient.Manifest) []control.Binding { return stepOf[m].bindings }
	for _, turn := range r.present().Turns(lists.Map(steps, manifestOf), lists.Map(late, manifestOf), bindingsOf) {
		s := stepOf[turn.Manifest]
		if !turn.Binds {
			if err := r.create(ctx, []*restoreStep{s}); err != nil {
				return err
			}
			continue
		}
		if _, err := r.api.Bind(ctx, s.manifest.Name, s.bindings, adminclient.BindOptions{Restore: true}); err != nil {
			return s.failed(err)
		}
	}
	return nil
}
