package definitions

import (
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/lists"
	"weida/internal/text/pattern"
)

// This file orders the bindings and the policies of one command, so that a route begins when its target is complete.

// Place is a queue or an exchange, by its full name.
type Place struct {
	Kind control.Kind
	Name string
}

// ExchangePlace returns the place of an exchange.
func ExchangePlace(name string) Place { return Place{control.KindExchange, name} }

// Step is one change of a command.
type Step struct {
	Place    Place   // the place to which it gives a route, if any
	Targets  []Place // where it leads messages
	Policy   *PolicyRoute
	Replaces bool // the policy exists, so it may give up places that another one takes over
}

// PolicyRoute is what a policy matches, and whether it gives exchanges a route.
type PolicyRoute struct {
	prefix, applyTo string
	pattern         pattern.RabbitMQ
	alternate       bool
}

// PolicyStep returns the step that writes a valid policy in the virtual host with a prefix.
func PolicyStep(prefix string, v *control.PolicyValue) Step {
	compiled, _ := pattern.CompileRabbitMQ(v.Pattern)
	alternate := v.Definition.Text("alternate-exchange")
	s := Step{Policy: &PolicyRoute{prefix, v.ApplyTo, compiled, alternate != ""}}
	for _, name := range []string{alternate, v.Definition.Text("dead-letter-exchange")} {
		if name != "" {
			s.Targets = append(s.Targets, ExchangePlace(prefix+name))
		}
	}
	return s
}

// Matches reports whether the step is a policy that may apply to a place. It ignores the types of queues.
func (s Step) Matches(p Place) bool {
	if s.Policy == nil {
		return false
	}
	to := s.Policy.applyTo
	local, inHost := strings.CutPrefix(p.Name, s.Policy.prefix)
	fits := to == "all" || (to == "exchanges") == (p.Kind == control.KindExchange)
	return inHost && fits && s.Policy.pattern.Matches(local)
}

// mayOvertake reports whether a step has the same effect before the earlier ones. An exchange's own alternate exchange
// wins over any policy. A policy must be new, and reach no queue and nothing that an earlier one matches.
func (s Step) mayOvertake(earlier []Step, places []Place) bool {
	return !s.Replaces && !slices.ContainsFunc(places, func(p Place) bool {
		isTaken := func(other Step) bool { return other.Matches(p) }
		return s.Matches(p) && (p.Kind == control.KindQueue || slices.ContainsFunc(earlier, isTaken))
	})
}

// Interleave orders the steps that add bindings, which come with their targets first, and the steps that write specs.
// It returns indexes into the two lists joined. places are the queues and exchanges that a policy may match.
//
// Bindings come as early as their targets are complete. Specs keep their order, because the order of policies protects
// messages. Only a spec that completes a target, and for which the order does not matter, comes earlier.
func Interleave(binds, specs []Step, places []Place) (order []int) {
	all := slices.Concat(binds, specs)
	routing := make(map[Place][]int) // the steps that give a place its routes
	for i, s := range all {
		routing[s.Place] = append(routing[s.Place], i)
	}
	for _, p := range places {
		winner := slices.IndexFunc(specs, func(s Step) bool { return p.Kind == control.KindExchange && s.Matches(p) })
		if winner >= 0 && specs[winner].Policy.alternate {
			routing[p] = append(routing[p], len(binds)+winner)
		}
	}
	needs := make([][]int, len(all))
	movable := make(map[int]bool)
	var pending []int
	for i, s := range all {
		for _, target := range s.Targets {
			inCycle := func(other int) bool { return other == i || (i < other && other < len(binds)) }
			needs[i] = append(needs[i], slices.DeleteFunc(slices.Clone(routing[target]), inCycle)...)
		}
		for _, other := range needs[i] {
			if _, known := movable[other]; !known && other >= len(binds) {
				movable[other] = all[other].mayOvertake(all[len(binds):other], places)
			}
		}
		pending = append(pending, i)
		if i < len(binds) {
			movable[i] = true
		}
	}
	done := make([]bool, len(all))
	missing := func(i int) []int { return lists.Filter(needs[i], func(other int) bool { return !done[other] }) }
	missingMovable := func(i int) []int {
		return lists.Filter(missing(i), func(other int) bool { return movable[other] })
	}
	for len(pending) > 0 {
		next, found := lists.Lookup(pending, func(i int) bool { return movable[i] && len(missing(i)) == 0 })
		if !found { // the next spec, or what it needs first
			spec, _ := slices.BinarySearch(pending, len(binds))
			next = lists.TargetsFirst([]int{pending[min(spec, len(pending)-1)]}, missingMovable)[0]
		}
		done[next] = true
		order = append(order, next)
		at, _ := slices.BinarySearch(pending, next)
		copy(pending[1:], pending[:at]) // it is usually near the front
		pending = pending[1:]
	}
	return order
}
