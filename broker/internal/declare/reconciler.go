package declare

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/internal/access"
	"weida/internal/admin/status"
	"weida/internal/host/wait"
	"weida/internal/protocol/routing"
	"weida/internal/rabbitspec"
)

const (
	// reconcileDelay lets changes accumulate, and lets the request that has made one apply the policies itself.
	reconcileDelay = time.Second
	// reconcileRetry is the time after which a resource that cannot take its policies is tried again.
	reconcileRetry = 10 * time.Second
	// policyFailuresMax limits the failures that the status lists.
	policyFailuresMax = 100
)

// Resource is a queue or an exchange, with its full name and the prefix of its virtual host.
type Resource struct {
	Kind         control.Kind
	Name, Prefix string
	uid          uint64 // of a queue
}

// hasSlash reports whether the name in its virtual host has a slash.
func (r Resource) hasSlash() bool { return strings.Contains(strings.TrimPrefix(r.Name, r.Prefix), "/") }

func queueResource(q *control.Queue) Resource {
	name := q.Metadata.Name
	return Resource{control.KindQueue, name, routing.PrefixIn(name, q.Spec.VirtualHost), q.Metadata.UID}
}

func exchangeResource(e *control.Exchange) Resource {
	name := e.Metadata.Name
	return Resource{Kind: control.KindExchange, Name: name, Prefix: routing.PrefixIn(name, e.Spec.VirtualHost)}
}

// Resources returns all queues and exchanges, and the standard exchanges of the virtual hosts with some prefixes.
func (d *Declarer) Resources(prefixes ...string) (list []Resource) {
	d.Read(func(state *control.State) {
		for _, q := range state.Queues() {
			list = append(list, queueResource(&q))
		}
		for _, e := range state.Exchanges() {
			list = append(list, exchangeResource(&e))
		}
		for _, prefix := range prefixes {
			for name := range routing.StandardExchanges {
				if _, stored := state.Exchange(prefix + name); !stored {
					list = append(list, Resource{Kind: control.KindExchange, Name: prefix + name, Prefix: prefix})
				}
			}
		}
	})
	return list
}

// PolicyReconciler brings queues and exchanges in line with the stored policies, whoever has changed either. It works
// on the control leader. Its zero value is ready for use.
type PolicyReconciler struct {
	mu       sync.Mutex
	failures map[Resource]string // guarded by mu
	// reports has the texts on whole virtual hosts, by reason. It is guarded by mu.
	reports map[string]string
}

// Failures returns why some resources do not have the values of their policies.
func (p *PolicyReconciler) Failures() (list []control.Failure) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for r, why := range p.failures {
		list = append(list, control.Failure{UID: r.uid, Reason: "Policy", Message: why})
	}
	slices.SortFunc(list, func(a, b control.Failure) int { return strings.Compare(a.Message, b.Message) })
	list = list[:min(len(list), policyFailuresMax)]
	for _, reason := range slices.Sorted(maps.Keys(p.reports)) {
		list = append(list, control.Failure{Reason: reason, Message: p.reports[reason]})
	}
	return list
}

// updateReports brings the reports up to date, and logs a new one. It returns whether there is one.
func (p *PolicyReconciler) updateReports(d *Declarer) bool {
	reports := map[string]string{
		status.ReasonOwnValues:        d.overruledPolicies(),
		status.ReasonImportedPolicies: d.unfinishedReplacements(),
		status.ReasonOtherHost:        d.withheldPolicies(),
	}
	maps.DeleteFunc(reports, func(_, text string) bool { return text == "" })
	p.mu.Lock()
	defer p.mu.Unlock()
	for reason, text := range reports {
		if text != p.reports[reason] {
			d.Log.Warn("a policy has no effect on some resources", "detail", text)
		}
	}
	p.reports = reports
	return len(reports) > 0
}

// Run works for one term as the control leader, until ctx ends.
func (p *PolicyReconciler) Run(ctx context.Context, d *Declarer) {
	p.setFailures(make(map[Resource]string))
	defer p.setFailures(nil)
	var seen uint64
	var retryAt time.Time
	var reported bool
	later := make(map[Resource]bool)
	for first := true; wait.Sleep(ctx, reconcileDelay); first = false {
		var changes []control.Change
		var complete bool
		d.Read(func(state *control.State) {
			changes, complete = state.Changes(seen, math.MaxInt)
			seen = state.Version()
		})
		due := changedResources(changes)
		isDefinition := func(c control.Change) bool { return c.Kind == control.KindDefinition }
		isClient := func(c control.Change) bool { return c.Kind == control.KindClient }
		all := first || !complete || slices.ContainsFunc(changes, isDefinition)
		if all {
			due = d.Resources(d.prefixesOfDefinitions()...)
		} else if time.Now().After(retryAt) {
			due = slices.AppendSeq(due, maps.Keys(later))
			clear(later)
		}
		if !all && slices.ContainsFunc(changes, isClient) { // see mayBeOfOtherHost
			due = append(due, slices.DeleteFunc(d.Resources(), func(r Resource) bool { return !r.hasSlash() })...)
		}
		if len(later) == 0 {
			retryAt = time.Now().Add(reconcileRetry)
		}
		for _, r := range p.reconcile(ctx, d, due) {
			later[r] = true
		}
		if all || reported || slices.ContainsFunc(due, Resource.hasSlash) {
			reported = p.updateReports(d)
		}
		if len(later) == 0 {
			d.Await(ctx, func(state *control.State) bool { return state.Version() != seen })
		}
	}
}

func (p *PolicyReconciler) setFailures(failures map[Resource]string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures = failures
	p.reports = nil
}

func (p *PolicyReconciler) hasFailed(r Resource) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failures[r] != ""
}

// changedResources returns the resources whose specs may have changed. The write of a policy may have overtaken that
// change, or the resource could not take its policies.
func changedResources(changes []control.Change) (changed []Resource) {
	for _, c := range changes {
		switch q, e, added := c.Queue, c.Exchange, c.Event == control.Added; {
		case q != nil && (added || q.Metadata.Generation > max(q.Status.ObservedGeneration, 1)):
			changed = append(changed, queueResource(q))
		case e != nil && (added || e.Metadata.Generation > 1):
			changed = append(changed, exchangeResource(e))
		}
	}
	return changed
}

func (d *Declarer) prefixesOfDefinitions() (list []string) {
	d.Read(func(state *control.State) {
		for _, stored := range state.Definitions() {
			prefix, _ := rabbitspec.PrefixOf(stored.Spec.VirtualHost) // an invalid host has no policy that counts
			list = append(list, prefix)
		}
	})
	slices.Sort(list)
	return slices.Compact(list)
}

// reconcile applies the policies to some resources, and returns those that cannot take them. It logs each once.
func (p *PolicyReconciler) reconcile(ctx context.Context, d *Declarer, list []Resource) (failed []Resource) {
	const from = "policies"
	caller := func() access.Caller { return d.asNode(from).caller }
	trial := &Trial{ofStored: true}
	_ = Each(list, func(r *Resource) error { // the only error is the end of ctx
		limited, cancel := context.WithTimeout(ctx, Timeout)
		defer cancel()
		s := &Scope{Declarer: d, Caller: caller, From: from, Prefix: r.Prefix}
		var err error
		if p.hasFailed(*r) { // each refused write would add a line to the audit log
			err = s.ApplyPolicies(limited, r.Kind, r.Name, trial)
		}
		if err == nil {
			err = s.ApplyPolicies(limited, r.Kind, r.Name, nil)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if err == nil || ctx.Err() != nil {
			delete(p.failures, *r)
			return ctx.Err()
		}
		if p.failures[*r] == "" {
			d.Log.Warn("a resource cannot take the values of its policies", "kind", r.Kind, "name", r.Name, "err", err)
		}
		p.failures[*r] = fmt.Sprintf("the policies cannot be applied to %q: %v", r.Name, err)
		failed = append(failed, *r)
		return nil
	})
	return failed
}
