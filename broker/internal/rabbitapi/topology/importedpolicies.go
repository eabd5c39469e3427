package topology

import (
	"context"
	"maps"
	"slices"

	"weida/broker/control"
	"weida/broker/internal/declare"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/definitions"
	"weida/internal/admin/wording"
	"weida/internal/protocol/routing"
)

// This file ends the QueueDefaults that an import has made of a policy, when that policy is written or deleted.

// recorded reports whether a resource of the host has values of one of some policies. It returns the QueueDefaults that
// an import has made of those. The value is false for one that has the values of another policy too.
func (h *Host) recorded(policies definitions.Policies) (defaults map[string]bool, found bool) {
	var queues []control.Queue
	var exchanges []control.Exchange
	h.Declarer.Read(func(state *control.State) {
		queues = state.Queues()
		exchanges = state.Exchanges()
	})
	defaults = make(map[string]bool)
	for _, q := range queues {
		if routing.PrefixIn(q.Metadata.Name, q.Spec.VirtualHost) != h.Prefix || declare.IsDeleting(&q) {
			continue
		}
		applied := definitions.AppliedTo(&q.Spec)
		found = found || slices.ContainsFunc(policies, applied.Has)
		for _, imported := range applied.Imported {
			if !slices.ContainsFunc(policies, func(p *definitions.Policy) bool { return p.Replaces(imported) }) {
				continue
			}
			for _, name := range slices.Concat(imported.Defaults, imported.SharedDefaults) {
				defaults[name] = slices.Contains(imported.Defaults, name)
			}
		}
	}
	for _, e := range exchanges {
		if !found && routing.PrefixIn(e.Metadata.Name, e.Spec.VirtualHost) == h.Prefix {
			declared, _ := definitions.DeclaredExchange(&e.Spec, h.Prefix)
			found = slices.ContainsFunc(policies, func(p *definitions.Policy) bool {
				return !p.Operator && p.Name == declared.Absent
			})
		}
	}
	return defaults, found
}

// endDefaults takes the imported values from the defaults that recorded has returned.
func (h *Host) endDefaults(defaults map[string]bool) error {
	for _, name := range slices.Sorted(maps.Keys(defaults)) {
		var all []control.QueueDefaults
		h.Declarer.Read(func(state *control.State) { all = state.QueueDefaults() })
		i := slices.IndexFunc(all, func(d control.QueueDefaults) bool { return d.Metadata.Name == name })
		if i < 0 {
			continue
		}
		if !defaults[name] {
			h.Declarer.Log.Warn("imported defaults keep the former values of a policy, because they have those of another "+
				"too; change them and run `weida apply-defaults`", "defaults", name)
			continue
		}
		if err := h.clearDefaults(all, i); err != nil {
			return within(err, "the policy has changed, but "+wording.Resource(control.KindQueueDefaults, name)+
				" or its queues still have the former values")
		}
	}
	return nil
}

// clearDefaults takes the imported values from all[i], and from the queues that have taken them. Empty defaults stay
// only if they keep a wider match from their queues.
func (h *Host) clearDefaults(all []control.QueueDefaults, i int) error {
	ctx, name, spec := h.Call.Context(), all[i].Metadata.Name, definitions.WithoutImportedValues(all[i].Spec)
	isWider := func(d control.QueueDefaults) bool {
		return d.Metadata.Name != name && control.Covers([]string{d.Spec.Match}, spec.Match)
	}
	var err error
	if spec == (control.QueueDefaultsSpec{Match: spec.Match}) && !slices.ContainsFunc(all, isWider) {
		_, err = h.Admin.Delete(ctx, control.KindQueueDefaults, name, adminclient.DeleteOptions{})
	} else {
		_, err = h.Admin.Apply(ctx, adminclient.NewManifest(control.KindQueueDefaults, name, spec),
			adminclient.ChangeOptions{})
	}
	if err == nil {
		err = h.catchUp()
	}
	if err != nil {
		return err
	}
	var outdated []control.OutdatedQueue
	h.Declarer.Read(func(state *control.State) {
		outdated = slices.DeleteFunc(state.OutdatedQueues(), func(o control.OutdatedQueue) bool {
			q, _ := state.Queue(o.Name)
			takesOthers := o.Defaults != nil && o.Defaults.From != "" && o.Defaults.From != name // that may remove messages
			return q.Status.Defaults == nil || q.Status.Defaults.From != name || takesOthers
		})
	})
	return declare.Each(outdated, func(o *control.OutdatedQueue) error {
		_, err := h.Admin.UpdateQueue(ctx, o, adminclient.ChangeOptions{})
		return err
	})
}

// catchUp waits until the node's registry has the changes of the request.
func (h *Host) catchUp() error {
	return h.run(func(ctx context.Context, s *declare.Scope) error {
		if !s.CatchUp(ctx) {
			return declare.Unavailable("no leader of the control group answers")
		}
		return nil
	})
}
