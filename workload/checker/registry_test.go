//go:build full

package checker

import (
	"testing"

	"weida/broker/wire"
)

// deletingAt is the resource while it is being deleted.
func deletingAt(version uint64) *Resource {
	r := resource(2, 1, version, 1, plain)
	r.Deleting, r.DrainUntil, r.Phase = true, 100, "Deleting"
	return r
}

// TestRegistry: versions and generations rise, the spec is the requested one, and nothing else changes.
func TestRegistry(t *testing.T) {
	apply := func(f Fate, now *Resource) []Event {
		return []Event{
			&Change{Ref: 105, Name: "q", Do: Apply, Durability: "flushed", Limits: tight.Limits},
			&Changed{Ref: 105, Fate: f, Resource: now},
		}
	}
	now := func(r *Resource) Event { return &Lookup{Name: "q", Resource: r} }
	restart := []Event{killed, booted}
	version := uint64(1)
	stale := func(e *Changed) []Event {
		e.Ref = 105
		return []Event{
			&Change{Ref: 105, Name: "q", Do: Apply, Durability: "flushed", Limits: tight.Limits, Expected: &version},
			e,
		}
	}
	other := resource(2, 1, 4, 1, plain)
	other.Phase = "Degraded"
	for _, c := range []struct {
		name string
		rule Rule
		list []Event
	}{
		{"changed", "", steps(apply(Done, resource(2, 2, 5, 1, tight)), restart, now(resource(2, 2, 6, 2, tight)))},
		{"changed, and back", Registry, steps(apply(Done, resource(2, 2, 5, 1, tight)), restart,
			now(resource(2, 1, 6, 1, plain)))},
		{"changed to something else", Registry, steps(apply(Done, resource(2, 2, 5, 1, Spec{Durability: "written"})))},
		{"perhaps changed, so", "", steps(apply(Unknown, nil), restart, now(resource(2, 2, 6, 2, tight)))},
		{"perhaps changed, not so", "", steps(apply(Unknown, nil), restart, now(resource(2, 1, 3, 1, plain)))},
		{"perhaps changed, decided, changed", Registry, steps(apply(Unknown, nil), restart,
			now(resource(2, 1, 3, 1, plain)), now(resource(2, 2, 6, 2, tight)))},
		{"refused, and changed", Registry, steps(stale(&Changed{
			Fate: Refused, Code: wire.Conflict,
			Resource: resource(2, 1, 3, 1, plain),
		}), now(resource(2, 2, 6, 2, tight)))},
		{"refused without a reason", Registry, steps(stale(&Changed{
			Fate: Refused, Code: wire.Conflict,
			Resource: resource(2, 1, 1, 1, plain),
		}))},
		{"a stale version is taken", Registry, steps(stale(&Changed{Fate: Done, Resource: resource(2, 2, 5, 1, tight)}))},
		{"the version falls", Registry, steps(now(resource(2, 1, 2, 1, plain)))},
		{"the observed generation falls", Registry, steps(now(resource(2, 1, 4, 0, plain)))},
		{"the generation rises by itself", Registry, steps(now(resource(2, 2, 4, 1, plain)))},
		{"the spec changes by itself", Registry, steps(now(resource(2, 1, 4, 1, tight)))},
		{"it changes under one version", Registry, steps(now(resource(2, 1, 4, 1, plain)), now(other))},
		{"it is gone by itself", Registry, steps(restart, &Lookup{Name: "q"})},
		{"it is deleted by itself", Registry, steps(now(deletingAt(4)))},
		{"there is another by itself", Registry, steps(now(resource(7, 1, 7, 1, plain)))},
		{"the registry's version falls", Registry, steps(
			&Lookup{Name: "q", Version: 9, Resource: resource(2, 1, 3, 1, plain)},
			&Lookup{Name: "q", Version: 8, Resource: resource(2, 1, 3, 1, plain)})},
		{"unknown to a client", Errors, steps(&Failure{only, "open", wire.UnknownQueue, "", false})},
		{"a broken protocol", Errors, steps(&Failure{only, "open", wire.OK, "broken", false})},
	} {
		expect(t, c.name, c.rule, c.list)
	}
}

// TestDeletions: a deletion that was confirmed stays, and a queue that is made again shares nothing.
func TestDeletions(t *testing.T) {
	deletion := func(f Fate) []Event {
		list := []Event{&Change{Ref: 105, Name: "q", Do: Delete}, &Changed{Ref: 105, Fate: f}}
		if f == Done {
			list[1] = &Changed{Ref: 105, Fate: f, Resource: deletingAt(5)}
		}
		return list
	}
	now := func(r *Resource) Event { return &Lookup{Name: "q", Resource: r} }
	restart := []Event{killed, booted}
	again := func(uid uint64) []Event {
		return []Event{
			&Change{Ref: 106, Name: "q", Do: Create, Durability: "flushed"},
			&Changed{Ref: 106, Fate: Done, Resource: resource(uid, 1, uid, 0, plain)},
		}
	}
	one := []Event{send(1, "p", 1), ok(1, 0)}
	there := Queue{"q", 9}
	s := send(2, "p", 1)
	s.Queue = there
	a := ok(2, 0)
	old, fresh := body(1, "p", 1, 0, 1), body(2, "p", 1, 0, 1)
	long := deletingAt(6)
	long.DrainUntil = 200
	for _, c := range []struct {
		name string
		rule Rule
		list []Event
	}{
		{"goes on, is gone", "", steps(deletion(Done), restart, now(deletingAt(6)), now(nil))},
		{"taken back", Registry, steps(deletion(Done), restart, now(resource(2, 1, 5, 1, plain)))},
		{"drains longer", Registry, steps(deletion(Done), now(long))},
		{"perhaps, not so", "", steps(deletion(Unknown), restart, now(resource(2, 1, 3, 1, plain)))},
		{"perhaps, so", "", steps(deletion(Unknown), restart, now(deletingAt(5)), now(nil))},
		{"perhaps, decided, gone", Registry, steps(deletion(Unknown), restart, now(resource(2, 1, 3, 1, plain)), now(nil))},
		{"gone, and back", Registry, steps(deletion(Done), now(nil), now(deletingAt(6)))},
		{"made while it is there", Registry, steps(again(9))},
		{"made again", "", steps(one, deletion(Done), now(nil), again(9), &Opened{there, "p", 1}, s, a,
			deliveryOf(there, fresh))},
		{"made again with an old uid", Registry, steps(deletion(Done), now(nil), again(4))},
		{"made again, the producer is known", Sequences, steps(
			one, deletion(Done), now(nil), again(9), &Opened{there, "p", 2})},
		{"made again, with an old body", Phantom, steps(one, deletion(Done), now(nil), again(9), deliveryOf(there, old))},
		{"made again, with offsets", Counts, steps(one, deletion(Done), now(nil), again(9), &Audit{
			Queue:    there,
			Counters: &Counters{In: 1, Purged: 1},
		})},
		{"made again, and gone", Registry, steps(deletion(Done), now(nil), again(9), restart, now(nil))},
		{"refused while it goes", "", steps(deletion(Done), send(1, "p", 1), refusal(1, wire.QueueClosing))},
		{"taken after a start", Linear, steps(deletion(Done), restart, one)},
	} {
		expect(t, c.name, c.rule, c.list)
	}
}
