//go:build full

package checker

import (
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
)

var (
	queueA, queueB, queueC = Queue{"a", 11}, Queue{"b", 12}, Queue{"c", 13}
	majorityFlushed        = Of(wire.Replicated(2, wire.Flushed))
)

// bind changes whether the key k reaches a queue. It returns the function that ends the change.
func (s *script) bind(q Queue, remove bool) (done func()) {
	s.ref++
	ref := s.ref
	s.note(&Bind{Ref: ref, Queue: q, RoutingKey: "k", Remove: remove})
	return func() { s.note(&Bound{Ref: ref}) }
}

// route sends message seq of p with the key k. It returns the function that answers it.
func (s *script) route(seq uint64, priority uint8) (answer func(client.Outcome, ...Copy) *Routed) {
	s.ref++
	ref := s.ref
	s.note(&Route{
		Ref: ref, Message: sentBy("p", seq), RoutingKey: "k", Priority: priority, Want: majorityFlushed,
		OnDisk: sentBy("with headers", seq).Digest,
	})
	return func(outcome client.Outcome, copies ...Copy) *Routed {
		e := &Routed{Ref: ref, Outcome: outcome, Copies: copies}
		if outcome == client.OK {
			e.Evidence = majorityFlushed
		}
		s.note(e)
		return e
	}
}

func storedIn(q Queue, offset uint64) Copy {
	return Copy{q.Name, Answer{Outcome: client.OK, Evidence: majorityFlushed, Committed: true, Offset: offset, Term: 1}}
}

func refusedBy(q Queue) Copy {
	return Copy{q.Name, Answer{Outcome: client.Refused, Code: wire.QueueFull}}
}

// holds audits a queue that has message 1 of p at each offset.
func (s *script) holds(q Queue, offsets ...uint64) {
	e := &Audit{Queue: q}
	for _, offset := range offsets {
		e.Messages = append(e.Messages, Stored{offset, 1, sentBy("p", 1)})
	}
	s.note(e)
}

// dumpCopy dumps a disk that has message 1 of p in the first queue, with a digest of its headers and its body.
func (s *script) dumpCopy(node string, digest Digest) {
	s.note(&Dump{Node: node, Group: queueA.UID, At: AtStop})
	s.note(&Entry{Node: node, Group: queueA.UID, Index: 1, Term: 1, Adds: []Stored{{0, 1, Message{"p", 1, 50, digest}}}})
	s.note(&DumpEnd{Node: node, Group: queueA.UID, Commit: 1})
}

func (s *script) delivers(seq uint64, priority uint8) {
	stored := Stored{seq - 1, 1, sentBy("p", seq)}
	s.note(&Deliver{Queue: queueA, Session: "s", Stored: stored, Attempt: 1, Priority: priority})
}

// Each history begins with the first two queues bound.
func TestRouting(t *testing.T) {
	const ok, partial, unknown = client.OK, client.Partial, client.Indeterminate
	a, b, c := storedIn(queueA, 0), storedIn(queueB, 0), storedIn(queueC, 0)
	onDisk := sentBy("with headers", 1).Digest
	twoMessages := func(s *script, priority uint8) {
		s.route(1, 0)(ok, a, b)
		s.route(2, priority)(ok, storedIn(queueA, 1), storedIn(queueB, 1))
	}
	for _, x := range []struct {
		name   string
		broken Rule
		play   func(*script)
	}{
		{"both have it", "", func(s *script) { s.route(1, 0)(ok, a, b); s.holds(queueA, 0); s.holds(queueB, 0) }},
		{"a bound queue is left out", Routing, func(s *script) { s.route(1, 0)(ok, a) }},
		{"unroutable although bound", Routing, func(s *script) { s.route(1, 0)(client.Refused).Code = wire.Unroutable }},
		{"a copy is lost", Loss, func(s *script) { s.route(1, 0)(ok, a, b); s.holds(queueB) }},
		{"a copy is stored twice", Duplicates, func(s *script) { s.route(1, 0)(ok, a, b); s.holds(queueB, 0, 1) }},
		{"a copy is on enough disks", "", func(s *script) {
			s.route(1, 0)(ok, a, b)
			s.dumpCopy("n1", onDisk)
			s.dumpCopy("n2", onDisk)
		}},
		{"a copy is on too few disks", Held, func(s *script) { s.route(1, 0)(ok, a, b); s.dumpCopy("n1", onDisk) }},
		{"a copy has other headers", Phantom, func(s *script) { s.route(1, 0)(unknown); s.dumpCopy("n1", DigestOf(nil)) }},
		{"the evidence exceeds a copy's", Routing, func(s *script) {
			s.route(1, 0)(ok, a, b).Evidence = Of(wire.Replicated(3, wire.Flushed))
		}},
		{"the evidence is below the request", Routing, func(s *script) {
			s.route(1, 0)(ok, a, b).Evidence = Of(wire.Stored(wire.Flushed))
		}},
		{"ok although a queue refused", Routing, func(s *script) { s.route(1, 0)(ok, a, refusedBy(queueB)) }},
		{"a queue is named twice", Routing, func(s *script) { s.route(1, 0)(ok, a, b, b) }},
		{"a queue that was never bound is named", Routing, func(s *script) { s.route(1, 0)(ok, a, b, c) }},
		{"a queue that was never bound has it", Routing, func(s *script) { s.route(1, 0)(ok, a, b); s.holds(queueC, 0) }},
		{"an unbound queue has it", Routing, func(s *script) {
			s.bind(queueB, true)()
			s.route(1, 0)(ok, a)
			s.holds(queueB, 0)
		}},
		{"a queue that is being unbound has it", "", func(s *script) { s.bind(queueB, true); s.route(1, 0)(ok, a, b) }},
		{"a queue that is being bound lacks it", "", func(s *script) { s.bind(queueC, false); s.route(1, 0)(ok, a, b) }},
		{"a queue is bound during the send", "", func(s *script) {
			answer := s.route(1, 0)
			s.bind(queueC, false)()
			answer(ok, a, b, c)
			s.holds(queueC, 0)
		}},
		{"a crash undoes the latest bind on a node", "", func(s *script) {
			s.fault(Kill, true, "n1")
			s.route(1, 0)(ok, a)
		}},
		{"a crash undoes an earlier bind", Routing, func(s *script) { s.fault(Kill, true, "n1"); s.route(1, 0)(ok, b) }},
		{"a retry completes it", "", func(s *script) {
			s.route(1, 0)(partial, a, refusedBy(queueB))
			s.route(1, 0)(ok, a, b)
			s.note(&Healed{})
		}},
		{"a retry duplicates a copy", Duplicates, func(s *script) {
			s.route(1, 0)(partial, a, refusedBy(queueB))
			s.route(1, 0)(ok, storedIn(queueA, 1), b)
		}},
		{"a queue that refused has it", Refusals, func(s *script) {
			s.route(1, 0)(partial, a, refusedBy(queueB))
			s.holds(queueB, 0)
		}},
		{"a queue has it after a refusal of the whole", Refusals, func(s *script) {
			s.route(1, 0)(client.Refused)
			s.holds(queueB, 0)
		}},
		{"it stays partial", Completion, func(s *script) { s.route(1, 0)(partial, a, refusedBy(queueB)); s.note(&Healed{}) }},
		{"it stays indeterminate", Completion, func(s *script) {
			s.route(1, 0)(unknown)
			s.holds(queueA, 0)
			s.route(1, 0)(client.Refused)
			s.note(&Healed{})
		}},
		{"a higher priority comes first", "", func(s *script) { twoMessages(s, 5); s.delivers(2, 5); s.delivers(1, 0) }},
		{"one priority is out of order", DeliveryOrder, func(s *script) {
			twoMessages(s, 0)
			s.delivers(2, 0)
			s.delivers(1, 0)
		}},
		{"the priority is lost", Phantom, func(s *script) { twoMessages(s, 5); s.delivers(2, 0) }},
	} {
		s := new(script)
		s.bind(queueA, false)()
		s.bind(queueB, false)()
		x.play(s)
		var want []string
		if x.broken != "" {
			want = append(want, string(x.broken))
		}
		if got := s.broken(); !slices.Equal(got, want) {
			t.Errorf("%s: the broken rules are %v, not %v", x.name, got, want)
		}
	}
}

func TestRetriesAreCounted(t *testing.T) {
	s := new(script)
	s.bind(queueA, false)()
	s.bind(queueB, false)()
	s.route(1, 0)(client.Partial, storedIn(queueA, 0), refusedBy(queueB))
	s.route(1, 0)(client.Partial, storedIn(queueA, 0), refusedBy(queueB))
	s.route(1, 0)(client.OK, storedIn(queueA, 0), storedIn(queueB, 0))
	s.route(2, 0)(client.Indeterminate)
	n := checkLines(s.lines, 30).Counted
	if n.Routed != 2 || n.Binds != 2 || n.Partial != (Retried{1, 1}) || n.Doubtful != (Retried{1, 0}) {
		t.Errorf("%+v", n)
	}
}
