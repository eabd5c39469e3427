package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/specset"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/internal/lists"
)

// WithoutRepeats keeps only the last manifest of each queue, exchange and definition. It adds to that manifest the
// bindings of the earlier ones that it would not remove. With keeps, it would remove none. Other kinds are sent each
// time, because a client keeps the secrets that a later manifest leaves out.
func WithoutRepeats(all []*adminclient.Manifest, keeps bool) []*adminclient.Manifest {
	last := make(map[definitions.Place]*adminclient.Manifest)
	for _, m := range all {
		earlier := last[PlaceOf(m)]
		last[PlaceOf(m)] = m
		if earlier == nil || !hasRoutes(m) {
			continue
		}
		m.Version = cmp.Or(m.Version, earlier.Version)
		var spec specset.ExchangeSpec
		_, listed := splitBindings(earlier)
		if listed == nil || json.Unmarshal(m.Spec, &spec) != nil {
			continue
		}
		if spec.Bindings == nil || spec.KeepOtherBindings || keeps {
			if spec.Bindings == nil {
				spec.KeepOtherBindings = listed.keepOthers
			}
			spec.Bindings = append(listed.list, spec.Bindings...)
			m.Spec = adminclient.NewManifest(m.Kind, m.Name, spec).Spec
		}
	}
	return lists.Filter(all, func(m *adminclient.Manifest) bool { return !hasRoutes(m) || last[PlaceOf(m)] == m })
}

// hasRoutes reports whether a manifest is of a kind that can lead messages somewhere.
func hasRoutes(m *adminclient.Manifest) bool {
	return m.Kind == control.KindDefinition || m.Kind == control.KindQueue || m.Kind == control.KindExchange
}

// inOrder divides the manifests into those that are sent before bindings are added, and those that are sent after that.
// A resource that exists may pass messages on at any moment, so its route changes only when the new one is complete.
func inOrder(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest) (
	early, late []*adminclient.Manifest,
) {
	early = targetsFirst(definitionsFirst(poolsFirst(all)))
	waits := presentFor(ctx, a, all).rerouting(all)
	isLate := func(m *adminclient.Manifest) bool { return waits[m] }
	late = definitionsFirst(lists.Filter(alongRoutes(early, bindingsOf), isLate))
	return harmfulPoliciesLast(ctx, a, slices.DeleteFunc(early, isLate), late)
}

// harmfulPoliciesLast moves the policies that have harms to the end, again and again. Another manifest may protect a
// queue from them, or take over what they no longer match. It returns the last order that adds no harm.
func harmfulPoliciesLast(ctx context.Context, a *adminclient.Client, early, late []*adminclient.Manifest) (
	bestEarly, bestLate []*adminclient.Manifest,
) {
	bestEarly, bestLate = early, late
	if len(early)+len(late) < 2 {
		return early, late
	}
	var fewest map[*adminclient.Manifest]int
	var moved []*adminclient.Manifest
	for range lists.Count(slices.Concat(early, late), isPolicy) * 2 {
		all := slices.Concat(early, late)
		harms, err := countHarms(ctx, a, all)
		if err != nil { // the review and the apply get the same error
			break
		}
		isWorse := func(m *adminclient.Manifest) bool { return harms[m] > fewest[m] }
		if fewest == nil || !slices.ContainsFunc(all, isWorse) {
			bestEarly, bestLate, fewest = early, late, harms
		}
		isHarmful := func(m *adminclient.Manifest) bool { return harms[m] > 0 && isPolicy(m) }
		harmful := lists.Filter(all, isHarmful)
		if len(harmful) == 0 || slices.Equal(harmful, moved) {
			break
		}
		moved = harmful
		early = slices.DeleteFunc(slices.Clone(early), isHarmful)
		late = append(slices.DeleteFunc(slices.Clone(late), isHarmful), harmful...)
	}
	return bestEarly, bestLate
}

// countHarms judges each definition, queue and exchange after those before it. It leaves out the limits on later
// messages, which no order avoids.
func countHarms(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest) (
	map[*adminclient.Manifest]int, error,
) {
	all = lists.Filter(all, hasRoutes)
	reviews, err := a.ReviewAll(ctx, lists.Map(all, func(m *adminclient.Manifest) *adminclient.Manifest {
		spec, _ := splitBindings(m)
		return spec
	}), adminclient.ChangeOptions{})
	harms := make(map[*adminclient.Manifest]int)
	for i, r := range reviews {
		harms[all[i]] = lists.Count(r.Harms, func(h status.Harm) bool { return h.Kind != status.HarmPolicy })
	}
	return harms, err
}

// policyOf returns the policy of a manifest, or nil.
func policyOf(kind control.Kind, text json.RawMessage) *control.Policy {
	var spec control.DefinitionSpec
	if kind != control.KindDefinition || json.Unmarshal(text, &spec) != nil || !spec.IsPolicy() {
		return nil
	}
	p, _ := control.ParsePolicy(&spec) // the node refuses an invalid one
	return p
}

func isPolicy(m *adminclient.Manifest) bool { return policyOf(m.Kind, m.Spec) != nil }

// SortDefinitions puts virtual hosts before policies, and those before operator policies. Of two that match a queue,
// the winner comes first, so that the other never acts on it. Manifests of one name keep their order.
func SortDefinitions(list []*adminclient.Manifest) {
	type rank struct {
		class    int
		priority int64
		name     string
	}
	ranks := make(map[string]rank)
	for _, m := range list {
		if p := policyOf(m.Kind, m.Spec); p != nil && p.Operator {
			ranks[m.Name] = rank{2, p.Value.Priority, p.Name}
		} else if p != nil {
			ranks[m.Name] = rank{1, p.Value.Priority, p.Name}
		}
	}
	slices.SortStableFunc(list, func(a, b *adminclient.Manifest) int {
		x, y := ranks[a.Name], ranks[b.Name]
		return cmp.Or(cmp.Compare(x.class, y.class), cmp.Compare(y.priority, x.priority), cmp.Compare(x.name, y.name))
	})
}

// DeletionOrder returns the names of definitions in the reverse order of SortDefinitions.
func DeletionOrder(ctx context.Context, a *adminclient.Client, names []string) []string {
	items, _ := a.List(ctx, control.KindDefinition) // the deletion gets the same error
	list := lists.Map(names, func(name string) *adminclient.Manifest {
		m := &adminclient.Manifest{Kind: control.KindDefinition, Name: name}
		if it := lists.First(items, func(it *adminclient.Resource) bool { return it.Metadata.Name == name }); it != nil {
			m.Spec = it.Spec
		}
		return m
	})
	slices.Reverse(list)
	SortDefinitions(list)
	slices.Reverse(list)
	return lists.Map(list, func(m *adminclient.Manifest) string { return m.Name })
}

// definitionsFirst lets queues and exchanges find the policies that come with them.
func definitionsFirst(all []*adminclient.Manifest) []*adminclient.Manifest {
	var definitions, others []*adminclient.Manifest
	for _, m := range all {
		if m.Kind == control.KindDefinition {
			definitions = append(definitions, m)
		} else {
			others = append(others, m)
		}
	}
	SortDefinitions(definitions)
	return append(definitions, others...)
}

// targetsFirst moves a dead-letter queue with one replica before a queue that names it and states no replicas. That
// queue would otherwise get three, and its dead-letter queue would be refused as too weak. A dead-letter queue in a
// pool may have one replica too.
func targetsFirst(all []*adminclient.Manifest) (sorted []*adminclient.Manifest) {
	specs, byName := make(map[*adminclient.Manifest]*control.QueueSpec), make(map[string]*adminclient.Manifest)
	for _, m := range slices.Backward(all) {
		if spec := new(control.QueueSpec); m.Kind == control.KindQueue && json.Unmarshal(m.Spec, spec) == nil {
			specs[m] = spec
			byName[m.Name] = m
		}
	}
	placed := make(map[*adminclient.Manifest]bool)
	for _, m := range all {
		chain := []*adminclient.Manifest{m}
		for spec := specs[m]; spec != nil && spec.Pool == "" && spec.Replicas == 0 && len(spec.Placement.Nodes) == 0; {
			next := byName[spec.Delivery.DeadLetterQueue]
			if next == nil || slices.Contains(chain, next) {
				break
			}
			chain = append(chain, next)
			spec = specs[next]
		}
		end := specs[chain[len(chain)-1]]
		if end == nil || (end.Pool == "" && cmp.Or(end.Replicas, len(end.Placement.Nodes)) != 1) {
			chain = chain[:1]
		}
		for _, one := range slices.Backward(chain) {
			if !placed[one] {
				placed[one] = true
				sorted = append(sorted, one)
			}
		}
	}
	return sorted
}
