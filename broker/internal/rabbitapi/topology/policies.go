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
	"weida/internal/rabbitspec"
)

// storedPolicy returns the definition that has a policy, or one without a name.
func (h *Host) storedPolicy(name string, operator bool) (stored control.Definition) {
	h.Declarer.Read(func(state *control.State) {
		stored = lists.First(state.Definitions(), func(d control.Definition) bool {
			prefix, err := rabbitspec.PrefixOf(d.Spec.VirtualHost)
			return d.Spec.Type == definitions.PolicyType(operator) && d.Spec.Name == name && err == nil && prefix == h.Prefix
		})
	})
	return stored
}

// PutPolicies stores some policies and applies them. It reports whether one is new. If a queue or an exchange cannot
// take them, it changes nothing. A dry run only checks that.
func (h *Host) PutPolicies(list definitions.Policies, dry bool) (created bool, _ error) {
	if err := h.Call.Authorize(httpapi.ClusterAdmin, ""); err != nil {
		return false, err
	}
	trial := h.Declarer.Policies(h.Prefix)
	for _, p := range list {
		if err := h.CheckNames(p.Targets()...); err != nil {
			return false, err
		}
		if _, err := h.store(p, true); err != nil {
			return false, err
		}
		trial = append(trial.Without(p.Name, p.Operator), p)
	}
	if err := h.apply(list, &declare.Trial{Policies: trial}); err != nil || dry {
		return false, err
	}
	imported, _ := h.recorded(list)
	for _, p := range list {
		isNew, err := h.store(p, false)
		if err != nil {
			return false, err
		}
		created = created || isNew
	}
	if err := h.applyStored(list); err != nil {
		return created, err
	}
	return created, h.endDefaults(imported)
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
	_, err := h.Admin.Apply(h.Call.Context(), adminclient.NewManifest(control.KindDefinition, name, spec),
		adminclient.ChangeOptions{DryRun: dry})
	return stored.Metadata.Name == "", err
}

// DeletePolicy takes a policy's values away, and gives its resources those of the next policy.
func (h *Host) DeletePolicy(name string, operator bool) error {
	if err := h.Call.Authorize(httpapi.ClusterAdmin, ""); err != nil {
		return err
	}
	deleted := definitions.Deleted(name, operator)
	changed := definitions.Policies{deleted}
	stored := h.storedPolicy(name, operator)
	imported, isRecorded := h.recorded(changed)
	if stored.Metadata.Name == "" && !isRecorded {
		return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "there is no policy %s", httpapi.Quoted(name))
	}
	trial := &declare.Trial{Policies: h.Declarer.Policies(h.Prefix).Without(name, operator)}
	if err := h.apply(changed, trial, deleted); err != nil {
		return err
	}
	var err error
	if stored.Metadata.Name == "" {
		err = within(h.apply(changed, nil, deleted), "some resources still have the policy, so repeat the request")
	} else {
		_, err = h.Admin.Delete(h.Call.Context(), control.KindDefinition, stored.Metadata.Name, adminclient.DeleteOptions{})
		if err == nil {
			err = h.applyStored(changed, deleted)
		}
	}
	if err != nil {
		return err
	}
	return h.endDefaults(imported)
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
	resources := slices.DeleteFunc(h.Declarer.Resources(h.Prefix), func(r declare.Resource) bool {
		return r.Prefix != h.Prefix
	})
	return declare.Each(resources, func(r *declare.Resource) error {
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
