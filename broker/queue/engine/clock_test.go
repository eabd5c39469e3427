package engine

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

const day = 24 * time.Hour

var noPolicy control.DeliveryPolicy

// ticks counts the Ticks of the log.
func (w *world) ticks() (n int) {
	for _, e := range w.log {
		for _, item := range e.items {
			if c, err := queue.Decode(item.Command); err == nil && c.Kind == queue.Tick {
				n++
			}
		}
	}
	return n
}

func TestWaitingQueueHasOneTimerAndNoEntries(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	c := n.consumer("s", 10)
	if len(w.clock.timers) != 0 {
		t.Errorf("%d timers without a deadline", len(w.clock.timers))
	}
	due := w.clock.now.Add(day)
	n.publish(2 * day)
	n.publish(day)
	entries := len(w.log)
	if n.run(day - time.Millisecond); len(w.log) != entries || len(w.clock.timers) != 1 {
		t.Errorf("%d entries and %d timers while nothing was due", len(w.log)-entries, len(w.clock.timers))
	}
	n.run(time.Hour)
	happenedAt(t, "the delivery", c.at, due)
	if n.run(9 * day); len(c.at) != 2 || len(w.log) != entries+2 || len(w.clock.timers) != 0 {
		t.Errorf("%d deliveries took %d entries and left %d timers", len(c.at), len(w.log)-entries, len(w.clock.timers))
	}
}

// A Tick's time is rounded down. Whatever fraction of a millisecond that drops, and however often other proposals bring
// a Tick, no delay ends early.
func TestRoundingIsNeverEarly(t *testing.T) {
	t.Parallel()
	for _, fraction := range []time.Duration{0, 1, 500_000, 999_999} {
		w := newWorld(t)
		n := w.owner(control.DeliveryPolicy{Backoff: control.Backoff{Initial: control.Duration(20 * time.Millisecond)}})
		c := n.consumer("s", 10)
		busy := func() {
			for range 300 {
				check(t, n.q.proposer.proposeWithRetry(queue.Continue()))
				n.run(100 * time.Microsecond)
			}
		}
		n.run(fraction)
		sent := w.clock.now
		n.publish(20 * time.Millisecond)
		busy()
		happenedAt(t, "the delivery", c.at, sent.Add(20*time.Millisecond))
		sent = w.clock.now
		check(t, c.settle(queue.Release, 0))
		busy()
		happenedAt(t, "the redelivery", c.at, sent.Add(20*time.Millisecond))
	}
}

func TestPlainQueueGetsATickPerSecond(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	n.consumer("s", 1000)
	for range 250 {
		n.publish(0)
		n.run(10 * time.Millisecond)
	}
	n.run(day)
	if w.ticks() != 3 {
		t.Errorf("%d Ticks in 2.5 s of publishes and a day of rest, want 3", w.ticks())
	}
}

// Of two clients that end a long rest, the one that is stamped second may reach the log first.
func TestOvertakingProposalGetsATick(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	n.consumer("s", 0)
	n.run(day)
	n.group.before = func() { n.propose(wire.Publish{}) }
	n.publish(0)
	if published, _ := n.q.state.Oldest(); n.q.Time()-published > queue.TickInterval {
		t.Errorf("a new message is %d ms old", n.q.Time()-published)
	}
}

// Proposals with and without a Tick share an entry, and a Tick has effects of its own.
func TestTicksDoNotShiftAnswers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	n.consumer("s", 100)
	n.publish(time.Millisecond)
	w.clock.now = w.clock.now.Add(time.Second) // the next Tick delivers that message
	first := n.propose(wire.Publish{}, wire.Publish{})
	second := n.propose(wire.Publish{})
	third := n.propose(wire.Publish{}, wire.Publish{Delay: 5})
	var purged queue.Effect
	check(t, n.q.Propose(queue.Command{Kind: queue.Purge}, func(e queue.Effect, _ *wire.Error) { purged = e }))
	n.commitOnce()
	got := fmt.Sprint(first.offsets, second.offsets, third.offsets)
	if want := "map[2:1 3:2] map[4:3] map[5:4 6:5]"; got != want || purged.Kind != queue.Purged || purged.Count != 1 {
		t.Errorf("offsets by sequence are %s, want %s; the purge got %+v", got, want, purged)
	}
}

// Each case lets an hour of a day's delay pass under one leader, and returns the next leader. The wall clock of that
// one is ahead by skew.
func TestNewLeaderContinuesTheClock(t *testing.T) {
	t.Parallel()
	type scenario func(w *world, old *node, skew time.Duration) *node
	sleeps := func(w *world, old *node) {
		old.publish(day)
		old.run(time.Hour)
	}
	for name, c := range map[string]struct {
		byWall bool
		next   scenario
	}{
		"follower": {false, func(w *world, old *node, skew time.Duration) *node {
			n := w.follower(skew)
			old.publish(day)
			n.follow()
			old.run(time.Hour)
			return n
		}},
		"the same after a step": {false, func(w *world, old *node, skew time.Duration) *node {
			sleeps(w, old)
			old.skew = skew
			return old
		}},
		"opened again after a step": {false, func(w *world, old *node, skew time.Duration) *node {
			sleeps(w, old)
			n := w.closedNode(skew)
			n.q.Continue(old.q.Past())
			n.follow()
			return n
		}},
		"restart": {true, func(w *world, old *node, skew time.Duration) *node {
			sleeps(w, old)
			return w.open(skew)
		}},
		"restart before the commit was known": {true, func(w *world, old *node, skew time.Duration) *node {
			sleeps(w, old)
			n := w.closedNode(skew)
			n.Moved(raftstore.Marks{Term: w.term, Written: raftstore.Index(len(w.log))})
			n.follow()
			return n
		}},
		"catching up after a restart": {true, func(w *world, old *node, skew time.Duration) *node {
			n := w.open(skew)
			sleeps(w, old)
			n.reconnect()
			return n
		}},
		"snapshot": {true, func(w *world, old *node, skew time.Duration) *node {
			n := w.follower(skew)
			sleeps(w, old)
			check(w.t, n.Restore(old.Snapshot()))
			n.applied = old.applied
			n.follow()
			return n
		}},
	} {
		for _, skew := range []time.Duration{0, 5 * time.Hour, -20 * time.Minute, -9 * day} {
			t.Run(fmt.Sprint(name, " ", skew), func(t *testing.T) {
				w := newWorld(t)
				old, due, added := w.leader(noPolicy), w.clock.now.Add(day), time.Duration(0)
				n := c.next(w, old, skew)
				if c.byWall {
					added = max(time.Hour+skew, 0)
					due = due.Add(time.Hour - added)
				}
				old.stepDown()
				n.skew += 3 * day // a later step changes nothing
				n.lead(raftstore.LeaderRole)
				consumer := n.consumer("s", 1)
				n.run(2 * day)
				happenedAt(t, "the delivery", consumer.at, due)
				if got := n.q.TimeFromWall(); got != added {
					t.Errorf("%v of wall time were added, want %v", got, added)
				}
			})
		}
	}
}

// A replica that was cut off knows from its monotonic clock how old a missed Tick can be.
func TestEarlierTickBoundsTheWallClock(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	old := w.leader(noPolicy)
	n := w.follower(5 * time.Hour)
	old.publish(9 * day)
	n.follow()
	n.stepDown() // it loses its leader
	old.run(time.Minute)
	due := w.clock.now.Add(day)
	old.publish(day)
	old.run(time.Hour)
	n.reconnect()
	old.stepDown()
	n.lead(raftstore.LeaderRole)
	c := n.consumer("s", 1)
	n.run(2 * day)
	happenedAt(t, "the delivery", c.at, due)
}

// A restarted replica with a wrong wall clock drops its guess when it applies a Tick live.
func TestLiveTickReplacesTheWallClock(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	old := w.leader(noPolicy)
	due := w.clock.now.Add(day)
	old.publish(day)
	n := w.follower(3 * day)
	old.run(time.Hour)
	old.publish(9 * day)
	n.follow()
	old.stepDown()
	n.lead(raftstore.LeaderRole)
	c := n.consumer("s", 1)
	n.run(2 * day)
	happenedAt(t, "the delivery", c.at, due)
}

func TestOwnerServesDeadlinesAfterARestart(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	old := w.owner(control.DeliveryPolicy{MaxAttempts: 1})
	old.consumer("gone", 10)
	old.consumer("", 10)
	old.publish(time.Minute)
	old.propose(wire.Publish{Delay: millis(day), TTL: millis(time.Minute)})
	old.commit()
	old.resign()
	w.stall(time.Hour)
	w.version = 1 // not yet read from the control log
	n := w.open(0)
	n.lead(raftstore.Owner)
	if k := n.q.Counts(); k.Ready != 1 || k.Expired != 1 {
		t.Errorf("without any client: %+v", k)
	}
	if c := n.consumer("s", 10); len(c.assigned) != 1 || c.assigned[0].Attempt != 1 {
		t.Errorf("a consumer from before the restart has used an attempt: %+v", c.assigned)
	}
}

// The consumers of the last leader are gone. What comes due, or what one of them held, must not use up its attempts by
// passing through the others.
func TestNewLeaderAssignsNothingToDepartedConsumers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	old := w.leader(control.DeliveryPolicy{MaxAttempts: 2})
	n := w.follower(0)
	for _, subscription := range []string{"", "", "", "named"} {
		old.consumer(subscription, 10)
	}
	old.poll(1, 0)
	old.publish(0)
	old.publish(time.Second)
	n.follow()
	old.stepDown()
	w.stall(2 * time.Second)
	n.lead(raftstore.LeaderRole)
	var attempts []uint64
	for _, e := range n.consumer("new", 10).assigned {
		attempts = append(attempts, e.Attempt)
	}
	if !slices.Equal(attempts, []uint64{2, 1}) {
		t.Errorf("the first consumer of the new leader got attempts %v; %+v", attempts, n.q.Counts())
	}
}

func TestFailedTickIsProposedAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	c := n.consumer("s", 1)
	n.publish(time.Second)
	n.group.refuse = raftstore.ErrFull
	w.stall(time.Minute)
	n.group.refuse = nil
	drops := 0
	w.clock.advance(time.Minute, func() { drops += len(n.group.inbox); n.drop() })
	if want := int(time.Minute / retryAfter); drops != want || len(c.at) != 0 {
		t.Errorf("%d Ticks in a minute with a full disk, want %d; %d deliveries", drops, want, len(c.at))
	}
	if n.run(retryAfter); len(c.at) != 1 || len(w.clock.timers) != 0 {
		t.Errorf("%d deliveries and %d timers once the disk has space", len(c.at), len(w.clock.timers))
	}
}

func TestDueMessagesFireOneTickAtATime(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	const messages = 3 * queue.FireMax
	for range messages / BatchMax {
		n.propose(slices.Repeat([]wire.Publish{{Delay: 1000}}, BatchMax)...)
	}
	n.commit()
	w.stall(time.Minute)
	for n.q.Counts().Delayed > 0 {
		before := n.q.Counts().Delayed
		if len(n.group.inbox) != 1 {
			t.Fatalf("%d Ticks are in flight while %d messages are due", len(n.group.inbox), before)
		}
		if n.commitOnce(); n.q.Counts().Delayed == before {
			t.Fatal("a Tick fired nothing")
		}
	}
	if len(n.group.inbox) != 0 || n.q.Counts().Ready != messages {
		t.Errorf("%d proposals are left; %+v", len(n.group.inbox), n.q.Counts())
	}
}

func TestCloseDeadlinesShareTicks(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	for i := range 200 {
		n.publish(time.Second + time.Duration(i)*time.Millisecond)
	}
	entries := len(w.log)
	if n.run(time.Minute); n.q.Counts().Ready != 200 || len(w.log)-entries > 21 {
		t.Errorf("deadlines within 200 ms took %d entries; %+v", len(w.log)-entries, n.q.Counts())
	}
}

// The log stalls for longer than the ack timeout, while more proposals bring later Ticks.
func TestStalledLogLeavesTimeToSettle(t *testing.T) {
	t.Parallel()
	const timeout = 2 * time.Second
	w := newWorld(t)
	n := w.owner(control.DeliveryPolicy{AckTimeout: control.Duration(timeout)})
	c := n.consumer("s", 1)
	n.propose(wire.Publish{})
	w.stall(time.Minute)
	sent := w.clock.now
	n.propose(wire.Publish{Delay: 5000})
	w.stall(time.Minute)
	n.run(4 * time.Second)
	if len(c.at) != 1 {
		t.Fatalf("%d deliveries", len(c.at))
	}
	happenedAt(t, "the timeout", c.timedOut, c.at[0].Add(timeout/2))
	if n.q.Counts().Delayed != 1 {
		t.Errorf("a delay of 5 s has ended while queue time was stopped, %v after it was sent", w.clock.now.Sub(sent))
	}
	if n.run(time.Second + slack); n.q.Counts().Delayed != 0 || len(n.q.clock.unapplied) != 0 {
		t.Errorf("the clock has not resumed: %+v, unapplied %v", n.q.Counts(), n.q.clock.unapplied)
	}
}

func TestStalledLogDoesNotShiftADelay(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	c := n.consumer("s", 1)
	n.run(900 * time.Millisecond) // the queue time is now old, and no routine Tick is due
	due := w.clock.now.Add(time.Hour)
	n.propose(wire.Publish{Delay: millis(time.Hour)})
	w.stall(time.Minute)
	n.run(day)
	happenedAt(t, "the delivery", c.at, due)
}

func TestExtendAndReleaseWithADelay(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(control.DeliveryPolicy{AckTimeout: control.Duration(time.Second)})
	c := n.consumer("s", 10)
	n.publish(0)
	n.run(900 * time.Millisecond)
	check(t, c.settle(queue.Extend, time.Minute))
	n.run(59 * time.Second)
	due := w.clock.now.Add(time.Hour)
	check(t, c.settle(queue.Release, time.Hour))
	check(t, c.settle(queue.Extend, time.Minute))
	n.run(time.Hour + slack)
	happenedAt(t, "the redelivery", c.at, due)
	if !slices.Equal(c.extended, []wire.Code{wire.OK, wire.StaleSettle}) ||
		!slices.Equal(c.settled, []wire.Code{wire.OK}) || len(c.timedOut) != 0 {
		t.Errorf("extensions %v, settles %v, %d timeouts", c.extended, c.settled, len(c.timedOut))
	}
	if err := c.settle(queue.Release, 400*day); err == nil || Refusal(err).Code != wire.OutOfRange {
		t.Errorf("a delay of 400 days: %v", err)
	}
}

// A policy applies to a release that is proposed while the policy is still on its way through the log.
func TestPolicyInFlightStampsProposals(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	c := n.consumer("s", 10)
	n.publish(0)
	spec := control.QueueSpec{Delivery: control.DeliveryPolicy{Backoff: control.Backoff{Initial: control.Duration(day)}}}
	command, _ := n.q.SetSpec(spec, false)
	check(t, n.q.Propose(command, func(queue.Effect, *wire.Error) {}))
	w.stall(500 * time.Millisecond)
	due := w.clock.now.Add(day)
	check(t, c.settle(queue.Release, 0))
	n.run(2 * day)
	happenedAt(t, "the redelivery", c.at, due)
	if n.setPolicy(noPolicy); n.q.clock.always.Load() {
		t.Error("every proposal still gets a Tick after the policy is removed")
	}
}

func TestOnlyTheLeaderLogsASpec(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.follower(0)
	spec := control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 3, DeadLetterQueue: "dead"}}
	spec.Limits.Messages = 5
	if _, adopted := n.q.SetSpec(spec, false); !adopted {
		t.Fatal("a follower was asked to propose")
	}
	n.lead(raftstore.LeaderRole)
	var kinds []queue.Kind
	for c, adopted := n.q.SetSpec(spec, false); !adopted && len(kinds) < 5; c, adopted = n.q.SetSpec(spec, false) {
		kinds = append(kinds, c.Kind)
		check(t, n.q.Propose(c, func(queue.Effect, *wire.Error) {}))
		n.commit()
	}
	want := queue.Policy{MaxAttempts: 3, DeadLetter: true}
	if !slices.Equal(kinds, []queue.Kind{queue.Configure, queue.SetPolicy}) || n.q.Policy() != want {
		t.Errorf("commands %v led to %+v", kinds, n.q.Policy())
	}
}

func TestDrainWaitsForDelayedAndDeadMessages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(control.DeliveryPolicy{DeadLetterQueue: "dead"})
	c := n.consumer("s", 10)
	n.publish(time.Hour)
	n.publish(0)
	n.q.StartDrain()
	check(t, c.settle(queue.Reject, 0))
	if n.commit(); n.q.Drained().Left != 2 {
		t.Errorf("with a delayed and a dead message: %+v", n.q.Drained())
	}
	n.run(2 * time.Hour)
	check(t, c.settle(queue.Accept, 0))
	if n.commit(); n.q.Drained().Left != 1 {
		t.Errorf("with a dead message: %+v", n.q.Drained())
	}
}

func TestObserveReportsLatency(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	var got []string
	n.q.o.Observe = func(e wire.Evidence, latency time.Duration, messages int) {
		got = append(got, fmt.Sprint(e, latency, messages))
	}
	n.propose(wire.Publish{}, wire.Publish{}, wire.Publish{Want: wire.Accepted()})
	w.stall(7 * time.Millisecond)
	n.commit()
	if want := fmt.Sprint(wire.Stored(wire.Flushed), 7*time.Millisecond, 2); !slices.Equal(got, []string{want}) {
		t.Errorf("observed %q, want %q", got, want)
	}
}
