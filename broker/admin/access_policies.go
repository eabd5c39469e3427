package admin

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// The route that a policy gives needs nobody's permissions. This file keeps a client from the policies of a virtual
// host in which it has no right.

// admitToPolicies returns the mutation as a caller may make it, or a refusal.
func admitToPolicies(who access.Principal, state *control.State, m control.Mutation) (control.Mutation, error) {
	switch {
	case m.Definition != nil && m.Definition.IsPolicy() && m.Verb == control.Apply:
		isStored := func(d control.Definition) bool { return d.Spec == *m.Definition }
		if err := checkPolicy(m.Definition, state); err != nil && !slices.ContainsFunc(state.Definitions(), isStored) {
			return m, httpapi.WrongField("spec.value", "%v", err)
		}
	case who.IsAdmin():
	case m.Queue != nil:
		return admitQueueToPolicies(who, state, m)
	case m.Exchange != nil:
		return admitExchangeToPolicies(who, state, m)
	}
	return m, nil
}

// checkPolicy returns an error unless all nodes can read a policy.
func checkPolicy(spec *control.DefinitionSpec, state *control.State) error {
	p, err := control.ParsePolicy(spec)
	if err != nil || state.ClusterVersion() >= feature.PlacementKeys {
		return err
	}
	for _, key := range control.PlacementKeys {
		if p.Value.Definition[key] != nil {
			return fmt.Errorf("the key %s needs cluster version %d; upgrade all nodes first", key, feature.PlacementKeys)
		}
	}
	return nil
}

const movesRoute = "spec.virtualHost moves the route of a policy, which needs the role admin"

func admitQueueToPolicies(who access.Principal, state *control.State, m control.Mutation) (control.Mutation, error) {
	old, exists := state.Queue(m.Name)
	prefix := routing.PrefixIn(m.Name, m.Queue.VirtualHost)
	moves := exists && prefix != routing.PrefixIn(m.Name, old.Spec.VirtualHost)
	if moves && state.WithPolicies(m).Queue.PolicyRecord().GivesRoute() {
		return m, httpapi.NotAllowed(movesRoute)
	}
	enters := (moves || !exists) && declaresOnlyInside(who.Permissions.Admin, prefix, m.Name)
	if enters || old.Spec.PolicyRecord().Exempt {
		return m.Exempt(), nil
	}
	return m, nil
}

func admitExchangeToPolicies(who access.Principal, state *control.State, m control.Mutation) (control.Mutation, error) {
	old, exists := state.Exchange(m.Name)
	prefix := routing.PrefixIn(m.Name, m.Exchange.VirtualHost)
	moves := exists && prefix != routing.PrefixIn(m.Name, old.Spec.VirtualHost)
	if m.Exchange.RecordsOtherPolicy(&old.Spec) {
		return m, httpapi.NotAllowed("the record of a policy in spec.declaredArguments needs the role admin")
	}
	if moves && state.WithPolicies(m).Exchange.AlternateExchange != m.Exchange.AlternateExchange {
		return m, httpapi.NotAllowed(movesRoute)
	}
	enters := (moves || !exists) && declaresOnlyInside(who.Exchanges.Admin, prefix, m.Name)
	if enters || (old.Spec.IsExempt() && m.Exchange.DeclaredArguments != "") {
		return m.Exempt(), nil
	}
	return m, nil
}

// declaresOnlyInside reports whether some permissions cover a name of the virtual host with a prefix only as one of an
// inner host, as "x/*" does with the name "x/jobs" of the default host.
func declaresOnlyInside(permissions []string, prefix, name string) bool {
	first, _, hasSlash := strings.Cut(strings.TrimPrefix(name, prefix), "/")
	others := slices.DeleteFunc(slices.Clone(permissions), func(entry string) bool {
		return strings.HasPrefix(entry, prefix+first+"/") && strings.HasSuffix(entry, "*")
	})
	return hasSlash && !control.Covers(others, name)
}
