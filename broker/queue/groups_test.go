package queue

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"weida/fuzz/testbed/testseed"
)

// groupRig drives a queue with one consumer.
type groupRig struct {
	t       testing.TB
	s       *State
	groupOf []uint64          // by offset
	open    map[uint64]uint64 // attempts by offset
	began   []uint64          // offsets in the order of their deliveries
	limit   uint64            // the consumer's credit
}

func newGroupRig(t testing.TB, p Policy) *groupRig {
	r := &groupRig{t: t, s: new(State), open: make(map[uint64]uint64)}
	r.apply(Command{Kind: Tick, Time: 1})
	r.apply(Command{Kind: SetPolicy, Policy: &p})
	r.apply(Command{Kind: Attach, Subscription: "s", Session: 1})
	return r
}

func (r *groupRig) apply(c Command) []Effect {
	effects := r.s.Apply(c, nil)
	for _, e := range effects {
		if e.Kind == TimedOut {
			delete(r.open, e.Offset)
		} else if e.Kind == Assigned {
			r.open[e.Offset], r.began = e.Attempt, append(r.began, e.Offset)
		}
	}
	return effects
}

func (r *groupRig) publish(c Command) Effect {
	c.Kind, c.Body = Publish, Ref{1, r.s.Next()}
	e := r.apply(c)[0]
	if e.Kind == Published {
		r.groupOf = append(r.groupOf, c.Group)
	}
	return e
}

func (r *groupRig) grant(n uint64) {
	r.limit += n
	r.apply(Command{Kind: Limit, Subscription: "s", Limit: r.limit})
}

func (r *groupRig) settle(offset uint64, verb Verb) {
	attempt := r.open[offset]
	delete(r.open, offset)
	r.apply(Command{Kind: Settle, Subscription: "s", Session: 1, Offset: offset, Attempt: attempt, Term: 1, Verb: verb})
}

func (r *groupRig) tick(ms uint64) { r.apply(Command{Kind: Tick, Time: r.s.Time() + ms}) }

// expect checks the deliveries since the last call.
func (r *groupRig) expect(offsets ...uint64) {
	r.t.Helper()
	if !slices.Equal(r.began, offsets) {
		r.t.Fatalf("the deliveries are %v, want %v", r.began, offsets)
	}
	r.began = nil
}

func TestGroupKeepsItsOrderThroughRetries(t *testing.T) {
	r := newGroupRig(t, Policy{GroupConcurrency: 1, BackoffInitial: 100, AckTimeout: 1000, MaxAttempts: 4})
	for _, group := range []uint64{1, 1, 2, 1} {
		r.publish(Command{Group: group})
	}
	r.grant(100)
	r.expect(0, 2)
	r.settle(2, Accept)
	r.settle(0, Release)
	r.expect()
	r.tick(100)
	r.tick(1000) // the second attempt times out
	r.tick(100)
	r.s = throughSnapshot(t, r.s)
	r.apply(Command{Kind: Attach, Subscription: "s", Session: 1}) // the consumer is lost
	r.expect(0, 0, 0)
	if c := r.s.Counts(); c.Ready != 2 || c.Blocked != 2 {
		t.Errorf("the counts are %+v", c)
	}
	r.settle(0, Release) // after the last attempt
	r.settle(1, Reject)
	r.settle(3, Accept)
	r.expect(1, 3)
	if !r.s.groups.empty() || r.s.groups.tickets != 0 {
		t.Errorf("an empty queue has the groups %+v", r.s.groups)
	}
}

func TestNewGroupIsServedWithinOneTurn(t *testing.T) {
	r := newGroupRig(t, Policy{GroupConcurrency: 1})
	for i := range uint64(50 * 400) {
		r.publish(Command{Group: 1 + i/400})
	}
	work := func() { // each of ten workers has one message
		r.settle(r.began[len(r.began)-10], Accept)
		r.grant(1)
	}
	r.grant(10)
	for range 333 {
		work()
	}
	offset, before := r.publish(Command{Group: 51}).Offset, len(r.began)
	for r.open[offset] == 0 {
		work()
	}
	if n := len(r.began) - before; n > 51 {
		t.Errorf("the new group is served by delivery %d", n)
	}
}

func TestDeepGroupHidesNoOther(t *testing.T) {
	r := newGroupRig(t, Policy{GroupConcurrency: 2})
	const deep = 150_000
	for range deep {
		r.publish(Command{Group: 1})
	}
	r.publish(Command{Group: 2})
	r.publish(Command{})
	r.s = throughSnapshot(t, r.s)
	r.grant(100)
	r.expect(0, deep+1, 1, deep)
	list, total := r.s.View().MessageGroups(GroupSelection{Limit: 1})
	if g := list[0]; total != 2 || len(list) != 1 || g.Messages != deep || len(g.Held) != 2 || g.Last.Offset != deep-1 {
		t.Errorf("%d groups, and the deepest is %+v", total, list)
	}
}

func TestGroupsWithPrioritiesDelaysAndExpiry(t *testing.T) {
	r := newGroupRig(t, Policy{GroupConcurrency: 1})
	for _, c := range []Command{
		{Group: 1},
		{Group: 1, Priority: 9},
		{Group: 2, Priority: 1},
		{Priority: 2},
		{Group: 3, Delay: 50},
		{Group: 3, TTL: 10},
		{Group: 3, Delay: 80},
		{Group: 3},
	} {
		r.publish(c)
	}
	r.grant(100)
	r.expect(3, 2, 0)
	r.tick(50)
	r.settle(4, Accept) // 5 has expired, and 6 holds its place
	r.expect(4)
	r.tick(30)
	r.settle(6, Accept)
	r.expect(6, 7)

	r = newGroupRig(t, Policy{GroupConcurrency: 2})
	for _, c := range []Command{{Group: 1, Delay: 50}, {Group: 1}, {Group: 1}, {Group: 1}} {
		r.publish(c)
	}
	r.grant(100)
	r.tick(50) // 0 joins the end
	r.settle(1, Accept)
	r.settle(2, Accept)
	r.expect(1, 2, 3, 0)
}

func TestGroupLimits(t *testing.T) {
	r := newGroupRig(t, Policy{GroupConcurrency: 1, GroupMessages: 2})
	r.publish(Command{Group: 1})
	r.publish(Command{Group: 1, Delay: 5})
	if e := r.publish(Command{Group: 1}); e.Reason != GroupFull {
		t.Errorf("a third message: %+v", e)
	}
	for hash := uint64(2); hash <= MessageGroupsMax; hash++ { // these need no messages for the check
		r.s.groups.edit(hash)
	}
	for group, want := range map[uint64]Reason{0: 0, 2: 0, MessageGroupsMax + 1: TooManyGroups} {
		if e := r.publish(Command{Group: group}); e.Reason != want {
			t.Errorf("group %d: %+v", group, e)
		}
	}
}

func TestGroupHasNoEffectWithoutThePolicy(t *testing.T) {
	with, without := newGroupRig(t, Policy{}), newGroupRig(t, Policy{})
	reencoded(t, with.s, Command{Kind: Publish, Body: Ref{1, 0}, Group: 7})
	without.publish(Command{})
	if !bytes.Equal(with.s.Snapshot(), without.s.Snapshot()) {
		t.Error("the snapshots differ")
	}
}

// step applies a random command.
func (r *groupRig) step(rng *rand.Rand, policy func() *Policy) {
	sometimes := func(most uint64) uint64 { return rng.Uint64N(most) * uint64(rng.IntN(5)/4) }
	open := slices.Sorted(maps.Keys(r.open))
	switch k := rng.IntN(100); {
	case k < 40:
		r.publish(Command{
			Group: rng.Uint64N(5), Priority: uint8(sometimes(3)), Delay: sometimes(200), TTL: sometimes(900), Length: 9,
		})
	case k < 75 && len(open) > 0:
		r.settle(open[rng.IntN(len(open))], []Verb{Accept, Accept, Release, Reject, Withdraw}[rng.IntN(5)])
	case k < 85:
		r.grant(rng.Uint64N(8))
	case k < 96:
		r.tick(rng.Uint64N(100))
	case k == 96:
		clear(r.open)
		r.apply(Command{Kind: Attach, Subscription: "s", Session: 1})
	case k == 97:
		r.apply(Command{Kind: SetPolicy, Policy: policy()})
	case k == 98 && rng.IntN(3) == 0:
		r.apply(Command{Kind: Purge})
	case k == 99:
		r.s.Discard(func(Ref, *Large) bool { return rng.IntN(4) == 0 }, nil)
		maps.DeleteFunc(r.open, func(offset, _ uint64) bool { return !r.s.Holds(offset) })
	}
}

// checkGroups compares the open deliveries with the messages that their groups have.
func (r *groupRig) checkGroups(concurrency int) {
	alive, open := make(map[uint64]int), make(map[uint64]int)
	for _, m := range r.s.View().Peek(0, len(r.groupOf)) {
		group := r.groupOf[m.Offset]
		if m.Open {
			open[group]++
		}
		if group != 0 && (open[group] > concurrency || m.Open && concurrency == 1 && alive[group] > 0) {
			r.t.Fatalf("offset %d is open beside %d earlier messages of its group", m.Offset, alive[group])
		}
		if m.Dead == 0 {
			alive[group]++
		}
	}
}

// Every state is restored from its snapshot, no view changes, and the queue drains in the end. A concurrency of 0
// stands for one that changes.
func TestRandomGroups(t *testing.T) {
	for _, seed := range testseed.Range(t, 40) {
		rng, concurrency := rand.New(rand.NewPCG(seed, 0)), seed%4
		policy := func() *Policy {
			p := &Policy{
				GroupConcurrency: concurrency, MaxAttempts: rng.Uint64N(4), BackoffInitial: 30 * rng.Uint64N(2),
				AckTimeout: 300 * rng.Uint64N(2), TTL: 700 * rng.Uint64N(2), DeadLetter: rng.IntN(2) == 0,
			}
			if concurrency == 0 {
				p.GroupConcurrency, p.MaxLengthBytes = rng.Uint64N(4), 90*rng.Uint64N(2)
			}
			return p
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := newGroupRig(t, *policy())
			for range 500 {
				view, before := r.s.View(), r.s.Snapshot()
				if r.step(rng, policy); !bytes.Equal(view.s.Snapshot(), before) {
					t.Fatal("a view has changed")
				}
				restored := throughSnapshot(t, r.s)
				if r.s.backlog.readyBytes.counted && r.s.countReadyBytes() != restored.countReadyBytes() {
					t.Fatal("the ready bytes differ")
				}
				if rng.IntN(20) == 0 {
					r.s = restored
				}
				if concurrency > 0 {
					r.checkGroups(int(concurrency))
				}
			}
			for range len(r.groupOf) {
				r.grant(10)
				r.tick(10)
				for _, offset := range slices.Sorted(maps.Keys(r.open)) {
					r.settle(offset, Accept)
				}
			}
			if c := r.s.Counts(); c.Present() != c.Dead || !r.s.groups.empty() {
				t.Errorf("the queue has not drained: %+v", c)
			}
		})
	}
}

// A snapshot with a changed byte is refused, or gives a state that works.
func TestDamagedGroups(t *testing.T) {
	r, rng := newGroupRig(t, Policy{GroupConcurrency: 1}), rand.New(rand.NewPCG(1, 1))
	for range 80 {
		r.step(rng, func() *Policy { return &Policy{GroupConcurrency: 2} })
	}
	whole := r.s.Snapshot()
	for i := range 8 * len(whole) {
		damaged := slices.Clone(whole)
		damaged[i/8] ^= 1 << (i % 8)
		s, err := Restore(damaged)
		if err != nil {
			continue
		}
		s.Apply(Command{Kind: Attach, Subscription: "s", Session: 1, Limit: 1 << 40}, nil)
		s.Apply(Command{Kind: Tick, Time: s.Time() + 1000}, nil)
		if _, err := Restore(s.Snapshot()); err != nil {
			t.Fatalf("bit %d: %v", i, err)
		}
	}
}

// BenchmarkGroupsHeap reports the live heap that groups add to ten million messages.
func BenchmarkGroupsHeap(b *testing.B) {
	heap := func(groups uint64) float64 {
		s, rng := new(State), rand.New(rand.NewPCG(1, 1))
		s.Apply(Command{Kind: SetPolicy, Policy: &Policy{GroupConcurrency: min(groups, 1)}}, nil)
		for i := range uint64(10e6) {
			hash := (1 + rng.Uint64N(max(groups, 1))) * 0x9e3779b97f4a7c15
			s.Apply(Command{Kind: Publish, Body: Ref{1, i}, Length: 60 + rng.Int64N(400), Group: hash}, nil)
		}
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		runtime.KeepAlive(s)
		return float64(m.HeapAlloc) / 1e6
	}
	for b.Loop() {
		b.ReportMetric(heap(100_000)-heap(0), "MB-more")
	}
}
