package topology

import (
	"context"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/internal/declare"
	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/definitions"
	"weida/internal/admin/wording"
)

// This file replaces the imported policies of a virtual host by those of a definitions file. The marks of the imported
// defaults are deleted last, so a repeated request finds what is left to do.

// importPolicies stores and applies the policies of a file, and ends the imported ones. A dry run only checks that.
func (h *Host) importPolicies(list definitions.Policies, dry bool) error {
	in := h.Declarer.Imported(h.Prefix)
	if err := checkReplaces(list, in); err != nil {
		return within(err, "the virtual host "+httpapi.Quoted(h.Name)+" has imported policies")
	}
	err := h.tryPolicies(list)
	if err == nil && len(in.Policies) > 0 {
		err = h.checkResources(list)
	}
	if err != nil || dry {
		return err
	}
	if in.Pending != "" || (len(in.Policies) > 0 && len(h.Declarer.Policies(h.Prefix)) == 0) {
		err = h.storeTogether(list, in.Pending)
	} else {
		_, err = h.storeEach(list)
	}
	if err == nil {
		err = h.applyStored(list)
	}
	for i := 0; i < len(in.Marks) && err == nil; i++ {
		err = h.endDefaults(&in.Marks[i])
	}
	if len(in.Policies) > 0 {
		return within(err, "the imported policies have not all ended, so repeat the request")
	}
	return err
}

func checkReplaces(list definitions.Policies, in declare.Imported) error {
	var reasons []string
	if lacking := list.Lacking(in.Policies); len(lacking) > 0 {
		reasons = append(reasons, "the file lacks "+strings.Join(lacking, ", ")+"; add each, and delete it afterwards")
	}
	if len(in.Edited) > 0 {
		reasons = append(reasons, "the imported QueueDefaults "+strings.Join(in.Edited, ", ")+" have been edited; "+
			"apply them as imported, or delete their Definitions of the type "+definitions.MarkType+" to keep them")
	}
	if len(reasons) > 0 {
		return httpapi.Bad("%s", strings.Join(reasons, "; "))
	}
	return nil
}

// checkResources returns a refusal if a queue or an exchange would lose messages when a list replaces the imported
// policies.
func (h *Host) checkResources(list definitions.Policies) error {
	all := h.storedWith(list)
	return declare.Each(h.resources(), func(r *declare.Resource) error {
		err := h.run(func(ctx context.Context, s *declare.Scope) error { return s.CheckReplacement(ctx, *r, all) })
		return within(err, wording.Resource(r.Kind, r.Name)+" cannot change from imported to stored policies")
	})
}

// storeTogether stores the first policies of a host, which take effect in one step. pending is the Definition that an
// interrupted request has left, or "".
func (h *Host) storeTogether(list definitions.Policies, pending string) error {
	if pending == "" {
		spec := control.DefinitionSpec{Type: definitions.PendingType, VirtualHost: h.Name, Name: "all", Value: "{}"}
		pending = definitions.RecordName(spec)
		err := h.applySpec(control.KindDefinition, pending, spec)
		if err != nil && len(h.Declarer.Policies(h.Prefix)) > 0 { // another request has stored its policies meanwhile
			_, err = h.storeEach(list)
			return err
		}
		if err != nil {
			return err
		}
	}
	if _, err := h.storeEach(list); err != nil {
		return err
	}
	for _, d := range h.storedPolicies() { // an interrupted request may have had another file
		isIt := func(p *definitions.Policy) bool {
			return p.Name == d.Spec.Name && definitions.PolicyType(p.Operator) == d.Spec.Type
		}
		if slices.ContainsFunc(list, isIt) {
			continue
		}
		if err := h.deleteResource(control.KindDefinition, d.Metadata.Name); err != nil {
			return err
		}
	}
	return h.deleteResource(control.KindDefinition, pending)
}

// endDefaults deletes imported QueueDefaults and their mark, and takes their values from the queues. It empties them
// first, so that the queues take no wider defaults, which could remove messages.
func (h *Host) endDefaults(mark *control.Definition) error {
	name := mark.Spec.Name
	var match string
	h.Declarer.Read(func(state *control.State) {
		for _, d := range state.QueueDefaults() {
			if d.Metadata.Name == name {
				match = d.Spec.Match
			}
		}
	})
	if match != "" {
		if err := h.applySpec(control.KindQueueDefaults, name, control.QueueDefaultsSpec{Match: match}); err != nil {
			return err
		}
	}
	if err := h.updateQueuesOf(name); err != nil {
		return err
	}
	if match != "" {
		if err := h.deleteResource(control.KindQueueDefaults, name); err != nil {
			return err
		}
	}
	return h.deleteResource(control.KindDefinition, mark.Metadata.Name)
}

// updateQueuesOf takes the values of empty or deleted defaults from the queues that have them.
func (h *Host) updateQueuesOf(defaults string) error {
	if err := h.catchUp(); err != nil {
		return err
	}
	var outdated []control.OutdatedQueue
	h.Declarer.Read(func(state *control.State) {
		outdated = slices.DeleteFunc(state.OutdatedQueues(), func(o control.OutdatedQueue) bool {
			q, _ := state.Queue(o.Name)
			return q.Status.Defaults == nil || q.Status.Defaults.From != defaults
		})
	})
	return declare.Each(outdated, func(o *control.OutdatedQueue) error {
		if o.Defaults != nil && o.Defaults.From != "" { // that may remove messages, so an operator must confirm it
			return httpapi.Bad("the queue %s would take the QueueDefaults %s; run `weida apply-defaults`",
				httpapi.Quoted(o.Name), httpapi.Quoted(o.Defaults.From))
		}
		_, err := h.Admin.UpdateQueue(h.Call.Context(), o, adminclient.ChangeOptions{})
		return err
	})
}

func (h *Host) applySpec(kind control.Kind, name string, spec any) error {
	_, err := h.Admin.Apply(h.Call.Context(), adminclient.NewManifest(kind, name, spec), adminclient.ChangeOptions{})
	return err
}

func (h *Host) deleteResource(kind control.Kind, name string) error {
	_, err := h.Admin.Delete(h.Call.Context(), kind, name, adminclient.DeleteOptions{})
	if adminclient.HasCode(err, wire.NoSuchResource) { // another request has deleted it
		return nil
	}
	return err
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
