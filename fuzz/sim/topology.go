package main

import (
	"slices"
	"strings"

	"weida/raftstore"
)

// binding is the checker's record of a binding. Its target is a queue or an exchange.
type binding struct {
	source, key string
	queue       raftstore.GroupID
	exchange    string
	byBinder    bool
}

// same reports whether two bindings have the same ends and key.
func (b binding) same(other binding) bool {
	other.byBinder = b.byBinder
	return b == other
}

// matches reports whether the binding's source passes a routing key to it.
func (b binding) matches(key string) bool {
	switch b.source {
	case topicExchange:
		return matchesWords(strings.Split(b.key, "."), strings.Split(key, "."))
	case directExchange:
		return b.key == key
	}
	return true
}

func matchesWords(pattern, words []string) bool {
	switch {
	case len(pattern) == 0:
		return len(words) == 0
	case pattern[0] == "#":
		return matchesWords(pattern[1:], words) || len(words) > 0 && matchesWords(pattern, words[1:])
	}
	return len(words) > 0 && (pattern[0] == "*" || pattern[0] == words[0]) && matchesWords(pattern[1:], words[1:])
}

// topology is what the operator has asked for up to some entry of the control log. The checker routes by it, and shares
// no code with broker/wire/routing.
type topology struct {
	bindings        []binding
	binderPermitted bool
}

// route is where a routing key leads in one topology.
type route struct {
	queues []raftstore.GroupID // sorted
	cases  []rule              // that were on the way
}

func (t *topology) route(exchange, key string) (r route) {
	for reached, i := []string{exchange}, 0; i < len(reached); i++ {
		for _, b := range t.bindings {
			switch {
			case b.source != reached[i] || !b.matches(key):
			case b.byBinder && !t.binderPermitted:
				r.cases = append(r.cases, bindingSuspended)
			case b.exchange == exchange:
				r.cases = append(r.cases, routeHasCycle)
			case slices.Contains(reached, b.exchange):
			case b.exchange != "":
				reached = append(reached, b.exchange)
			case slices.Contains(r.queues, b.queue):
				r.cases = append(r.cases, queueReachedTwice)
			default:
				if r.queues = append(r.queues, b.queue); i > 0 {
					r.cases = append(r.cases, routeThroughExchange)
				}
			}
		}
	}
	slices.Sort(r.queues)
	return r
}

// routeHistory is every topology of a run.
type routeHistory struct {
	topologies []topology
	entries    []int // the length of the control log from which each holds
}

func (h *routeHistory) add(entries int, t topology) {
	h.topologies, h.entries = append(h.topologies, t), append(h.entries, entries)
}

// latest returns a copy of the latest topology.
func (h *routeHistory) latest() (t topology) {
	if n := len(h.topologies); n > 0 {
		t = h.topologies[n-1]
		t.bindings = slices.Clone(t.bindings)
	}
	return t
}

// since returns the routes of a key, from the time when the control log had some entries until now.
func (h *routeHistory) since(entries int, exchange, key string) (list []route) {
	later, _ := slices.BinarySearch(h.entries, entries+1)
	for _, t := range h.topologies[max(later-1, 0):] {
		list = append(list, t.route(exchange, key))
	}
	return list
}
