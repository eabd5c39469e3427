package queue

import (
	"fmt"
	"testing"
)

func TestExclusiveConsumer(t *testing.T) {
	s, session := timed(Policy{}), uint64(0)
	try := func(c Command, want EffectKind) uint64 {
		t.Helper()
		session++
		c.Session, s = session, reloaded(t, s)
		decoded, err := Decode(c.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range s.Apply(decoded, nil) {
			if e.Session == session && e.Kind != want {
				t.Fatalf("%+v has the effect %+v, want the kind %d", c, e, want)
			}
		}
		return session
	}
	shared := try(Command{Kind: Attach, Subscription: "shared"}, Attached)
	only := Command{Kind: Attach, Subscription: "only", Exclusive: true, Token: 7}
	try(only, Excluded)
	s.Apply(Command{Kind: WithdrawCredit, Subscription: "shared", Session: shared}, nil)
	try(only, Excluded)
	s.Apply(Command{Kind: WithdrawCredit, Subscription: "shared", Session: shared, Cancels: true}, nil)
	try(only, Attached)

	s.Apply(Command{Kind: Suspend, Session: session + 1}, nil) // a new leader
	try(Command{Kind: Attach, Subscription: "other"}, Excluded)
	try(Command{Kind: Lease, Subscription: "~1", Limit: 1}, Excluded)
	try(Command{Kind: Attach, Subscription: pullPrefix + "-1"}, Attached)
	resumed := try(only, Resumed)
	try(Command{Kind: Attach, Subscription: "other"}, Excluded)
	s.Apply(Command{Kind: Detach, Subscription: "only", Session: resumed}, nil)
	try(Command{Kind: Attach, Subscription: "other"}, Attached)
}

func TestRaisedLimits(t *testing.T) {
	s := timed(Policy{})
	attach := func(i int, raises bool) EffectKind {
		c := Command{Kind: Attach, Subscription: fmt.Sprint(i), Session: uint64(i + 1), RaisesLimits: raises}
		return s.Apply(c, nil)[0].Kind
	}
	for i := range RaisedSubscriptionsMax {
		if kind := attach(i, i == SubscriptionsMax); kind != Attached {
			t.Fatalf("subscription %d: %d", i, kind)
		}
	}
	if s = reloaded(t, s); attach(RaisedSubscriptionsMax, true) != SubscriptionsFull {
		t.Error("the queue has no limit")
	}
	s.Apply(Command{Kind: Grant, Subscription: "9000", Session: 9001, Limit: 2 * UnsettledMax}, nil)
	publishN(s, UnsettledMax+1, Command{})
	if c := reloaded(t, s).Counts(); c.Unsettled != UnsettledMax+1 {
		t.Errorf("the counts are %+v", c)
	}
}

func TestHighPriorities(t *testing.T) {
	s := timed(Policy{})
	for _, priority := range []uint8{50, 0, 255, 31, 100, 32} {
		publishWith(s, priority)
	}
	var order []uint64
	drain(reloaded(t, s), 6, func(offset uint64) { order = append(order, offset) })
	if got := fmt.Sprint(order); got != "[2 4 0 5 3 1]" {
		t.Errorf("the order is %s", got)
	}
}

func TestBlockers(t *testing.T) {
	s := timed(Policy{})
	blockers := func(attach *Command) (owners string) {
		reloaded(t, s).Blockers(attach, func(_ string, _ uint64, owner string) { owners += owner })
		return owners
	}
	old := Command{Kind: Attach, Subscription: "old", Session: 1, Token: 7, Owner: "1/2/n1"}
	next := Command{Kind: Attach, Subscription: "next", Session: 2, Exclusive: true}
	s.Apply(old, nil)
	if got := blockers(&next); got != "" {
		t.Errorf("%s has its stream, and is a blocker", got)
	}
	s.Apply(Command{Kind: Suspend, Session: 2}, nil)
	if got := blockers(&next); got != old.Owner || blockers(&old) != "" {
		t.Errorf("the blockers are %q, and for a resume %q", got, blockers(&old))
	}
	s.Apply(Command{Kind: SetPolicy, Policy: &Policy{SingleActiveConsumer: true}}, nil)
	if got := blockers(nil); got != "" {
		t.Errorf("nobody waits for %s", got)
	}
	next.Exclusive = false
	if s.Apply(next, nil); blockers(nil) != old.Owner {
		t.Errorf("the single active consumer waits for %q", blockers(nil))
	}
}
