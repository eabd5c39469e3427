package queue

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"weida/broker/control/feature"
	"weida/fuzz/testbed/testseed"
)

func (r *groupRig) selection(offsets ...uint64) *Selection {
	x := &Selection{Offsets: offsets, Term: 1}
	for _, offset := range offsets {
		if offset < uint64(len(r.groupOf)) && r.s.groups.next.has(offset) {
			x.Groups = append(x.Groups, r.groupOf[offset])
		}
	}
	return x
}

func (r *groupRig) beginMove(x *Selection) Effect {
	return r.apply(Command{Kind: BeginMove, Move: &MoveRequest{Target: 9}, Selection: x})[0]
}

func TestPauseStopsOnlyDeliveries(t *testing.T) {
	r := newGroupRig(t, Policy{MaxLength: 2})
	r.publish(Command{})
	r.grant(100)
	r.apply(Command{Kind: Pause})
	r.settle(0, Release)
	r.publish(Command{})
	r.publish(Command{TTL: 50})
	r.tick(1 << 30)
	r.s = throughSnapshot(t, r.s)
	r.expect(0)
	if c := r.s.Counts(); c.Dropped != 1 || c.Expired != 1 || c.Ready != 1 || r.s.CanAssign() {
		t.Errorf("the counts are %+v", c)
	}
	if e := r.apply(Command{Kind: Resume})[0]; !e.Seen {
		t.Errorf("the resume gave %+v", e)
	}
	r.expect(1)
}

func TestPauseEndsAtItsTime(t *testing.T) {
	r := newGroupRig(t, Policy{})
	r.grant(100)
	r.apply(Command{Kind: Pause, Delay: 10})
	r.apply(Command{Kind: Pause, Delay: 100})
	r.publish(Command{})
	if at, _ := r.s.NextDeadline(); at != 101 {
		t.Errorf("the next deadline is %d", at)
	}
	r.tick(99)
	r.expect()
	r.tick(1)
	r.expect(0)
}

func TestPausedQueueIsNotUnused(t *testing.T) {
	r := newGroupRig(t, Policy{AutoDelete: 10, Expires: 10})
	r.apply(Command{Kind: Unsubscribe, Subscription: "s"})
	r.tick(1)
	r.apply(Command{Kind: Pause})
	for range 3 {
		r.tick(100)
		r.apply(Command{Kind: EndUnused, AtOnce: true})
	}
	if r.s.Ended() {
		t.Fatal("the paused queue has ended")
	}
	r.apply(Command{Kind: Resume})
	r.tick(1)
	r.tick(10)
	r.apply(Command{Kind: EndUnused})
	if e := r.apply(Command{Kind: Pause})[0]; !r.s.Ended() || e.Reason != Closed {
		t.Errorf("the queue has not ended, or a pause gave %+v", e)
	}
}

func TestClosedConsumerUsesNoAttempt(t *testing.T) {
	r := newGroupRig(t, Policy{MaxAttempts: 1})
	r.publish(Command{})
	r.grant(1)
	if e := r.apply(Command{Kind: CloseConsumer, Subscription: "s", Session: 7})[0]; e.Reason != Gone {
		t.Fatalf("closing another session gave %+v", e)
	}
	effects := r.apply(Command{Kind: CloseConsumer, Subscription: "s", Session: 1})
	if !slices.Equal(effects, []Effect{{Kind: AdminEnded, Count: 1}, {Kind: Ended, Reason: ByAdmin, Session: 1}}) {
		t.Fatalf("the effects are %+v", effects)
	}
	r.s = throughSnapshot(t, r.s)
	again := r.apply(Command{Kind: Attach, Subscription: "s", Session: 2, Limit: 1})[1]
	if again.Kind != Assigned || again.Attempt != 1 || !again.Seen {
		t.Fatalf("the next delivery is %+v", again)
	}
	late := Command{Kind: Settle, Subscription: "s", Session: 1, Attempt: 1, Term: 1, Verb: Reject}
	if e := r.apply(late)[0]; e.Kind != Stale {
		t.Errorf("the late settle gave %+v", e)
	}
	if late.Session = 2; r.apply(late)[0].Kind != Settled {
		t.Error("the new consumer cannot settle")
	}
}

func TestDetachSparingKeepsTheSubscriptionAndItsMessages(t *testing.T) {
	r := newGroupRig(t, Policy{MaxAttempts: 1, MaxLength: 1})
	r.publish(Command{})
	r.grant(1)
	r.publish(Command{})
	c := Command{Kind: DetachSparing, Subscription: "s", Session: 1}
	if back, err := Decode(c.Append(nil)); err != nil || !reflect.DeepEqual(back, c) || c.ClusterVersion() != 11 {
		t.Errorf("%+v became %+v, %v", c, back, err)
	}
	r.apply(c)
	r.s = throughSnapshot(t, r.s)
	if n := r.s.Counts(); n.Ready != 2 || r.s.Subscriptions() != 1 || r.s.Consumers() != 0 {
		t.Fatalf("the counts are %+v, and the subscriptions %+v", n, r.s.ListSubscriptions())
	}
	again := r.apply(Command{Kind: Attach, Subscription: "s", Session: 2, Limit: 2})[1]
	if again.Kind != Assigned || again.Offset != 0 || again.Attempt != 1 || !again.Seen {
		t.Fatalf("the next delivery is %+v", again)
	}
	late := Command{Kind: Settle, Subscription: "s", Session: 1, Attempt: 1, Term: 1, Verb: Reject}
	if e := r.apply(late)[0]; e.Kind != Stale {
		t.Errorf("the late settle gave %+v", e)
	}
}

func TestCloseTakesOnlyTheSelectedLeases(t *testing.T) {
	r := newGroupRig(t, Policy{})
	r.publish(Command{})
	r.publish(Command{})
	r.apply(Command{Kind: Lease, Subscription: "~p", Session: 5, Limit: 2, Identity: [32]byte{1}, Token: 7})
	e := r.apply(Command{Kind: CloseConsumer, Subscription: r.s.subs.leases[0].id, Selection: r.selection(1)})[0]
	if c := r.s.Counts(); e.Count != 1 || c.Unsettled != 1 || r.s.obstacle(0, 1) != UnderDelivery {
		t.Errorf("%+v left %+v", e, c)
	}
	r.apply(Command{Kind: Lease, Subscription: "~q", Session: 6, Limit: 1, Identity: [32]byte{1}, Token: 8})
	accept := Command{Kind: SettleLease, Identity: [32]byte{1}, Offset: 1, Attempt: 1, Term: 1, Verb: Accept}
	for i, want := range []EffectKind{Stale, Settled, Stale, Repeated} {
		if accept.Token = uint64(7 + i%2); r.apply(accept)[0].Kind != want {
			t.Errorf("settle %d, of poll %d, has not had the effect %d", i, accept.Token, want)
		}
	}
}

// The poll still waits for a second message when its first lease is closed, so it gets the first one again.
func TestRepeatedSettleOfAPollThatLeasedAgain(t *testing.T) {
	for leasedAgain, repeat := range map[bool]EffectKind{false: Stale, true: Repeated} {
		r := newGroupRig(t, Policy{})
		r.publish(Command{})
		r.apply(Command{Kind: Lease, Subscription: "~p", Session: 5, Limit: 2, Identity: [32]byte{1}, Token: 7})
		r.apply(Command{Kind: CloseConsumer, Subscription: r.s.subs.leases[0].id})
		if !r.s.HasClosedLease(0, 7) || r.s.HasClosedLease(0, 8) {
			t.Error("the closed lease is not known by its poll")
		}
		accept := Command{
			Kind: SettleLease, Identity: [32]byte{1}, Attempt: 1, Term: 1, Verb: Accept, Token: 7, LeasedAgain: leasedAgain,
		}
		if got := accept.ClusterVersion() == feature.LeasedAgain; got != leasedAgain {
			t.Errorf("%+v needs version %d", accept, accept.ClusterVersion())
		}
		for i, want := range []EffectKind{Settled, repeat} {
			if got := r.apply(accept)[0].Kind; got != want {
				t.Errorf("settle %d of %+v has the effect %d, want %d", i, accept, got, want)
			}
		}
	}
}

func TestObstacleChangesNothing(t *testing.T) {
	r := newGroupRig(t, Policy{})
	for range 5 {
		r.publish(Command{})
	}
	r.grant(2)
	r.settle(1, Accept)
	r.beginMove(r.selection(2))
	r.s.RecordLoss(2)
	r.apply(Command{Kind: Publish, Body: Ref{2, 0}})
	before := r.s.Snapshot()
	for offset, want := range map[uint64]Reason{0: UnderDelivery, 1: Gone, 2: InMove, 5: Reused, 6: Gone} {
		x := r.selection(min(offset, 3), max(offset, 3))
		if e := r.apply(Command{Kind: Remove, Selection: x})[0]; e != (Effect{Kind: Refused, Reason: want, Offset: offset}) {
			t.Errorf("offset %d: %+v", offset, e)
		}
	}
	if !bytes.Equal(before, r.s.Snapshot()) {
		t.Error("a refusal has changed the queue")
	}
	all := &Selection{Offsets: Offsets{0, 1, 2, 3, 4, 5}, Term: 2, SkipGone: true, SkipHeld: true}
	if e := r.apply(Command{Kind: Remove, Selection: all})[0]; e.Count != 3 || r.s.Counts().Present() != 2 {
		t.Errorf("%+v left %+v", e, r.s.Counts())
	}
}

func TestAbortedMoveKeepsOrderAndDelays(t *testing.T) {
	r := newGroupRig(t, Policy{GroupConcurrency: 1})
	for range 4 {
		r.publish(Command{Group: 1})
	}
	r.publish(Command{Delay: 100})
	seq := r.beginMove(r.selection(0, 2, 4)).Seq
	r.grant(100)
	r.expect() // 1 would overtake 0 if the move were aborted
	r.s = throughSnapshot(t, r.s)
	r.apply(Command{Kind: AbortMove, Seq: seq})
	for offset := range uint64(4) {
		r.expect(offset)
		r.settle(offset, Accept)
	}
	r.tick(99)
	r.expect()
	r.tick(1)
	r.expect(4)
}

// Random levers meet groups, priorities, delays, expiry, dead letters and purges. Each state must pass the checks of a
// snapshot, and each message must leave in exactly one way.
func TestRandomLevers(t *testing.T) {
	for _, seed := range testseed.Range(t, 40) {
		rng := rand.New(rand.NewPCG(seed, 0))
		policy := Policy{GroupConcurrency: rng.Uint64N(3), DeadLetter: rng.IntN(2) == 0, BackoffInitial: rng.Uint64N(2) * 20}
		policy.MaxLengthBytes = 1 << 40
		r := newGroupRig(t, policy)
		r.apply(Command{Kind: Tick, Time: 1, OrdersDeaths: true})
		lastBegan := make(map[uint64]uint64) // by group
		for step := range 300 {
			before, paused := r.s.Counts(), r.s.pause.active()
			taken := r.randomLever(rng)
			if gone := r.s.Counts().Purged - before.Purged; taken != nil && gone != uint64(len(taken)) ||
				slices.ContainsFunc(taken, r.s.Holds) {
				t.Fatalf("seed %d, step %d: %d messages were removed for %v", seed, step, gone, taken)
			}
			if paused && r.s.pause.active() && len(r.began) > 0 {
				t.Fatalf("seed %d, step %d: a paused queue has assigned %v", seed, step, r.began)
			}
			for _, offset := range r.began {
				if g := r.groupOf[offset]; g != 0 && policy.GroupConcurrency == 1 && offset < lastBegan[g] {
					t.Fatalf("seed %d, step %d: %d follows %d of its group", seed, step, offset, lastBegan[g])
				}
				lastBegan[r.groupOf[offset]] = offset
			}
			r.began = nil
			counted := r.s.countReadyBytes()
			if restored := throughSnapshot(t, r.s); restored.countReadyBytes() != counted {
				t.Fatalf("seed %d, step %d: the ready bytes differ", seed, step)
			} else if step%7 == 0 {
				r.s = restored
			}
		}
		r.drain()
		if c := r.s.Counts(); c.Present() != c.Dead || c.In != c.Present()+c.Removed() || !r.s.groups.empty() {
			t.Fatalf("seed %d: the drained queue has %+v", seed, c)
		}
	}
}

// randomLever applies one command. It returns the offsets that it must have removed, if it was a Remove.
func (r *groupRig) randomLever(rng *rand.Rand) (removed []uint64) {
	x := r.selection()
	for offset := range r.s.Next() {
		if rng.IntN(4) == 0 {
			x = r.selection(append(x.Offsets, offset)...)
		}
	}
	if x.SkipGone, x.SkipHeld = true, true; rng.IntN(4) == 0 {
		x.Groups = []uint64{0}
	}
	open := slices.Sorted(maps.Keys(r.open))
	switch k := rng.IntN(40); {
	case k < 16:
		r.publish(Command{
			Group: rng.Uint64N(3), Length: 5, Priority: uint8(rng.IntN(8) / 7),
			Delay: rng.Uint64N(4) / 3 * 50, TTL: rng.Uint64N(4) / 3 * 150,
		})
	case k < 19:
		r.grant(1)
	case k < 23 && len(open) > 0:
		r.settle(open[rng.IntN(len(open))], []Verb{Accept, Release, Reject}[rng.IntN(3)])
	case k < 26:
		r.tick(rng.Uint64N(30))
	case k < 28:
		removed = slices.DeleteFunc(slices.Clone(x.Offsets), func(o uint64) bool {
			_, moving := r.s.moves.find(o)
			return !r.s.Holds(o) || moving || slices.Contains(open, o)
		})
		r.apply(Command{Kind: Remove, Selection: x})
	case k < 32:
		r.beginMove(x)
	case k < 35:
		r.apply(Command{Kind: AbortMove, Seq: r.s.Moving()})
	case k < 36:
		r.apply(Command{Kind: EndMove, Seq: r.s.Moving(), Limit: rng.Uint64N(3)})
	case k < 37:
		r.apply(Command{Kind: []Kind{Pause, Resume, Resume}[rng.IntN(3)], Delay: rng.Uint64N(2) * 40})
	case k < 38 && rng.IntN(3) == 0:
		r.apply(Command{Kind: Purge})
	case k < 39:
		r.apply(Command{Kind: []Kind{CloseConsumer, DetachSparing}[rng.IntN(2)], Subscription: "s", Session: 1})
		r.apply(Command{Kind: Unsubscribe, Subscription: "s"})
		clear(r.open)
		r.limit = 0
		r.apply(Command{Kind: Attach, Subscription: "s", Session: 1})
	}
	return removed
}

// drain ends the move and the pause, and accepts all messages that are not dead.
func (r *groupRig) drain() {
	r.apply(Command{Kind: AbortMove, Seq: r.s.Moving()})
	r.apply(Command{Kind: Resume})
	r.grant(1000)
	for range r.s.Next() + 1 {
		r.tick(100)
		for offset := range maps.Clone(r.open) {
			r.settle(offset, Accept)
		}
	}
}

func TestLeverCommandsKeepTheirFields(t *testing.T) {
	x := &Selection{Offsets: Offsets{0, 7, 1 << 40}, Term: 3, Groups: []uint64{9, 0}, SkipHeld: true}
	for _, c := range []Command{
		{Kind: Pause, Delay: 5},
		{Kind: Resume},
		{Kind: CloseConsumer, Subscription: "s", Session: 4, Selection: x},
		{Kind: Remove, Selection: x},
		{Kind: BeginMove, Seq: 2, Move: &MoveRequest{Target: 9}, Selection: x},
	} {
		if back, err := Decode(c.Append(nil)); err != nil || !reflect.DeepEqual(back, c) || c.ClusterVersion() != 9 {
			t.Errorf("%+v became %+v, %v", c, back, err)
		}
	}
	for _, c := range []Command{{Kind: Remove}, {Kind: Purge, Selection: x}} {
		if _, err := Decode(c.Append(nil)); err == nil {
			t.Errorf("%+v was decoded", c)
		}
	}
}
