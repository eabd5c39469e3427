package declare

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// The registry itself gives queues and exchanges the values of their policies. This file does the rest. It stores a
// standard exchange once a policy gives it an alternate exchange.

const (
	// reconcileDelay lets changes accumulate, and lets the request that has made one apply the policies itself.
	reconcileDelay = time.Second
	// reconcileRetry is the time after which a resource that cannot take its policies is tried again.
	reconcileRetry = 10 * time.Second
)

func (s *Scope) withAdminRole() requester {
	who := s.Caller().Who
	who.Role = endpoint.RoleAdmin
	return s.adminAs(who)
}

// WritePolicy applies or deletes the definition of a policy, and waits until that has taken effect. It acts with the
// role admin, under the caller's name. A dry run only checks.
func (s *Scope) WritePolicy(ctx context.Context, m *control.Mutation, dry bool) error {
	var version uint64
	s.Read(func(state *control.State) { version = state.Version() })
	if err := s.checkPolicy(ctx, m); err != nil {
		return err
	}
	err := s.withAdminRole().change(ctx, func(api *adminclient.Client) (uint64, error) {
		if m.Verb == control.Delete {
			_, err := api.Delete(ctx, m.Kind, m.Name, adminclient.DeleteOptions{})
			return 0, err
		}
		manifest := adminclient.NewManifest(m.Kind, m.Name, m.Definition)
		_, err := api.Apply(ctx, manifest, adminclient.ChangeOptions{DryRun: dry})
		return 0, err
	})
	if dry || (err != nil && !errors.Is(err, ErrOvertaken)) { // another request has deleted the policy
		return err
	}
	if !s.CatchUp(ctx) {
		return Unavailable("the change is stored, and no leader of the control group confirms its effect")
	}
	err = s.applyPolicies(ctx)
	s.awaitSpecs(ctx, version)
	if IsLasting(err) { // it may be that of another policy, and the control leader reports it
		return nil
	}
	return err
}

// update applies a spec to a resource that has a version, or creates one without. It acts with the role admin, under
// the caller's name. setBy is the client whose permissions a dead-letter route or an alternate exchange is to need.
func (s *Scope) update(ctx context.Context, m *adminclient.Manifest, version uint64, setBy string) error {
	ctx = httpapi.WithSetter(ctx, setBy)
	return s.withAdminRole().change(ctx, func(api *adminclient.Client) (uint64, error) {
		updated, err := api.Apply(ctx, m, adminclient.ChangeOptions{Expected: &version})
		if err != nil {
			return 0, err
		}
		return updated.Metadata.ResourceVersion, nil
	})
}

// checkPolicy returns a refusal if a queue cannot take the values that the mutation of a policy gives it.
func (s *Scope) checkPolicy(ctx context.Context, m *control.Mutation) error {
	var queues []control.QueueEffect
	s.Read(func(state *control.State) { queues, _ = state.PolicyEffects(m) })
	return Each(queues, func(e *control.QueueEffect) error { return s.checkDefaults(ctx, m.Name, e) })
}

// checkDefaults refuses a change of a definition that leaves present messages to a bound of their queue's defaults.
func (s *Scope) checkDefaults(ctx context.Context, definition string, e *control.QueueEffect) (err error) {
	name := e.Before.Metadata.Name
	harms := harm.OfDefaults(e, func() (live *status.Live) {
		live, err = s.liveOf(ctx, name)
		return live
	})
	if err != nil || len(harms) == 0 {
		return err
	}
	return mismatch("the queue %.160q would get a bound from its defaults: %s. Empty the queue first, or state that "+
		"bound in a policy first. Or change the definition %q with `weida delete` or `weida apply`, which ask for "+
		"consent", name, harms[0].Text, definition)
}

// liveOf returns the counts of a queue's leader. A queue that has been deleted meanwhile counts as empty.
func (s *Scope) liveOf(ctx context.Context, name string) (*status.Live, error) {
	api := adminclient.Over(httpapi.InProcess{Handler: s.Admin, Caller: s.asNode(s.From).caller, From: s.From})
	described, err := api.Queue(ctx, name)
	switch {
	case adminclient.HasCode(err, wire.NoSuchResource) || (err == nil && described.Metadata.DeletionTimestamp != 0):
		return new(status.Live), nil
	case err != nil || described.Live == nil:
		return nil, Unavailable("no leader of the queue %.160q says which messages it has", name)
	}
	return described.Live, nil
}

// applyPolicies stores the standard exchanges that policies give an alternate exchange. It goes on after an error, and
// returns the first. The caller needs no permission.
func (s *Scope) applyPolicies(ctx context.Context) error {
	return untilDecided(func() error {
		var exchanges []control.ExchangeEffect
		s.Read(func(state *control.State) { _, exchanges = state.PolicyEffects(nil) })
		failed, fail := context.WithCancelCause(context.Background())
		defer fail(nil)
		_ = Each(exchanges, func(e *control.ExchangeEffect) error {
			m := adminclient.NewManifest(control.KindExchange, e.Before.Metadata.Name, e.After)
			if err := s.update(ctx, m, e.Before.Metadata.ResourceVersion, ""); err != nil {
				fail(err)
			}
			return nil
		})
		return context.Cause(failed)
	})
}

// awaitSpecs waits briefly until the queues have put the specs into effect that they have got since a version of the
// registry. A queue without a leader does so later.
func (d *Declarer) awaitSpecs(ctx context.Context, since uint64) {
	ctx, cancel := context.WithTimeout(ctx, CountTimeout)
	defer cancel()
	var queues []control.Queue
	changed := func(q *control.Queue) bool { return q.Metadata.ResourceVersion > since && !q.Spec.Delays }
	d.Read(func(state *control.State) { queues = state.QueuesWhere(changed) })
	for _, q := range queues {
		d.Await(ctx, func(state *control.State) bool {
			now, exists := state.QueueOf(q.Metadata.UID)
			return !exists || IsDeleting(&now) || now.Status.ObservedGeneration >= q.Metadata.Generation
		})
	}
}

// ReconcilePolicies calls applyPolicies after changes, until ctx ends. It is for the control leader.
func (d *Declarer) ReconcilePolicies(ctx context.Context) {
	const from = "policies"
	s := &Scope{Declarer: d, Caller: func() access.Caller { return d.asNode(from).caller }, From: from}
	var reported string
	for wait.Sleep(ctx, reconcileDelay) {
		var seen []control.Definition
		d.Read(func(state *control.State) { seen = state.Definitions() })
		limited, cancel := context.WithTimeout(ctx, Timeout)
		err := s.applyPolicies(limited)
		cancel()
		if err != nil && ctx.Err() == nil {
			if text := fmt.Sprint(err); text != reported {
				reported = text
				d.Log.Warn("a resource cannot take the values of its policies", "err", err)
			}
			if IsLasting(err) {
				wait.Sleep(ctx, reconcileRetry)
			}
			continue
		}
		d.Await(ctx, func(state *control.State) bool {
			now := state.Definitions() // the registry replaces a list that changes
			return len(now) > 0 && (len(now) != len(seen) || &now[0] != &seen[0])
		})
	}
}
