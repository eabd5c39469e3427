//go:build full

package checker

import (
	"fmt"
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
)

// The tests in this file and in registry_test.go check short histories of one node that is killed and restarted.

var (
	only     = Queue{"q", 2}
	plain    = Spec{Durability: "flushed"}
	tight    = Spec{"flushed", Limits{Messages: 2, MessageBytes: 500}}
	flushedE = Of(wire.Stored(wire.Flushed))
	writtenE = Of(wire.Stored(wire.Written))
	killed   = &Fault{Ref: 200, Fault: Kill}
	booted   = &Boot{}
)

func resource(uid, generation, version, observed uint64, s Spec) *Resource {
	return &Resource{UID: uid, Generation: generation, Version: version, Observed: observed, Spec: s, Phase: "Ready"}
}

// numbered is message n. Its digest depends only on n.
func numbered(n int, producer string, seq uint64) Message {
	return Message{producer, seq, 300, DigestOf(fmt.Append(nil, n))}
}

// send publishes message n. Without a producer id it belongs to one gapless stream.
func send(n int, producer string, seq uint64) *Publish {
	e := &Publish{Ref: uint64(n), Queue: only, Message: numbered(n, producer, seq), Want: writtenE}
	if producer == "" {
		e.Stream, e.Gapless = "s", true
	}
	return e
}

func keyed(n int) *Publish {
	e := send(n, "", 0)
	e.Key = fmt.Sprint(n)
	return e
}

func ok(n int, offset uint64) *Answer {
	return &Answer{Ref: uint64(n), Outcome: client.OK, Evidence: writtenE, Committed: true, Offset: offset, Term: 7}
}

func indeterminate(n int) *Answer {
	return &Answer{Ref: uint64(n), Outcome: client.Indeterminate, Code: wire.ConnectionLost}
}

func refusal(n int, code wire.Code) *Answer {
	return &Answer{Ref: uint64(n), Outcome: client.Refused, Code: code}
}

// content is a message as a queue shows it.
type content struct {
	Stored
	attempt uint64
}

func body(n int, producer string, seq, offset, attempt uint64) content {
	return content{Stored{offset, 7, numbered(n, producer, seq)}, attempt}
}

func deliveryOf(q Queue, c content) *Deliver {
	return &Deliver{Queue: q, Stored: c.Stored, Attempt: c.attempt}
}

func got(n int, offset, attempt uint64) *Deliver {
	return deliveryOf(only, body(n, "", 0, offset, attempt))
}

func sole(d *Deliver) *Deliver {
	d.Sole = true
	return d
}

// settle is a settle by an exclusive consumer, with its result.
func settle(offset, attempt uint64, v Verb, f Fate) []Event {
	return []Event{&Settle{300, only, offset, 7, attempt, v}, &Settled{300, f, true}}
}

func listing(c Counters, list ...content) *Audit {
	e := &Audit{Queue: only, Counters: &c, Attempts: make(map[uint64]uint64)}
	for _, x := range list {
		e.Messages, e.Attempts[x.Offset] = append(e.Messages, x.Stored), x.attempt
	}
	return e
}

func final(e *Audit) *Audit {
	e.Final = true
	return e
}

// steps returns a history that creates the queue and continues with the given events and lists of events.
func steps(parts ...any) []Event {
	list := []Event{
		booted,
		&Change{Ref: 101, Name: "q", Do: Apply, Durability: "flushed"},
		&Changed{Ref: 101, Fate: Done, Resource: resource(2, 1, 2, 0, plain)},
		&Lookup{Name: "q", Resource: resource(2, 1, 3, 1, plain)},
	}
	for _, p := range parts {
		switch p := p.(type) {
		case []Event:
			list = append(list, p...)
		case Event:
			list = append(list, p)
		default:
			panic(fmt.Sprintf("a step of type %T", p))
		}
	}
	return list
}

// expect fails unless the history violates the rule or, if that is "", no rule.
func expect(t *testing.T, name string, rule Rule, list []Event) {
	t.Helper()
	c := New(Options{SingleNode: true, LinearMax: -1})
	for i, e := range list {
		if changed, is := e.(*Changed); is && changed.Resource != nil {
			changed.UID = changed.Resource.UID
		}
		c.Add(&Line{T: Time(i + 1), Client: "c", Event: e})
	}
	if r := c.Finish(); rule == "" && !r.OK() || rule != "" && r.Rules[rule].Broken == 0 {
		t.Errorf("%s: want a violation of %q, got %v", name, rule, summaries(c.Violations()))
	}
}

func summaries(list []Violation) (texts []string) {
	for i := range list {
		texts = append(texts, list[i].Error())
	}
	return texts
}

// three sends three messages on one stream. Two are confirmed before a kill; the third has no answer.
func three() []Event {
	return []Event{send(1, "", 0), send(2, "", 0), send(3, "", 0), ok(1, 0), ok(2, 1), indeterminate(3), killed, booted}
}

// TestMessages covers what may and may not happen to published messages.
func TestMessages(t *testing.T) {
	b1, b2, b3 := body(1, "", 0, 0, 0), body(2, "", 0, 1, 0), body(3, "", 0, 2, 0)
	two, all := Counters{In: 2, Ready: 2}, Counters{In: 3, Ready: 3}
	changed, moved := b2, b2
	changed.Digest[0]++
	moved.Offset = 2
	short := b2
	short.Length = 10
	for _, c := range []struct {
		name string
		rule Rule
		list []Event
	}{
		{"without the one that has no answer", "", steps(three(), listing(two, b1, b2))},
		{"with it", "", steps(three(), listing(all, b1, b2, b3))},
		{"first lost", Loss, steps(three(), listing(Counters{In: 2, Ready: 1, Accepted: 1}, b2))},
		{"last lost", Loss, steps(three(), listing(Counters{In: 1, Ready: 1}, b1))},
		{"last lost, offset taken again", Offsets, steps(three(), listing(two, b1, body(3, "", 0, 1, 0)))},
		{"swapped", Offsets, steps(three(), listing(two, body(2, "", 0, 0, 0), body(1, "", 0, 1, 0)))},
		{"a byte is changed", Phantom, steps(three(), listing(two, b1, changed))},
		{"truncated", Phantom, steps(three(), listing(two, b1, short))},
		{"doubled", Copies, steps(three(), listing(all, b1, b2, moved))},
		{"repeated with a key", "", steps(keyed(1), indeterminate(1), keyed(1), ok(1, 0), keyed(1), ok(1, 0))},
		{"doubled with a key", Duplicates, steps(keyed(1), ok(1, 0), keyed(1), ok(1, 1))},
		{"invented", Phantom, steps(three(), listing(two, b1, body(99, "", 0, 1, 0)))},
		{"at an offset from before the audit", Offsets, steps(send(1, "", 0), indeterminate(1), &Purge{9, only},
			&Purged{9, Done, 1, 0}, listing(Counters{In: 1, Purged: 1}), send(2, "", 0), ok(2, 0))},
		{"two at one offset", Offsets, steps(three(), send(4, "", 0), ok(4, 1))},
		{"refused", "", steps(three(), send(4, "", 0), refusal(4, wire.Overloaded), listing(two, b1, b2))},
		{"refused but stored", Refusals, steps(three(), send(4, "", 0), refusal(4, wire.Overloaded),
			listing(all, b1, b2, body(4, "", 0, 2, 0)))},
		{"a gap", Order, steps(
			send(1, "", 0), send(2, "", 0), indeterminate(1), indeterminate(2), listing(Counters{In: 1, Ready: 1},
				body(2, "", 0, 0, 0)))},
		{"out of order", Order, steps(send(1, "", 0), send(2, "", 0), ok(1, 1), ok(2, 0), listing(two,
			body(2, "", 0, 0, 0), body(1, "", 0, 1, 0)))},
		{"listed out of order", Offsets, steps(three(), listing(two, b2, b1))},
		{"gone at an audit, and back", Settles, steps(three(), listing(two, b1, b2), listing(all, b1, b2, b3))},
		{"offsets begin again", Counts, steps(three(), listing(two, b1, b2), listing(Counters{In: 1, Ready: 1}, b1))},
	} {
		expect(t, c.name, c.rule, c.list)
	}
}

// TestEvidence covers the answers that a single node may give.
func TestEvidence(t *testing.T) {
	strong := send(1, "", 0)
	strong.Want = flushedE
	with := func(f func(*Answer)) *Answer {
		a := ok(1, 0)
		a.Evidence = flushedE
		f(a)
		return a
	}
	for _, c := range []struct {
		name   string
		rule   Rule
		answer *Answer
	}{
		{"flushed", "", with(func(*Answer) {})},
		{"written", Held, with(func(a *Answer) { a.Evidence = writtenE })},
		{"accepted", Held, with(func(a *Answer) { a.Evidence, a.Committed = Of(wire.Accepted()), false })},
		{"replicated", Held, with(func(a *Answer) { a.Evidence = Of(wire.Replicated(2, wire.Flushed)) })},
		{"nowhere", Held, with(func(a *Answer) { a.Committed = false })},
		{"below the request", Held, with(func(a *Answer) { a.Outcome = "below_request" })},
		{"no such outcome", Form, with(func(a *Answer) { a.Outcome = "fine" })},
		{"unknown queue", Errors, refusal(1, wire.UnknownQueue)},
		{"full without a limit", Limit, refusal(1, wire.QueueFull)},
		{"too large without a limit", Limit, refusal(1, wire.TooLarge)},
		{"retired without a sequence", Errors, refusal(1, wire.SequenceRetired)},
		{"a disk that nobody filled", Errors, refusal(1, wire.DiskFull)},
		{"of another message", Form, indeterminate(5)},
	} {
		expect(t, c.name, c.rule, steps(strong, c.answer))
	}
	written := Spec{Durability: "written"}
	expect(t, "flushed by a queue with durability written", Held, []Event{
		&Change{Ref: 101, Name: "q", Do: Create, Durability: "written"},
		&Changed{Ref: 101, Fate: Done, Resource: resource(2, 1, 2, 1, written)}, strong, with(func(*Answer) {}),
	})
	expect(t, "answered twice", Form, steps(strong, with(func(*Answer) {}), with(func(*Answer) {})))
}

// TestRetries: a sequence that is sent again has one place and no second copy.
func TestRetries(t *testing.T) {
	b := func(offset uint64) content { return body(1, "p", 1, offset, 0) }
	one := Counters{In: 1, Ready: 1}
	begin := steps(&Opened{only, "p", 1}, send(1, "p", 1), indeterminate(1), killed, booted)
	known := append(slices.Clone(begin), send(1, "p", 1), ok(1, 0))
	took := append(slices.Clone(known), deliveryOf(only, body(1, "p", 1, 0, 1)))
	took = append(took, settle(0, 1, Accept, Done)...)
	took = append(took, listing(Counters{In: 1, Accepted: 1}))
	for _, c := range []struct {
		name string
		rule Rule
		list []Event
	}{
		{"taken", "", append(slices.Clone(known), listing(one, b(0)))},
		{"asked once more", "", append(slices.Clone(known), send(1, "p", 1), ok(1, 0), listing(one, b(0)))},
		{"a second copy is confirmed", Duplicates, append(slices.Clone(known), send(1, "p", 1), ok(1, 1))},
		{"a second copy is there", Duplicates, append(slices.Clone(known), listing(Counters{In: 2, Ready: 2}, b(0), b(1)))},
		{"known though it is out", "", append(slices.Clone(took), send(1, "p", 1), ok(1, 0))},
		{"a second copy once it is out", Duplicates, append(slices.Clone(took), send(1, "p", 1), ok(1, 1))},
		{"it is out, and back", Settles, append(slices.Clone(took), send(1, "p", 1), ok(1, 0), listing(
			Counters{In: 1, Ready: 1}, b(0)))},
		{"under another sequence", Phantom, append(slices.Clone(known), listing(one, body(1, "p", 2, 0, 0)))},
		{"of another producer", Phantom, append(slices.Clone(known), listing(one, body(1, "q", 1, 0, 0)))},
		{"a gap is filled", "", steps(
			send(1, "p", 1), refusal(1, wire.Overloaded), send(1, "p", 1), ok(1, 0), listing(one, b(0)))},
		{"retired, and stored before", "", append(slices.Clone(begin), send(1, "p", 1), refusal(1, wire.SequenceRetired),
			listing(one, b(0)))},
		{"the producer is known", "", append(slices.Clone(known), &Opened{only, "p", 2})},
		{"the producer is forgotten", Sequences, append(slices.Clone(known), &Opened{only, "p", 1})},
		{"the producer is another queue's", Sequences, steps(&Opened{only, "p", 2})},
	} {
		expect(t, c.name, c.rule, c.list)
	}
}

// TestDeliveries: what is settled stays so, and what is not returns with a higher attempt.
func TestDeliveries(t *testing.T) {
	stored := []Event{send(1, "", 0), ok(1, 0)}
	in, out := Counters{In: 1, Ready: 1}, Counters{In: 1, Accepted: 1}
	b := func(attempt uint64) content { return body(1, "", 0, 0, attempt) }
	accept := settle(0, 1, Accept, Done)
	restart := []Event{killed, booted}
	for _, c := range []struct {
		name string
		rule Rule
		list []Event
	}{
		{"accepted", "", steps(stored, got(1, 0, 1), accept, listing(out))},
		{"rejected", "", steps(stored, got(1, 0, 1), settle(0, 1, Reject, Done), listing(Counters{In: 1, Rejected: 1}))},
		{"accepted, counted as rejected", Counts, steps(stored, got(1, 0, 1), accept, listing(Counters{In: 1, Rejected: 1}))},
		{"accepted, and delivered", Settles, steps(stored, got(1, 0, 1), accept, restart, got(1, 0, 2))},
		{"delivered, and the one before accepted", Settles, steps(stored, got(1, 0, 1), got(1, 0, 2), accept)},
		{"accepted, and shown", Settles, steps(stored, got(1, 0, 1), accept, restart, listing(in, b(2)))},
		{"an earlier delivery comes late", "", steps(stored, got(1, 0, 2), settle(0, 2, Accept, Done), got(1, 0, 1),
			listing(out))},
		{"accepted twice", OneHolder, steps(stored, got(1, 0, 1), got(1, 0, 2), accept,
			settle(0, 2, Accept, Done))},
		{"perhaps accepted, out", "", steps(stored, got(1, 0, 1), settle(0, 1, Accept, Unknown), restart, listing(out))},
		{"perhaps accepted, in", "", steps(stored, got(1, 0, 1), settle(0, 1, Accept, Unknown), restart,
			listing(in, b(1)))},
		{"perhaps accepted, in, then out", Loss, steps(stored, got(1, 0, 1), settle(0, 1, Accept, Unknown), restart,
			listing(in, b(1)), listing(out))},
		{"not settled, out", Loss, steps(stored, got(1, 0, 1), restart, listing(out))},
		{"the settle was refused, out", Loss, steps(stored, got(1, 0, 1), got(1, 0, 2), &Settle{300, only, 0, 7, 1, Accept},
			&Settled{Ref: 300, Fate: Refused}, listing(out))},
		{"the settle was refused, nobody knows why", Errors, steps(stored, got(1, 0, 1),
			settle(0, 1, Accept, Refused))},
		{"released", "", steps(stored, got(1, 0, 1), settle(0, 1, Release, Done), got(1, 0, 2),
			listing(Counters{In: 1, Ready: 1, Released: 1}, b(2)))},
		{"released, gone", Loss, steps(stored, got(1, 0, 1), settle(0, 1, Release, Done),
			listing(Counters{In: 1, Accepted: 1, Released: 1}))},
		{"released, not counted", Counts, steps(stored, got(1, 0, 1), settle(0, 1, Release, Done), listing(in, b(1)))},
		{"returns with a higher attempt", "", steps(stored, got(1, 0, 1), restart, got(1, 0, 2))},
		{"returns with the same attempt", Attempts, steps(stored, got(1, 0, 1), restart, got(1, 0, 1))},
		{"attempt 0", Attempts, steps(stored, got(1, 0, 0))},
		{"the audit shows fewer attempts", Attempts, steps(stored, got(1, 0, 2), restart, listing(in, b(1)))},
		{"fewer attempts than the audit showed", Attempts, steps(stored, listing(in, b(3)), restart, got(1, 0, 2))},
		{"the audit shows fewer than the audit before", Attempts, steps(stored, listing(in, b(3)), listing(in, b(2)))},
		{"what was delivered is gone", Loss, steps(
			send(1, "", 0), got(1, 0, 1), indeterminate(1), restart, listing(Counters{}))},
		{"nobody gets it", Liveness, steps(stored, final(listing(in, b(0))))},
	} {
		expect(t, c.name, c.rule, c.list)
	}
}

// TestPurges: what is purged is out, and what is left was under delivery.
func TestPurges(t *testing.T) {
	two := []Event{send(1, "", 0), send(2, "", 0), ok(1, 0), ok(2, 1)}
	purge := func(f Fate, count, left uint64) []Event {
		return []Event{&Purge{9, only}, &Purged{9, f, count, left}}
	}
	b1, b2 := body(1, "", 0, 0, 0), body(2, "", 0, 1, 0)
	in, out := Counters{In: 2, Ready: 2}, Counters{In: 2, Purged: 2}
	for _, c := range []struct {
		name string
		rule Rule
		list []Event
	}{
		{"done", "", steps(two, purge(Done, 2, 0), listing(out))},
		{"one was left", "", steps(two, got(1, 0, 1), purge(Done, 1, 1), listing(Counters{In: 2, Ready: 1, Purged: 1},
			body(1, "", 0, 0, 1)))},
		{"done, and all is there", Purges, steps(two, purge(Done, 2, 0), listing(in, b1, b2))},
		{"done, and not counted", Counts, steps(two, purge(Done, 2, 0), listing(Counters{In: 2, Accepted: 2}))},
		{"more went than was said", Counts, steps(two, purge(Done, 1, 1), listing(out))},
		{"more were left than was said", Purges, steps(two, purge(Done, 1, 0), listing(in, b1, b2))},
		{"perhaps, out", "", steps(two, purge(Unknown, 0, 0), listing(out))},
		{"perhaps, in", "", steps(two, purge(Unknown, 0, 0), listing(in, b1, b2))},
		{"refused, out", Loss, steps(two, purge(Refused, 0, 0), listing(out))},
		{"before they were sent, out", Loss, steps(purge(Done, 0, 0), two, listing(out))},
		{"before the last audit, out", Loss, steps(two, purge(Unknown, 0, 0), listing(in, b1, b2), listing(out))},
		{"nobody saw what was purged", "", steps(
			send(1, "", 0), indeterminate(1), purge(Done, 1, 0), listing(Counters{In: 1, Purged: 1}))},
		{"nobody sent what was purged", Counts, steps(purge(Done, 1, 0), listing(Counters{In: 1, Purged: 1}))},
		{"purged, and back", Settles, steps(two, purge(Done, 2, 0), listing(out), got(1, 0, 1))},
	} {
		expect(t, c.name, c.rule, c.list)
	}
}

// TestCounters: each counter must match the history.
func TestCounters(t *testing.T) {
	one := []Event{send(1, "", 0), ok(1, 0)}
	b := body(1, "", 0, 0, 0)
	for _, c := range []struct {
		name string
		b    Counters
	}{
		{"in", Counters{In: 2, Ready: 1}},
		{"ready", Counters{In: 1, Ready: 2}},
		{"accepted", Counters{In: 2, Ready: 1, Accepted: 1}},
		{"rejected", Counters{In: 2, Ready: 1, Rejected: 1}},
		{"purged", Counters{In: 2, Ready: 1, Purged: 1}},
		{"released", Counters{In: 1, Ready: 1, Released: 1}},
		{"delayed", Counters{In: 1, Ready: 1, Delayed: 1}},
		{"dead", Counters{In: 1, Ready: 1, Dead: 1}},
		{"timed out", Counters{In: 1, Ready: 1, TimedOut: 1}},
	} {
		expect(t, c.name, Counts, steps(one, listing(c.b, b)))
	}
	expect(t, "delayed is present", "", steps(one, listing(Counters{In: 1, Delayed: 1}, b)))
	expect(t, "dead is present", "", steps(one, listing(Counters{In: 1, Dead: 1}, b)))
	for name, c := range map[string]Counters{
		"dead-lettered": {In: 1, DeadLettered: 1}, "redriven": {In: 1, Redriven: 1},
		"expired": {In: 1, Expired: 1}, "exhausted": {In: 1, Exhausted: 1},
	} {
		expect(t, name, Counts, steps(send(1, "", 0), indeterminate(1), listing(c)))
	}
}

// TestLimits: a queue refuses exactly what exceeds its limits.
func TestLimits(t *testing.T) {
	limit := func(fate Fate) []Event {
		list := []Event{
			&Change{Ref: 105, Name: "q", Do: Apply, Durability: "flushed", Limits: tight.Limits},
			&Changed{Ref: 105, Fate: fate},
		}
		if fate == Done {
			list[1] = &Changed{Ref: 105, Fate: Done, Resource: resource(2, 2, 5, 1, tight)}
			list = append(list, &Lookup{Name: "q", Resource: resource(2, 2, 6, 2, tight)}, listing(Counters{}))
		}
		return list
	}
	large := send(3, "", 0)
	large.Length = 501
	bytesLimit := func(n uint64) Event { return &Change{Ref: 105, Name: "q", Do: Apply, Limits: Limits{Bytes: n}} }
	b := func(n int) content { return body(n, "", 0, uint64(n-1), 0) }
	two := []Event{send(1, "", 0), send(2, "", 0), ok(1, 0), ok(2, 1)}
	// overtaken stores the second message in term 7, and then the first one in the given term.
	overtaken := func(producer string, term uint64) []Event {
		late, first := ok(1, 1), body(1, producer, 1, 1, 0)
		late.Term, first.Term = term, term
		return []Event{
			send(1, producer, 1), send(2, producer, 2), killed, booted, late, ok(2, 0),
			listing(Counters{In: 2, Ready: 2}, body(2, producer, 2, 0, 0), first),
		}
	}
	for _, c := range []struct {
		name string
		rule Rule
		list []Event
	}{
		{"full", "", steps(limit(Done), two, send(3, "", 0), refusal(3, wire.QueueFull))},
		{"refused without an answer, and resent", "", steps(limit(Done), overtaken("p", 8))},
		{"overtaken within a term", Order, steps(limit(Done), overtaken("p", 7))},
		{"overtaken without a limit", Order, steps(overtaken("p", 8))},
		{"overtaken without a producer id", Order, steps(limit(Done), overtaken("", 8))},
		{"perhaps full", "", steps(limit(Unknown), two, send(3, "", 0), refusal(3, wire.QueueFull))},
		{"refused below the limit", Limit, steps(limit(Done), send(1, "", 0), refusal(1, wire.QueueFull))},
		{"refused after it was emptied", Limit, steps(limit(Done), two, got(1, 0, 1), settle(0, 1, Accept, Done),
			got(2, 1, 1), settle(1, 1, Accept, Done), send(3, "", 0), refusal(3, wire.QueueFull))},
		{"too large", "", steps(limit(Done), large, refusal(3, wire.TooLarge))},
		{"not too large", Limit, steps(limit(Done), send(1, "", 0), refusal(1, wire.TooLarge))},
		{"too large for an empty queue", "", steps(bytesLimit(756), large, refusal(3, wire.TooLarge))},
		{"just fits an empty queue", Limit, steps(bytesLimit(757), large, refusal(3, wire.TooLarge))},
		{"too large, and taken", Limit, steps(limit(Done), large, ok(3, 0))},
		{"perhaps too large, and taken", "", steps(limit(Unknown), large, ok(3, 0))},
		{"over the limit", Limit, steps(limit(Done), two, send(3, "", 0), ok(3, 2),
			listing(Counters{In: 3, Ready: 3}, b(1), b(2), b(3)))},
	} {
		expect(t, c.name, c.rule, c.list)
	}
}

// TestSoleConsumer: the only consumer of a queue sees attempts in order, and nothing after a confirmed settle.
func TestSoleConsumer(t *testing.T) {
	stored := []Event{send(1, "", 0), ok(1, 0)}
	expect(t, "attempts rise", "", steps(stored, sole(got(1, 0, 1)), sole(got(1, 0, 3))))
	expect(t, "attempts fall", Attempts, steps(stored, sole(got(1, 0, 3)), sole(got(1, 0, 1))))
	expect(t, "an earlier attempt after the settle", Settles,
		steps(stored, sole(got(1, 0, 2)), settle(0, 2, Accept, Done), sole(got(1, 0, 1))))
}

// TestResendWindow: an audit frees the messages that are gone and too old to be resent. Their return is still seen.
func TestResendWindow(t *testing.T) {
	c := New(Options{SingleNode: true, ResendWindow: 1})
	list := steps()
	for n := 1; n <= 4; n++ {
		list = append(list, send(n, "p", uint64(n)), ok(n, uint64(n-1)))
	}
	list = append(list, &Purge{9, only}, &Purged{9, Done, 4, 0}, listing(Counters{In: 4, Purged: 4}))
	for i, e := range append(list, deliveryOf(only, body(1, "p", 1, 0, 1))) {
		if changed, is := e.(*Changed); is {
			changed.UID = only.UID
		}
		c.Add(&Line{T: Time(i + 1), Event: e})
	}
	if n := len(c.queues[only.UID].placement.messages); n != 2 {
		t.Errorf("%d messages are kept, want the last 2", n)
	}
	if v := c.Violations(); len(v) != 1 || v[0].Rule != Phantom {
		t.Errorf("want one violation of %s, got %v", Phantom, summaries(v))
	}
}

// TestFinalAuditExcusesOnlyTheLateProducer: only the producer in Audit.Since may have messages after the drain.
func TestFinalAuditExcusesOnlyTheLateProducer(t *testing.T) {
	for second, rule := range map[string]Rule{"late": "", "early": Liveness} {
		audit := final(listing(Counters{In: 2, Ready: 2}, body(1, "late", 1, 0, 0), body(2, second, 2, 1, 0)))
		audit.Since = "late"
		expect(t, second, rule, steps(send(1, "late", 1), ok(1, 0), send(2, second, 2), ok(2, 1), audit))
	}
}
