package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/wording"
	"weida/internal/lists"
)

// inRounds returns the manifests in the order in which they are sent. Each round ends with its bindings.
//
// A resource that exists may pass messages on at any moment. If its manifest leads them to an exchange that gets
// bindings, it waits for the round after that exchange's. Otherwise they would be dropped until the bindings exist.
func inRounds(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest) (
	rounds [][]*adminclient.Manifest,
) {
	rerouted := reroutedBy(ctx, a, all)
	for len(all) > 0 {
		bound := boundExchanges(all)
		waits := func(m *adminclient.Manifest) bool {
			isBound := func(exchange string) bool { return bound[exchange] }
			return slices.ContainsFunc(rerouted[wording.Resource(m.Kind, m.Name)], isBound)
		}
		now := slices.DeleteFunc(slices.Clone(all), waits)
		later := slices.DeleteFunc(slices.Clone(all), func(m *adminclient.Manifest) bool { return !waits(m) })
		if len(now) == 0 { // they wait for each other
			now, later = later, nil
		}
		rounds = append(rounds, targetsFirst(definitionsFirst(now)))
		all = later
	}
	return harmfulPoliciesLast(ctx, a, rounds)
}

// harmfulPoliciesLast gives the policies that have harms a last round, if that helps and adds no harm. Another
// manifest may protect a queue from them, take over what they no longer match, or bind their dead-letter exchange.
func harmfulPoliciesLast(ctx context.Context, a *adminclient.Client, rounds [][]*adminclient.Manifest,
) [][]*adminclient.Manifest {
	count := func(rounds [][]*adminclient.Manifest) map[*adminclient.Manifest]int {
		all := slices.DeleteFunc(slices.Concat(rounds...), func(m *adminclient.Manifest) bool {
			return m.Kind != control.KindDefinition && m.Kind != control.KindQueue && m.Kind != control.KindExchange
		})
		specs := lists.Map(all, func(m *adminclient.Manifest) *adminclient.Manifest {
			spec, _ := splitBindings(m)
			return spec
		})
		reviews, err := a.ReviewAll(ctx, specs, adminclient.ChangeOptions{})
		if err != nil { // the order stays
			return nil
		}
		harms := make(map[*adminclient.Manifest]int)
		for i, m := range all {
			harms[m] = len(reviews[i].Harms)
		}
		return harms
	}
	all := slices.Concat(rounds...)
	if len(all) < 2 || !slices.ContainsFunc(all, isPolicy) {
		return rounds
	}
	before := count(rounds)
	isHarmful := func(m *adminclient.Manifest) bool { return before[m] > 0 && isPolicy(m) }
	if !slices.ContainsFunc(all, isHarmful) || len(RepeatWarnings(all)) > 0 { // of a repeated resource, the last counts
		return rounds
	}
	var other [][]*adminclient.Manifest
	for _, round := range rounds {
		other = append(other, slices.DeleteFunc(slices.Clone(round), isHarmful))
	}
	other = append(other, lists.Filter(all, isHarmful))
	after := count(other)
	isWorse := func(m *adminclient.Manifest) bool { return after[m] > before[m] }
	bound := boundExchanges(all)
	awaitsBindings := func(m *adminclient.Manifest) bool {
		return isHarmful(m) && bound[routeOf(m.Kind, m.Spec).deadLetters]
	}
	helps := !maps.Equal(after, before) || slices.ContainsFunc(all, awaitsBindings)
	if after == nil || !helps || slices.ContainsFunc(all, isWorse) {
		return rounds
	}
	return other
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

func boundExchanges(all []*adminclient.Manifest) map[string]bool {
	bound := make(map[string]bool)
	for _, m := range all {
		if _, wanted := splitBindings(m); wanted != nil && len(wanted.list) > 0 {
			bound[m.Name] = true
		}
	}
	return bound
}

// reroutedBy returns the exchanges to which manifests newly lead the messages of existing resources, by KIND/NAME.
func reroutedBy(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest) map[string][]string {
	bound := boundExchanges(all)
	rerouted := make(map[string][]string)
	present := make(map[control.Kind]map[string]route)
	for _, m := range all {
		wanted := routeOf(m.Kind, m.Spec)
		if !bound[wanted.deadLetters] && !bound[wanted.alternate] {
			continue
		}
		if present[m.Kind] == nil {
			present[m.Kind] = make(map[string]route)
			items, _ := a.List(ctx, m.Kind) // the apply gets the same error
			for _, it := range items {
				present[m.Kind][it.Metadata.Name] = routeOf(m.Kind, it.Spec)
			}
		}
		if was, exists := present[m.Kind][m.Name]; !exists || was == wanted {
			continue
		}
		if isPolicy(m) {
			if _, err := a.Apply(ctx, m, adminclient.ChangeOptions{DryRun: true}); err != nil {
				continue // its refusal must come before the queues that need it
			}
		}
		rerouted[wording.Resource(m.Kind, m.Name)] = []string{wanted.deadLetters, wanted.alternate}
	}
	return rerouted
}

// route is where a queue, an exchange or a policy leads dead and unroutable messages.
type route struct {
	deadLetters, alternate string // exchanges
	key                    string // of a policy's dead letters
	delivery               control.DeliveryPolicy
}

func routeOf(kind control.Kind, text json.RawMessage) route {
	var spec struct {
		VirtualHost       string
		Delivery          control.DeliveryPolicy
		AlternateExchange string
	}
	if json.Unmarshal(text, &spec) != nil {
		return route{}
	}
	if kind != control.KindDefinition {
		return route{spec.Delivery.DeadLetterExchange, spec.AlternateExchange, "", spec.Delivery}
	}
	p := policyOf(kind, text)
	if p == nil {
		return route{}
	}
	prefix, keys := strings.TrimPrefix(strings.Trim(spec.VirtualHost, "/")+"/", "/"), p.Value.Definition
	return route{
		deadLetters: prefix + keys.Text("dead-letter-exchange"), alternate: prefix + keys.Text("alternate-exchange"),
		key: keys.Text("dead-letter-routing-key"),
	}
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
// queue would otherwise get three, and its dead-letter queue would be refused as too weak.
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
		for spec := specs[m]; spec != nil && spec.Replicas == 0 && len(spec.Placement.Nodes) == 0; {
			next := byName[spec.Delivery.DeadLetterQueue]
			if next == nil || slices.Contains(chain, next) {
				break
			}
			chain = append(chain, next)
			spec = specs[next]
		}
		if end := specs[chain[len(chain)-1]]; end == nil || cmp.Or(end.Replicas, len(end.Placement.Nodes)) != 1 {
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
