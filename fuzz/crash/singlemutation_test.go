//go:build full

package main

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/workload/checker"
)

// mutation makes the valid history of a real run wrong. apply returns the events that replace event i, or nil if the
// mutation does not fit there. The checker must then report one of the rules.
type mutation struct {
	name  string
	rules []checker.Rule
	apply func(h *recorded, i int) []checker.Event
}

// recorded is the history of a run, with the calls by reference.
type recorded struct {
	list    []checker.Event
	sends   map[uint64]*checker.Publish
	settles map[uint64]*checker.Settle
	rng     *rand.Rand
}

// newRef is a call reference that no run uses.
const newRef = 1 << 40

// at defines a mutation of events of type E. f gets a copy of the event.
func at[E any](f func(h *recorded, i int, e *E) []checker.Event) func(*recorded, int) []checker.Event {
	return func(h *recorded, i int) []checker.Event {
		if e, ok := any(h.list[i]).(*E); ok {
			c := *e
			return f(h, i, &c)
		}
		return nil
	}
}

// atAudit defines a mutation of audits that list a message. f gets a deep copy and the index of a random message.
func atAudit(f func(e *checker.Audit, k int) []checker.Event) func(*recorded, int) []checker.Event {
	return at(func(h *recorded, _ int, e *checker.Audit) []checker.Event {
		if len(e.Messages) == 0 {
			return nil
		}
		counters := *e.Counters
		e.Messages, e.Attempts, e.Counters = slices.Clone(e.Messages), maps.Clone(e.Attempts), &counters
		return f(e, h.rng.IntN(len(e.Messages)))
	})
}

func eventsIf(fits bool, list ...checker.Event) []checker.Event {
	if !fits {
		return nil
	}
	return list
}

// find returns the first event of type E in list that matches, or nil.
func find[E any](list []checker.Event, match func(*E) bool) *E {
	for _, x := range list {
		if e, ok := any(x).(*E); ok && match(e) {
			return e
		}
	}
	return nil
}

// delivery returns a delivery of an offset in list, or nil. Attempt 0 matches any.
func delivery(list []checker.Event, q checker.Queue, offset, attempt uint64) *checker.Deliver {
	return find(list, func(d *checker.Deliver) bool {
		return d.Queue == q && d.Offset == offset && (attempt == 0 || d.Attempt == attempt)
	})
}

var (
	twice     = []checker.Rule{checker.Duplicates, checker.Copies}
	mutations = []mutation{
		{"a confirmed message is lost", []checker.Rule{checker.Loss}, atAudit(func(e *checker.Audit, k int) []checker.Event {
			e.Messages = slices.Delete(e.Messages, k, k+1)
			e.Counters.Ready--
			e.Counters.Accepted++
			return eventsIf(true, e)
		})},
		{"a message is stored twice", twice, atAudit(func(e *checker.Audit, k int) []checker.Event {
			s := e.Messages[k]
			s.Offset = e.Counters.In
			e.Messages = append(e.Messages, s)
			e.Counters.In++
			e.Counters.Ready++
			return eventsIf(true, e)
		})},
		{"a purge removes nothing", []checker.Rule{checker.Purges}, atAudit(func(e *checker.Audit, _ int) []checker.Event {
			purged := &checker.Purged{Ref: newRef, Fate: checker.Done, Count: uint64(len(e.Messages))}
			return eventsIf(true, &checker.Purge{Ref: newRef, Queue: e.Queue}, purged, e)
		})},
		{"a byte is changed", []checker.Rule{checker.Phantom}, at(changeByte)},
		{"a body of another queue is delivered", []checker.Rule{checker.Phantom}, at(swapQueue)},
		{"a settled message returns", []checker.Rule{checker.Settles}, at(redeliverSettled)},
		{"an attempt does not rise", []checker.Rule{checker.Attempts}, at(repeatAttempt)},
		{"a refused message is stored", []checker.Rule{checker.Refusals}, at(refuseStored)},
		{"the evidence is less than requested", []checker.Rule{checker.Held}, at(weakenEvidence)},
		{"a resend makes a second copy", twice, at(storeResend)},
		{"a producer is forgotten", []checker.Rule{checker.Sequences}, at(forgetProducer)},
		{"a queue is lost", []checker.Rule{checker.Registry}, at(loseQueue)},
		{"a version falls", []checker.Rule{checker.Registry}, at(lowerVersion)},
	}
)

func changeByte(_ *recorded, _ int, e *checker.Deliver) []checker.Event {
	e.Digest[0] ^= 1
	return eventsIf(true, e)
}

func swapQueue(h *recorded, _ int, e *checker.Deliver) []checker.Event {
	other := find(h.list, func(p *checker.Publish) bool { return p.UID != e.UID && p.Producer == "" })
	if other == nil {
		return nil
	}
	e.Message = other.Message
	return eventsIf(true, e)
}

func redeliverSettled(h *recorded, i int, e *checker.Settled) []checker.Event {
	s := h.settles[e.Ref]
	d := *delivery(h.list[:i], s.Queue, s.Offset, s.Attempt)
	d.Attempt += 1000
	return eventsIf(e.Fate == checker.Done && s.Verb != checker.Release, e, &d)
}

func repeatAttempt(h *recorded, i int, e *checker.Deliver) []checker.Event {
	e.Attempt--
	return eventsIf(e.Attempt > 0 && delivery(h.list[:i], e.Queue, e.Offset, e.Attempt) != nil, e)
}

func refuseStored(h *recorded, i int, e *checker.Answer) []checker.Event {
	p := h.sends[e.Ref]
	// Producers also resend confirmed messages. Such a history stays valid, because the other send may have stored it.
	other := find(h.list, func(x *checker.Publish) bool { return x != p && x.Queue == p.Queue && x.Message == p.Message })
	return eventsIf(e.Committed && other == nil && delivery(h.list[i:], p.Queue, e.Offset, 0) != nil,
		&checker.Answer{Ref: e.Ref, Outcome: client.Refused, Code: wire.Overloaded})
}

func weakenEvidence(h *recorded, _ int, e *checker.Answer) []checker.Event {
	e.Evidence = checker.Of(wire.Stored(wire.Written))
	return eventsIf(e.Committed && h.sends[e.Ref].Want.Persistence == wire.Flushed, e)
}

func storeResend(h *recorded, _ int, e *checker.Answer) []checker.Event {
	p, second := *h.sends[e.Ref], *e
	p.Ref, second.Ref, second.Offset = newRef, newRef, e.Offset+100_000
	return eventsIf(e.Committed && p.Producer != "", e, &p, &second)
}

func forgetProducer(h *recorded, i int, e *checker.Opened) []checker.Event {
	e.Next = 1
	return eventsIf(nil != find(h.list[:i], func(a *checker.Answer) bool {
		return a.Committed && h.sends[a.Ref].Queue == e.Queue && h.sends[a.Ref].Producer == e.Producer
	}), e)
}

func loseQueue(_ *recorded, _ int, e *checker.Lookup) []checker.Event {
	return eventsIf(e.Resource != nil && !strings.HasPrefix(e.Name, "recreated"), &checker.Lookup{Name: e.Name})
}

func lowerVersion(_ *recorded, _ int, e *checker.Lookup) []checker.Event {
	if e.Resource == nil || e.Resource.Version < 3 {
		return nil
	}
	r := *e.Resource
	r.Version, e.Resource = 1, &r
	return eventsIf(true, e)
}

func violations(list []checker.Event) []checker.Violation {
	c := checker.New(singleChecks)
	for i, e := range list {
		c.Add(&checker.Line{T: checker.Time(i + 1), Event: e})
	}
	c.Finish()
	return c.Violations()
}

// checkMutations applies each mutation at a few places of a valid history. The checker must detect every one.
func checkMutations(t *testing.T, list []checker.Event, seed uint64) {
	if found := violations(list); len(found) > 0 {
		t.Fatalf("the unchanged history has violations: %s", found[0].Text(nil))
	}
	h := &recorded{
		list: list, sends: make(map[uint64]*checker.Publish), settles: make(map[uint64]*checker.Settle),
		rng: rand.New(rand.NewPCG(seed, 3)),
	}
	for _, e := range list {
		switch e := e.(type) {
		case *checker.Publish:
			h.sends[e.Ref] = e
		case *checker.Settle:
			h.settles[e.Ref] = e
		}
	}
	for _, m := range mutations {
		tried, matched := 0, false
		for _, i := range h.rng.Perm(len(list)) {
			replacement := m.apply(h, i)
			if replacement == nil {
				continue
			}
			found := violations(slices.Concat(list[:i], replacement, list[i+1:]))
			if len(found) == 0 {
				t.Errorf("%s, at event %d %+v: not detected", m.name, i, list[i])
			}
			// At some places another rule reports it, for example if a purge follows.
			matched = matched || slices.ContainsFunc(found, func(v checker.Violation) bool {
				return slices.Contains(m.rules, v.Rule)
			})
			if tried++; tried >= 2 && matched || tried == 10 {
				break
			}
		}
		if tried == 0 {
			t.Logf("%s: the run has no place for it", m.name)
		} else if !matched {
			t.Errorf("%s: tried %d times and never reported as %v", m.name, tried, m.rules)
		}
	}
}
