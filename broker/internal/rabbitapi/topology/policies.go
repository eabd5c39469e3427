package topology

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"weida/broker/control"
	"weida/broker/internal/declare"
	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/definitions"
	"weida/internal/admin/wording"
	"weida/internal/lists"
	"weida/internal/protocol/routing"
	"weida/internal/rabbitspec"
)

// storedPolicies returns the definitions that have the host's policies and operator policies.
func (h *Host) storedPolicies() (list []control.Definition) {
	h.Declarer.Read(func(state *control.State) {
		for _, d := range state.Definitions() {
			prefix, err := rabbitspec.PrefixOf(d.Spec.VirtualHost)
			if definitions.IsPolicy(&d.Spec) && err == nil && prefix == h.Prefix {
				list = append(list, d)
			}
		}
	})
	return list
}

// storedPolicy returns the definition that has a policy, or one without a name.
func (h *Host) storedPolicy(name string, operator bool) control.Definition {
	return lists.First(h.storedPolicies(), func(d control.Definition) bool {
		return d.Spec.Type == definitions.PolicyType(operator) && d.Spec.Name == name
	})
}

// PutPolicy stores a policy and applies it. It reports whether that is new. If a queue or an exchange cannot take it,
// it changes nothing.
func (h *Host) PutPolicy(p *definitions.Policy) (created bool, _ error) {
	if err := h.admitSingle(); err != nil {
		return false, err
	}
	list := definitions.Policies{p}
	if err := h.tryPolicies(list); err != nil {
		return false, err
	}
	created, err := h.storeEach(list)
	if err != nil {
		return false, err
	}
	return created, h.applyStored(list)
}

// admitSingle returns a refusal unless the caller may change one policy of the host.
func (h *Host) admitSingle() error {
	if err := h.Call.Authorize(httpapi.ClusterAdmin, ""); err != nil {
		return err
	}
	return h.Declarer.Imported(h.Prefix).RefuseSingle(h.Name)
}

// tryPolicies returns a refusal unless some policies can be stored, and all resources can take them.
func (h *Host) tryPolicies(list definitions.Policies) error {
	for _, p := range list {
		if err := h.CheckNames(p.Targets()...); err != nil {
			return err
		}
		if _, err := h.store(p, true); err != nil {
			return err
		}
	}
	return h.apply(list, &declare.Trial{Policies: h.storedWith(list)})
}

// storedWith returns the policies that the host has once a list is stored.
func (h *Host) storedWith(list definitions.Policies) definitions.Policies {
	all := h.Declarer.Policies(h.Prefix)
	for _, p := range list {
		all = append(all.Without(p.Name, p.Operator), p)
	}
	return all
}

// resources returns the queues and exchanges of the host.
func (h *Host) resources() []declare.Resource {
	return slices.DeleteFunc(h.Declarer.Resources(h.Prefix), func(r declare.Resource) bool { return r.Prefix != h.Prefix })
}

func (h *Host) storeEach(list definitions.Policies) (created bool, _ error) {
	for _, p := range list {
		isNew, err := h.store(p, false)
		if err != nil {
			return false, err
		}
		created = created || isNew
	}
	return created, nil
}

// store writes the definition of a policy, unless it has that value already.
func (h *Host) store(p *definitions.Policy, dry bool) (created bool, _ error) {
	stored := h.storedPolicy(p.Name, p.Operator)
	spec := p.Spec(h.Name)
	name := stored.Metadata.Name
	if name == "" {
		name = definitions.RecordName(spec)
	} else if stored.Spec.Value == spec.Value {
		return false, nil
	}
	ctx := h.Call.Context()
	if dry { // as the node's own change, it passes while the host has imported policies
		ctx = httpapi.WithSetter(ctx, "")
	}
	_, err := h.Admin.Apply(ctx, adminclient.NewManifest(control.KindDefinition, name, spec),
		adminclient.ChangeOptions{DryRun: dry})
	return stored.Metadata.Name == "", err
}

// DeletePolicy takes a policy's values away, and gives its resources those of the next policy.
func (h *Host) DeletePolicy(name string, operator bool) error {
	if err := h.admitSingle(); err != nil {
		return err
	}
	deleted := definitions.Deleted(name, operator)
	changed := definitions.Policies{deleted}
	stored := h.storedPolicy(name, operator)
	if stored.Metadata.Name == "" && !h.hasValuesOf(deleted) {
		return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "there is no policy %s", httpapi.Quoted(name))
	}
	trial := &declare.Trial{Policies: h.Declarer.Policies(h.Prefix).Without(name, operator)}
	if err := h.apply(changed, trial, deleted); err != nil {
		return err
	}
	if stored.Metadata.Name == "" {
		return within(h.apply(changed, nil, deleted), "some resources still have the policy, so repeat the request")
	}
	if err := h.deleteResource(control.KindDefinition, stored.Metadata.Name); err != nil {
		return err
	}
	return h.applyStored(changed, deleted)
}

// hasValuesOf reports whether a resource of the host has values of a policy, as it can after a restore.
func (h *Host) hasValuesOf(p *definitions.Policy) (found bool) {
	inQueue := func(q control.Queue) bool {
		isOwn := routing.PrefixIn(q.Metadata.Name, q.Spec.VirtualHost) == h.Prefix
		return isOwn && !declare.IsDeleting(&q) && definitions.AppliedTo(&q.Spec).Has(p)
	}
	inExchange := func(e control.Exchange) bool {
		declared, _ := definitions.DeclaredExchange(&e.Spec, h.Prefix)
		isOwn := routing.PrefixIn(e.Metadata.Name, e.Spec.VirtualHost) == h.Prefix
		return isOwn && !p.Operator && declared.Absent == p.Name
	}
	h.Declarer.Read(func(state *control.State) {
		found = slices.ContainsFunc(state.Queues(), inQueue) || slices.ContainsFunc(state.Exchanges(), inExchange)
	})
	return found
}

// applyStored follows a change of the stored policies.
func (h *Host) applyStored(changed definitions.Policies, deleted ...*definitions.Policy) error {
	err := h.catchUp()
	if err == nil {
		err = h.apply(changed, nil, deleted...)
	}
	return within(err, "the change of the policy is stored, and the cluster goes on applying it")
}

// apply gives all resources of the host the stored policies. Unless trial is nil, it only tries those instead. A queue
// that cannot take its values fails the request only if it has, or is to have, one of the changed policies.
func (h *Host) apply(changed definitions.Policies, trial *declare.Trial, deleted ...*definitions.Policy) error {
	return declare.Each(h.resources(), func(r *declare.Resource) error {
		err := h.run(func(ctx context.Context, s *declare.Scope) error {
			err := s.ApplyPolicies(ctx, r.Kind, r.Name, trial, deleted...)
			if err != nil && r.Kind == control.KindQueue && !isConcerned(s, r.Name, changed, trial) {
				return nil
			}
			return err
		})
		return within(err, wording.Resource(r.Kind, r.Name)+" cannot take the values of its policies")
	})
}

func isConcerned(s *declare.Scope, queue string, changed definitions.Policies, trial *declare.Trial) bool {
	policies := s.Policies(s.Prefix)
	if trial != nil {
		policies = trial.Policies
	}
	q, _ := s.ReadQueue(queue)
	wanted, err := policies.Queue(&q, s.Prefix)
	before, after := definitions.AppliedTo(&q.Spec), definitions.AppliedTo(&wanted)
	return err != nil || slices.ContainsFunc(changed, before.Has) || slices.ContainsFunc(changed, after.Has)
}

// within puts a text before the reason of a refusal. err may be nil.
func within(err error, text string) error {
	if no, ok := errors.AsType[*httpapi.Refusal](err); ok {
		no.Detail = fmt.Sprintf("%s: %s", text, no.Detail)
	}
	return err
}
