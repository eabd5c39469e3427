// Package apply sends manifests to a cluster, compares them with it, and waits until changes take effect.
package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/broker/wire"
	"weida/cmd/weida/internal/passwords"
)

// Send applies or creates the resources, and returns those that were accepted. It passes each result to report, and
// stops when that returns false.
//
// A queue that conflicts with its dead-letter queue, or with a queue that names it, is sent again after the others for
// as long as those change something. A route begins only when its target is complete, and bindings are removed last.
// The order of the input therefore does not matter.
func Send(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest, verb control.Verb,
	o adminclient.ChangeOptions, report func(*adminclient.Manifest, *adminclient.Resource, error) bool,
) (applied []*adminclient.Resource) {
	b := &binder{api: a}
	if o.DryRun {
		b = newDryBinder(a, all)
	}
	return send(ctx, b, all, verb, o, report)
}

// KeepingBindings applies the resources as Send does, but removes no binding.
func KeepingBindings(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest,
	report func(*adminclient.Manifest, *adminclient.Resource, error) bool,
) (applied []*adminclient.Resource) {
	return send(ctx, &binder{api: a, keeps: true}, all, control.Apply, adminclient.ChangeOptions{}, report)
}

func send(ctx context.Context, b *binder, all []*adminclient.Manifest, verb control.Verb,
	o adminclient.ChangeOptions, report func(*adminclient.Manifest, *adminclient.Resource, error) bool,
) (applied []*adminclient.Resource) {
	ctx = adminclient.WithInput(ctx, all)
	s := &sending{binder: b, verb: verb, options: o, report: report, open: make(map[*adminclient.Manifest]*rebinding)}
	if verb == control.Apply {
		all = WithoutRepeats(all, b.keeps)
	}
	early, late := inOrder(ctx, b.api, all)
	s.sendSpecs(ctx, early, "no queue or exchange was applied, because they may need it")
	all = alongRoutes(slices.Concat(early, late), bindingsOf)
	s.completeRoutes(ctx, presentFor(ctx, b.api, all).Turns(all, late, bindingsOf), late)
	for _, m := range slices.Backward(all) { // an exchange keeps its bindings as long as it gets messages
		if r := s.open[m]; r != nil && !r.waits && ctx.Err() == nil {
			s.show(m, b.remove(consentOf(ctx, m), r, s.incomplete || s.stopped))
		}
	}
	return s.applied
}

// sending is one run of Send.
type sending struct {
	binder  *binder
	verb    control.Verb
	options adminclient.ChangeOptions
	report  func(*adminclient.Manifest, *adminclient.Resource, error) bool

	open       map[*adminclient.Manifest]*rebinding // the exchanges that are not reported yet
	applied    []*adminclient.Resource
	stopped    bool
	incomplete bool // an exchange has failed, so a new route may be missing
}

// show reports the result of a manifest, and returns whether the command goes on.
func (s *sending) show(m *adminclient.Manifest, x reply) bool {
	delete(s.open, m)
	if x.item != nil {
		s.applied = append(s.applied, x.item)
	}
	s.incomplete = s.incomplete || x.err != nil && m.Kind == control.KindExchange
	goOn := s.report(m, x.item, x.err)
	s.stopped = s.stopped || !goOn
	return goOn
}

// sendSpecs reports all results but those of exchanges with bindings. The refusal of a definition stops the command,
// and gets the note.
func (s *sending) sendSpecs(ctx context.Context, all []*adminclient.Manifest, note string) {
	sendSpecs(ctx, s.binder.api, all, s.verb, s.options, func(m *adminclient.Manifest, x reply) bool {
		if m.Kind == control.KindExchange && x.item != nil {
			meta := &x.item.Metadata // the status of a dry run does not say whether the exchange is new
			x.item.Created = x.item.Changed && meta.Generation <= 1 && meta.UID == meta.ResourceVersion
		}
		if _, wanted := splitBindings(m); wanted != nil && x.err == nil {
			s.open[m] = cmp.Or(s.open[m], &rebinding{})
			s.open[m].item, s.open[m].waits = x.item, false
			return true
		}
		if m.Kind == control.KindDefinition && x.err != nil && !s.options.DryRun && s.verb == control.Apply {
			s.show(m, reply{err: fmt.Errorf("%w; %s", x.err, note)})
			s.stopped = true
			return false
		}
		return s.show(m, x)
	})
}

// completeRoutes adds the new bindings, and sends the late specs.
func (s *sending) completeRoutes(ctx context.Context, turns []Turn, late []*adminclient.Manifest) {
	unsent := make(map[*adminclient.Manifest]bool)
	for _, m := range late {
		unsent[m] = true
	}
	var due []*adminclient.Manifest // specs that follow each other are sent together
	wasStopped := s.stopped         // exchanges that were applied before that still get their bindings
	for i, t := range turns {
		switch m := t.Manifest; {
		case s.stopped != wasStopped || ctx.Err() != nil:
			if t.Binds {
				delete(s.open, m)
			}
		case t.Binds && (s.open[m] != nil || unsent[m] && !s.stopped):
			unsent[m] = s.addBindings(ctx, m) && unsent[m]
		case !t.Binds && unsent[m]:
			due = append(due, m)
		}
		if !s.stopped && (i+1 == len(turns) || turns[i+1].Binds) {
			s.sendSpecs(ctx, due, "the manifests that wait for it were not applied")
			due = nil
		}
	}
}

// addBindings reports an exchange that is then done or has failed. It returns false in the second case.
func (s *sending) addBindings(ctx context.Context, m *adminclient.Manifest) bool {
	spec, wanted := splitBindings(m)
	if wanted == nil {
		return true
	}
	ctx = consentOf(ctx, m)
	r := cmp.Or(s.open[m], &rebinding{waits: true})
	s.open[m] = r
	var err error
	if r.waits { // a spec that will be refused gets no bindings
		dry := s.options
		dry.DryRun = true
		r.item, err = put(ctx, s.binder.api, spec, s.verb, dry)
	}
	if err == nil {
		err = s.binder.add(ctx, r, wanted, s.options.DryRun)
	}
	switch {
	case err != nil:
		s.show(m, reply{err: err})
	case r.waits && m.Version != 0 && r.added > 0: // the dry run has checked it, and the bindings have raised it
		m.Version = s.binder.current(ctx, r.item).Metadata.ResourceVersion
	case !r.waits && len(r.changes.remove) == 0:
		s.show(m, s.binder.remove(ctx, r, false))
	}
	return err == nil
}

// consentOf returns the context for the requests of a manifest.
func consentOf(ctx context.Context, m *adminclient.Manifest) context.Context {
	if m.Consented {
		return adminclient.WithConsent(ctx, m.Shown...)
	}
	return ctx
}

// sendSpecs is Send without the bindings.
func sendSpecs(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest, verb control.Verb,
	o adminclient.ChangeOptions, show func(*adminclient.Manifest, reply) bool,
) {
	pools, repeats := PoolsOf(all), make(map[definitions.Place]int)
	for _, m := range all {
		repeats[PlaceOf(m)]++
	}
	putSpec := func(m *adminclient.Manifest) (*adminclient.Resource, error) {
		m, _ = splitBindings(m)
		return pools.put(consentOf(ctx, m), a, m, verb, o)
	}
	for len(all) > 0 {
		var again []*adminclient.Manifest
		var refusals []reply
		goOn, changed := true, false
		for sent := 0; goOn && sent < len(all) && ctx.Err() == nil; {
			next := all[sent:][:batchSize(all, sent)]
			sent += len(next)
			for i, x := range sendBatch(next, putSpec) {
				m := next[i]
				if !o.DryRun && DependsOnOrder(x.err) && repeats[PlaceOf(m)] == 1 {
					again = append(again, m)
					refusals = append(refusals, x)
					continue
				}
				changed = changed || x.item != nil && x.item.Changed
				goOn = show(m, x) && goOn
			}
		}
		if !changed || !goOn || ctx.Err() != nil {
			for i, m := range again {
				show(m, refusals[i])
			}
			break
		}
		all = again
	}
}

// put applies or creates one resource.
func put(ctx context.Context, a *adminclient.Client, m *adminclient.Manifest, verb control.Verb,
	o adminclient.ChangeOptions,
) (*adminclient.Resource, error) {
	if m.Password != nil {
		return passwords.Put(ctx, a, m, o, func(hashed *adminclient.Manifest) (*adminclient.Resource, error) {
			return put(ctx, a, hashed, verb, o)
		})
	}
	if m.SetBy != nil {
		return putOnBehalf(ctx, a, m, verb, o)
	}
	if verb == control.Create {
		return a.Create(ctx, m, o)
	}
	return a.Apply(ctx, m, o)
}

// Each change costs a flush on a majority of nodes, and concurrent changes share one. Long lists are therefore sent in
// parallel batches.
const (
	// sequentialFirst is the number of resources sent one at a time before batching starts. A short list thus gets its
	// ids in order, and a node that refuses everything gets few requests.
	sequentialFirst = 16
)

// batchSize returns how many manifests from index from can be sent in parallel. A batch has one kind, because a
// connector needs its queue, and no repeated name. It does not have a queue together with its dead-letter queue, whose
// replicas it may follow. Policies are sent one by one, because their order matters.
func batchSize(all []*adminclient.Manifest, from int) int {
	if from < sequentialFirst || isPolicy(all[from]) {
		return 1
	}
	next := all[from:min(from+adminclient.ParallelMax, len(all))]
	for n, m := range next {
		sameName := func(o *adminclient.Manifest) bool { return o.Name == m.Name }
		var spec control.QueueSpec
		follows := m.Kind == control.KindQueue && json.Unmarshal(m.Spec, &spec) == nil && spec.Replicas == 0
		isTarget := func(o *adminclient.Manifest) bool { return follows && o.Name == spec.Delivery.DeadLetterQueue }
		if isPolicy(m) || m.Kind != next[0].Kind {
			return n
		}
		if slices.ContainsFunc(next[:n], sameName) || slices.ContainsFunc(next[:n], isTarget) {
			return n
		}
	}
	return len(next)
}

// reply is the result of one request.
type reply struct {
	item *adminclient.Resource
	err  error
}

// sendBatch sends all of list in parallel and returns the replies in order. Requests that a busy node did not commit
// are retried one by one, until a retry fails in the same way.
func sendBatch[T any](list []T, ask func(T) (*adminclient.Resource, error)) []reply {
	replies := make([]reply, len(list))
	var all sync.WaitGroup
	for i := range list {
		all.Go(func() { replies[i].item, replies[i].err = ask(list[i]) })
	}
	all.Wait()
	for i := range replies {
		if r := &replies[i]; len(list) > 1 && r.notTaken() {
			if r.item, r.err = ask(list[i]); r.notTaken() {
				break
			}
		}
	}
	return replies
}

// notTaken reports whether a valid change was definitely not committed.
func (r *reply) notTaken() bool { return adminclient.HasCode(r.err, wire.NotCommitted) }

// DependsOnOrder reports whether a queue was refused because of another queue's present spec: one of the two is the
// other's dead-letter queue. A later resource of the same command may change that queue. The same holds for the
// replicas of a pool, and so for a queue that does not fit its pool yet.
func DependsOnOrder(err error) bool {
	refused, ok := errors.AsType[*adminclient.Error](err)
	if !ok || refused.Code != wire.InvalidResource {
		return false
	}
	ofPool := refused.Now != nil && refused.Now.Kind == control.KindPool
	return refused.Field == "spec.delivery.deadLetterQueue" || refused.Cause == status.CauseDeadLetterTooWeak ||
		refused.Field == FieldPool || (ofPool && refused.Field == "spec.replicas")
}
