package declare

import (
	"cmp"
	"reflect"

	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/definitions"
	"weida/internal/protocol/routing"
)

// This file gives a spec the values of its policies before it is proposed, so that no message meets it without them.

// Complete returns a mutation whose queue or exchange has the values of the stored policies. The caller checks the
// permissions for m, and sets m.By. A route that a policy adds needs nobody's permissions.
//
// optional says that m may be proposed if the registry refuses the result, because the resource loses no policy by it.
func (c *PolicyCache) Complete(state *control.State, m control.Mutation) (_ control.Mutation, optional bool) {
	switch {
	case m.Queue != nil:
		return c.completeQueue(state, m)
	case m.Exchange != nil:
		return c.completeExchange(state, m), false
	}
	return m, false
}

// of returns the policies that a resource with a full name can take.
func (c *PolicyCache) of(state *control.State, prefix, name string) definitions.Policies {
	list := c.in(state, prefix)
	if len(list) == 0 || mayBeOfOtherHost(state, prefix, name) {
		return nil
	}
	return list
}

// isLoading reports whether a restore is loading a queue. The restore applies the queue's spec again at its end.
func isLoading(s *control.QueueSpec) bool {
	return s.Restoring || s.Lifetime == adminclient.LoadingLifetime
}

func (c *PolicyCache) completeQueue(state *control.State, m control.Mutation) (_ control.Mutation, optional bool) {
	prefix := routing.PrefixIn(m.Name, m.Queue.VirtualHost)
	policies := c.of(state, prefix, m.Name)
	if (len(policies) == 0 && m.Queue.Policies == "") || control.ValidateQueue(m.Name, *m.Queue) != nil {
		return m, false
	}
	old, exists := state.Queue(m.Name)
	if exists && m.Defaults != nil { // the registry makes that spec, and leaves the values of policies in it
		return m, false
	}
	q := proposedQueue(&m, &old)
	var replaced *control.QueueSpec
	if exists {
		replaced = &old.Spec
	}
	q.Spec.Policies = policies.KeepAbsent(&q.Spec, replaced)
	spec := q.Spec
	if !isLoading(&spec) {
		under, err := policies.Queue(&q, prefix)
		if err == nil { // otherwise the PolicyReconciler reports it
			spec = under
		}
	}
	if exists && expiresSooner(&spec, &old.Spec) && expiresSooner(&spec, &q.Spec) {
		// The PolicyReconciler lowers it once that deletes no message.
		spec.Delivery.TTL = old.Spec.Delivery.TTL
		if expiresSooner(&q.Spec, &old.Spec) {
			spec.Delivery.TTL = q.Spec.Delivery.TTL
		}
	}
	if spec.Policies == m.Queue.Policies && reflect.DeepEqual(spec, q.Spec) {
		return m, false
	}
	if definitions.AppliedTo(&spec).GivesRoute() || !definitions.SameTarget(&spec.Delivery, &q.Spec.Delivery) {
		m.By = definitions.SetterUnder(&q, &spec)
	}
	optional = old.Spec.Policies == "" && m.Queue.Policies == ""
	m.Queue = &spec
	return m, optional
}

// proposedQueue returns the queue that a mutation would make without policies. old is zero for a new queue.
func proposedQueue(m *control.Mutation, old *control.Queue) control.Queue {
	q := control.Queue{Metadata: control.Metadata{Name: m.Name}, Spec: m.Queue.WithDefaults()}
	q.Status.SetBy = m.By
	switch {
	case m.Defaults != nil && m.Defaults.Restored == nil: // the omitted fields stay open to QueueDefaults
		durability := q.Spec.Durability
		q.Spec = *m.Queue
		q.Spec.Durability = durability
		q.Status.Defaults = &control.TakenDefaults{Kept: m.Defaults.Keep}
	case m.Defaults != nil:
		q.Status.Defaults = m.Defaults.Restored
	case q.Spec.Policies != "":
		q.Status.Defaults = old.Status.Defaults
	case old.Status.Defaults != nil:
		q.Status.Defaults = &control.TakenDefaults{Kept: old.Status.Defaults.Kept}
	}
	q.Spec.DeclaredArguments = cmp.Or(q.Spec.DeclaredArguments, old.Spec.DeclaredArguments)
	if old.Status.SetBy != "" && definitions.SameTarget(&old.Spec.Delivery, &q.Spec.Delivery) {
		q.Status.SetBy = old.Status.SetBy
	}
	return q
}

func (c *PolicyCache) completeExchange(state *control.State, m control.Mutation) control.Mutation {
	prefix := routing.PrefixIn(m.Name, m.Exchange.VirtualHost)
	policies := c.of(state, prefix, m.Name)
	old, _ := state.Exchange(m.Name)
	spec := *m.Exchange
	spec.DeclaredArguments = cmp.Or(spec.DeclaredArguments, old.Spec.DeclaredArguments)
	spec.DeclaredArguments = policies.KeepAbsentAlternate(&spec, &old.Spec)
	without := spec
	without.AlternateExchange = ""
	spec = exchangeUnder(state, policies, m.Name, spec)
	declared, _ := definitions.DeclaredExchange(&spec, prefix)
	ofPolicy := exchangeUnder(state, policies, m.Name, without).AlternateExchange
	if declared.Policy != "" && ofPolicy == spec.AlternateExchange {
		m.By = ""
	}
	m.Exchange = &spec
	return m
}

// exchangeUnder returns the spec of an exchange under some policies.
func exchangeUnder(state *control.State, policies definitions.Policies, name string, spec control.ExchangeSpec,
) control.ExchangeSpec {
	prefix := routing.PrefixIn(name, spec.VirtualHost)
	under := policies.Exchange(name, spec, prefix)
	if IsInOtherHost(state, prefix, under.AlternateExchange) { // that host is newer than the policy
		return definitions.Policies{}.Exchange(name, spec, prefix)
	}
	return under
}
