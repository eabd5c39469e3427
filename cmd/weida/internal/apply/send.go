// Package apply sends manifests to a cluster, compares them with it, and waits until changes take effect.
package apply

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/passwords"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/status"
)

// Send applies or creates the resources, and returns those that were accepted. It passes each result to report, and
// stops when that returns false.
//
// A queue that conflicts with its dead-letter queue, or with a queue that names it, is sent again after the others for
// as long as those change something. Bindings are changed last, when all their targets exist. The order of the input
// therefore does not matter for either.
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
	show := func(m *adminclient.Manifest, x reply) bool {
		if x.item != nil {
			applied = append(applied, x.item)
		}
		return report(m, x.item, x.err)
	}
	for _, round := range inRounds(ctx, b.api, all) {
		if !sendRound(ctx, b, round, verb, o, show) {
			break
		}
	}
	return applied
}

// sendRound sends specs and then their bindings. It reports whether the command goes on.
func sendRound(ctx context.Context, b *binder, all []*adminclient.Manifest, verb control.Verb,
	o adminclient.ChangeOptions, report func(*adminclient.Manifest, reply) bool,
) bool {
	goOn := true
	show := func(m *adminclient.Manifest, x reply) bool {
		accepted := report(m, x)
		goOn = goOn && accepted
		return accepted
	}
	type unboundExchange struct {
		manifest *adminclient.Manifest
		item     *adminclient.Resource
		bindings *wantedBindings
	}
	var unbound []unboundExchange
	sendSpecs(ctx, b.api, all, verb, o, func(m *adminclient.Manifest, x reply) bool {
		if m.Kind == control.KindExchange && x.item != nil {
			meta := &x.item.Metadata // the status of a dry run does not say whether the exchange is new
			x.item.Created = x.item.Changed && meta.Generation <= 1 && meta.UID == meta.ResourceVersion
		}
		if _, bindings := splitBindings(m); bindings != nil && x.err == nil {
			unbound = append(unbound, unboundExchange{m, x.item, bindings})
			return true
		}
		if m.Kind == control.KindDefinition && x.err != nil && !o.DryRun && verb == control.Apply {
			show(m, reply{err: fmt.Errorf("%w; no queue or exchange was applied, because they may need it", x.err)})
			goOn = false
			return false
		}
		return show(m, x)
	})
	for _, e := range unbound {
		if !show(e.manifest, b.apply(consentOf(ctx, e.manifest), e.item, e.bindings, o.DryRun)) || ctx.Err() != nil {
			break
		}
	}
	return goOn && ctx.Err() == nil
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
	putSpec := func(m *adminclient.Manifest) (*adminclient.Resource, error) {
		m, _ = splitBindings(m)
		return put(consentOf(ctx, m), a, m, verb, o)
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
				sameName := func(o *adminclient.Manifest) bool { return o != m && o.Kind == m.Kind && o.Name == m.Name }
				if !o.DryRun && DependsOnOrder(x.err) && !slices.ContainsFunc(all, sameName) {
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
// other's dead-letter queue. A later resource of the same command may change that queue.
func DependsOnOrder(err error) bool {
	refused, ok := errors.AsType[*adminclient.Error](err)
	return ok && refused.Code == wire.InvalidResource &&
		(refused.Field == "spec.delivery.deadLetterQueue" || refused.Cause == status.CauseDeadLetterTooWeak)
}
