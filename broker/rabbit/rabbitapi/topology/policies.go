package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/rabbit/definitions"
	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire"
	"weida/internal/lists"
)

// storedPolicy returns the definition that has a policy, or one without a name.
func (h *Host) storedPolicy(name string, operator bool) (stored control.Definition) {
	h.Declarer.Read(func(state *control.State) {
		stored = lists.First(state.Definitions(), func(d control.Definition) bool {
			prefix, err := rabbitspec.PrefixOf(d.Spec.VirtualHost)
			return err == nil && prefix == h.Prefix && d.Spec.Type == control.PolicyType(operator) && d.Spec.Name == name
		})
	})
	return stored
}

// PutPolicy stores a policy, and reports whether it is new. A dry run only checks. The caller has checked the right.
func (h *Host) PutPolicy(p *definitions.Policy, dry bool) (created bool, _ error) {
	if err := cmp.Or(h.CheckExists(), h.checkTargets(p)); err != nil {
		return false, err
	}
	stored, spec := h.storedPolicy(p.Name, p.Operator), p.Spec(h.Name)
	m := control.Mutation{Verb: control.Apply, Kind: control.KindDefinition, Definition: &spec}
	m.Name = stored.Metadata.Name
	if m.Name == "" {
		m.Name = spec.RecordName()
	} else {
		spec.VirtualHost = stored.Spec.VirtualHost
	}
	err := h.run(func(ctx context.Context, s *declare.Scope) error { return s.WritePolicy(ctx, &m, dry) })
	return stored.Metadata.Name == "", err
}

// checkTargets refuses a policy that sends messages to another virtual host. Only an admin sees all those.
func (h *Host) checkTargets(p *definitions.Policy) error {
	hasSlash := func(name string) bool { return strings.Contains(name, "/") }
	if who, _ := h.Call.Principal(); !who.IsAdmin() && slices.ContainsFunc(p.Targets(), hasSlash) {
		return httpapi.NotAllowed("a policy that names an exchange or a queue with a slash needs the role admin")
	}
	return h.CheckNames(p.Targets()...)
}

// DeletePolicy deletes a policy. The caller has checked the right.
func (h *Host) DeletePolicy(name string, operator bool) error {
	m := control.Mutation{Verb: control.Delete, Kind: control.KindDefinition}
	m.Name = h.storedPolicy(name, operator).Metadata.Name
	if m.Name == "" {
		return httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "there is no policy %s", httpapi.Quoted(name))
	}
	return h.run(func(ctx context.Context, s *declare.Scope) error { return s.WritePolicy(ctx, &m, false) })
}

// within puts a text before the reason of a refusal. err may be nil.
func within(err error, text string) error {
	if no, ok := errors.AsType[*httpapi.Refusal](err); ok {
		no.Detail = fmt.Sprintf("%s: %s", text, no.Detail)
	}
	return err
}
