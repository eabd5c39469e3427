package apply

import (
	"context"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/internal/lists"
)

// Convert returns the manifests of one input as a cluster needs them. It converts what release 0.7.0 has imported, as
// the upgrade of a cluster does, and changes those manifests in place. It replaces no policy that the cluster has.
func Convert(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest) ([]*adminclient.Manifest, error) {
	mutations := lists.Map(all, mutationOf)
	if !slices.ContainsFunc(mutations, func(m control.Mutation) bool { return m.NeedsConversion() }) {
		return all, nil
	}
	queues, err := listOf[control.Queue](ctx, a, control.KindQueue)
	if err != nil {
		return nil, err
	}
	definitions, err := listOf[control.Definition](ctx, a, control.KindDefinition)
	if err != nil {
		return nil, err
	}
	clients, err := listOf[control.Client](ctx, a, control.KindClient)
	if err != nil {
		return nil, err
	}
	conversion := control.ConvertMutations(mutations, queues)
	var converted []*adminclient.Manifest
	for _, d := range conversion.Policies {
		if !slices.ContainsFunc(definitions, func(other control.Definition) bool { return isSamePolicy(&d, &other) }) {
			spec := belowWritten(d.Spec, definitions)
			converted = append(converted, adminclient.NewManifest(control.KindDefinition, d.Metadata.Name, spec))
		}
	}
	for i, m := range all {
		now, replaced := conversion.Replaced[i]
		isIt := func(c control.Client) bool { return c.Metadata.Name == m.Name }
		switch {
		case replaced && now == nil:
			continue
		case !replaced:
		case m.Kind == control.KindClient && slices.ContainsFunc(clients, isIt): // the cluster knows more of its names
		default:
			m.Spec = adminclient.NewManifest(m.Kind, m.Name, kinds.Spec(now)).Spec
			if m.RestoredDefaults != nil {
				m.RestoredDefaults = now.Defaults.Restored
			}
		}
		converted = append(converted, m)
	}
	return converted, nil
}

// mutationOf returns a mutation without a spec for a manifest that ConvertMutations does not need, or cannot read.
func mutationOf(m *adminclient.Manifest) control.Mutation {
	mutation := control.Mutation{Verb: control.Apply, Kind: m.Kind, Name: m.Name}
	needed := []control.Kind{
		control.KindQueue, control.KindExchange, control.KindClient, control.KindDefinition, control.KindQueueDefaults,
	}
	if !slices.Contains(needed, m.Kind) || kinds.DecodeSpec(&mutation, m.Spec) != nil {
		return control.Mutation{}
	}
	if m.RestoredDefaults != nil {
		mutation.Defaults = &control.TakeDefaults{Restored: m.RestoredDefaults}
	}
	return mutation
}

func listOf[T any](ctx context.Context, a *adminclient.Client, kind control.Kind) ([]T, error) {
	items, _, err := a.ListWith(ctx, kind, adminclient.ListOptions{Current: true})
	return lists.Map(items, func(it *adminclient.Resource) T { return *adminclient.As[T](it) }), err
}

// belowWritten returns a converted policy so that it yields to the policies that were written in its virtual host.
func belowWritten(converted control.DefinitionSpec, definitions []control.Definition) control.DefinitionSpec {
	isWritten := func(d control.Definition) bool {
		p, _ := control.ParsePolicy(&d.Spec)
		return d.Spec.Type == converted.Type && d.Spec.VirtualHost == converted.VirtualHost && p != nil &&
			p.Value.PartOf == ""
	}
	if slices.ContainsFunc(definitions, isWritten) {
		p, _ := control.ParsePolicy(&converted) // the registry has made it
		p.Value.Priority = control.FallbackPriority
		converted.Value = p.Value.String()
	}
	return converted
}

// isSamePolicy reports whether another definition has the name of a converted policy, or is a part of that policy.
func isSamePolicy(converted, other *control.Definition) bool {
	if converted.Spec.Type != other.Spec.Type || converted.Spec.VirtualHost != other.Spec.VirtualHost {
		return false
	}
	p, _ := control.ParsePolicy(&converted.Spec) // the registry has made it
	o, _ := control.ParsePolicy(&other.Spec)
	return other.Spec.Name == p.Name || other.Spec.Name == p.Value.PartOf || (o != nil && o.Value.PartOf == p.Value.PartOf)
}
