package backup

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/cmd/weida/internal/apply"
	"weida/internal/lists"
)

// This file orders queues by the ways that their dead letters take.

// place is a queue or an exchange.
type place struct {
	kind control.Kind
	name string
}

func queuePlace(name string) place { return place{control.KindQueue, name} }

// deadLetterGraph maps a place to those that its dead letters can reach next. It ignores routing keys.
type deadLetterGraph map[place][]place

func (g deadLetterGraph) addQueue(name string, spec json.RawMessage) {
	switch p := policyOf(spec); {
	case routing.IsDelayQueue(name):
		g.addDelays(name, p.DeadLetterExchange)
	case p.DeadLetterExchange != "":
		g[queuePlace(name)] = []place{{control.KindExchange, p.DeadLetterExchange}}
	case p.DeadLetterQueue != "":
		g[queuePlace(name)] = []place{queuePlace(p.DeadLetterQueue)}
	}
}

func (g deadLetterGraph) addBinding(exchange string, b control.Binding) {
	source := place{control.KindExchange, exchange}
	kind, name := apply.TargetOf(b)
	g[source] = append(g[source], place{kind, name})
}

func (g deadLetterGraph) addAlternate(exchange, alternate string) {
	if alternate != "" {
		g.addBinding(exchange, control.Binding{Exchange: alternate})
	}
}

// addDefaultExchanges lets each default exchange that a queue names lead to all queues with its prefix.
func (g deadLetterGraph) addDefaultExchanges(queues []string) {
	prefixes := make(map[place]string)
	for _, name := range queues {
		for _, next := range g[queuePlace(name)] {
			policy := control.DeliveryPolicy{DeadLetterExchange: next.name}
			if prefix, ok := policy.DefaultExchangePrefix(); ok && next.kind == control.KindExchange {
				prefixes[next] = prefix
			}
		}
	}
	for exchange, prefix := range prefixes {
		for _, name := range queues {
			if strings.HasPrefix(name, prefix) {
				g[exchange] = append(g[exchange], queuePlace(name))
			}
		}
	}
}

// lengths returns a function that gives the length of the longest way from a queue. It cuts each cycle at one point.
func (g deadLetterGraph) lengths() func(queue string) int {
	known := make(map[place]int)
	var measure func(p place) int
	measure = func(p place) int {
		longest, seen := known[p]
		if seen {
			return longest
		}
		known[p] = 0
		for _, next := range g[p] {
			longest = max(longest, 1+measure(next))
		}
		known[p] = longest
		return longest
	}
	return func(queue string) int { return measure(queuePlace(queue)) }
}

// targets returns the queues to which one move can take the dead letters that have reached a place.
func (g deadLetterGraph) targets(from place) (queues []string) {
	seen := map[place]bool{from: true}
	for pending := []place{from}; len(pending) > 0; pending = pending[1:] {
		if pending[0].kind == control.KindQueue {
			queues = append(queues, pending[0].name)
			continue
		}
		for _, next := range g[pending[0]] {
			if !seen[next] {
				seen[next], pending = true, append(pending, next)
			}
		}
	}
	return queues
}

// sortSourcesFirst puts each queue before those that get its dead letters, as far as cycles allow. A message that moves
// during the backup is then in at least one of the copies.
//
// The queues of held[i] can move dead letters against that order, to queues[i] at the earliest. Each of them needs a
// hold from before that copy until after its own.
func (g deadLetterGraph) sortSourcesFirst(queues []*adminclient.Resource) (held map[int][]*adminclient.Resource) {
	names := lists.Map(queues, func(it *adminclient.Resource) string { return it.Metadata.Name })
	g.addDefaultExchanges(names)
	length := g.lengths()
	slices.SortStableFunc(queues, func(a, b *adminclient.Resource) int {
		return cmp.Compare(length(b.Metadata.Name), length(a.Metadata.Name))
	})
	position := make(map[string]int, len(queues))
	for i, it := range queues {
		position[it.Metadata.Name] = i
	}
	held = make(map[int][]*adminclient.Resource)
	earliest := make(map[place]int) // many queues may share one exchange
	for i, it := range queues {
		for _, next := range g[queuePlace(it.Metadata.Name)] {
			if _, known := earliest[next]; !known {
				earliest[next] = firstOf(g.targets(next), position)
			}
			if first := earliest[next]; first <= i {
				held[first] = append(held[first], it)
			}
		}
	}
	return held
}

// firstOf returns the lowest position of some queues. It is after all positions if none of them has one.
func firstOf(queues []string, position map[string]int) int {
	first := len(position)
	for _, name := range queues {
		if i, listed := position[name]; listed {
			first = min(first, i)
		}
	}
	return first
}

// sortTargetsFirst puts each queue after its dead-letter queue, as far as cycles allow. That queue is thus loaded
// before dead letters arrive. Named exchanges route nothing yet, because a restore binds them last.
func sortTargetsFirst(queues []*restoreStep) {
	g := make(deadLetterGraph)
	for _, s := range queues {
		g.addQueue(s.manifest.Name, s.spec())
	}
	length := g.lengths()
	slices.SortStableFunc(queues, func(a, b *restoreStep) int {
		return cmp.Compare(length(a.manifest.Name), length(b.manifest.Name))
	})
	steps := make(map[string]*restoreStep, len(queues))
	next := func(s *restoreStep) *restoreStep { return steps[policyOf(s.spec()).DeadLetterQueue] }
	for _, s := range slices.Backward(queues) {
		steps[s.manifest.Name] = s
		s.earlyFor = next(s) // steps has none of the earlier ones
	}
	for _, s := range queues {
		for member := s.earlyFor; member != nil && !member.inCycle; member = next(member) {
			member.inCycle = true
		}
	}
	markDefaultExchanges(queues)
}

// markDefaultExchanges treats a queue whose dead letters go through the default exchange as part of a cycle with all
// queues that they can reach. That exchange needs no bindings, so it routes during the restore.
func markDefaultExchanges(queues []*restoreStep) {
	lastFilled := make(map[string]*restoreStep) // by prefix
	for _, s := range queues {
		prefix, ok := policyOf(s.spec()).DefaultExchangePrefix()
		if !ok {
			continue
		}
		if _, marked := lastFilled[prefix]; !marked {
			lastFilled[prefix] = markCycle(queues, prefix)
		}
		s.earlyFor = cmp.Or(lastFilled[prefix], s.earlyFor)
	}
}

// markCycle marks the queues with a prefix, and returns the last of them that has messages to load, or nil.
func markCycle(queues []*restoreStep, prefix string) (lastFilled *restoreStep) {
	for _, s := range queues {
		if strings.HasPrefix(s.manifest.Name, prefix) {
			s.inCycle = true
			if s.left() > 0 {
				lastFilled = s
			}
		}
	}
	return lastFilled
}
