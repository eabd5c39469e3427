package queue

import (
	"bytes"
	"slices"
	"testing"
)

// replicated applies each command as it is decoded, and continues from a snapshot after each.
type replicated struct {
	*testing.T
	s *State
}

func (r *replicated) do(commands ...Command) (out []Effect) {
	r.Helper()
	for _, c := range commands {
		decoded, err := Decode(c.Append(nil))
		if err != nil {
			r.Fatal(err)
		}
		out = r.s.Apply(decoded, nil)
		snapshot := r.s.Snapshot()
		if r.s, err = Restore(snapshot); err != nil || !bytes.Equal(r.s.Snapshot(), snapshot) {
			r.Fatalf("the snapshot after %+v: %v", c, err)
		}
	}
	return out
}

// endsAt checks that an EndUnused takes effect at a time, and not before.
func (r *replicated) endsAt(ms uint64) {
	r.Helper()
	if r.stays(ms - 1); r.do(tickAt(ms), Command{Kind: EndUnused}) != nil || !r.s.Ended() {
		r.Fatalf("the queue has not ended at %d", ms)
	}
}

func (r *replicated) stays(ms uint64) {
	r.Helper()
	if r.do(tickAt(ms), Command{Kind: EndUnused}); r.s.Ended() {
		r.Fatalf("the queue has ended at %d", ms)
	}
}

func tickAt(ms uint64) Command { return Command{Kind: Tick, Time: ms} }

func attachTo(id string) Command { return Command{Kind: Attach, Subscription: id, Session: 1} }

func TestAutoDeleteCountsFromTheTickAfterTheLastConsumer(t *testing.T) {
	r := &replicated{t, timed(Policy{AutoDelete: 50})}
	r.do(attachTo(pullPrefix), Command{Kind: Unsubscribe, Subscription: pullPrefix}, tickAt(2000))
	r.stays(3000) // a pull is no consumer
	r.do(attachTo("a"), tickAt(4000))
	r.stays(5000)
	r.do(Command{Kind: DetachBelow, Session: 2}) // by a new leader, before its first Tick
	if next, ok := r.s.NextDeadline(); !ok || next != 5001 {
		t.Errorf("the next deadline is %d, %v", next, ok)
	}
	r.do(tickAt(9000), tickAt(9049), Command{Kind: Keep}, tickAt(9050))
	r.endsAt(9100)
}

func TestEndedQueueRefusesEveryUseUntilItsLifetimeChanges(t *testing.T) {
	r := &replicated{t, timed(Policy{Expires: 100})}
	r.do(tickAt(1001))
	publishN(r.s, 1, Command{}) // no use
	r.endsAt(1101)
	r.do(Command{Kind: SetPolicy, Policy: &Policy{Expires: 100, MaxAttempts: 3}})
	for _, out := range [][]Effect{
		r.do(Command{Kind: Keep}), r.do(attachTo("a")), r.do(Command{Kind: Lease, Subscription: "~", Session: 2, Limit: 1}),
		publishN(r.s, 1, Command{}),
	} {
		if out[0].Reason != Closed {
			t.Errorf("%+v", out)
		}
	}
	r.do(Command{Kind: SetPolicy, Policy: &Policy{Expires: 200}}, tickAt(2000))
	r.endsAt(2200)
}

func TestLeaseAndDeadLettersKeepAQueue(t *testing.T) {
	r := &replicated{t, timed(Policy{Expires: 100, DeadLetter: true, MaxAttempts: 1})}
	publishN(r.s, 1, Command{})
	r.do(Command{Kind: Lease, Subscription: "~", Session: 2, Limit: 1, Delay: 1000},
		Command{Kind: Unsubscribe, Subscription: "~"}, tickAt(1001))
	r.stays(1999)
	r.do(tickAt(2000), tickAt(2001)) // the lease ends, and its message is dead
	r.stays(3000)
	r.do(Command{Kind: BeginMove, Move: &MoveRequest{Target: 9}})
	r.stays(4000)
	if r.do(Command{Kind: EndMove, Seq: 1}, Command{Kind: EndUnused}); !r.s.Ended() {
		t.Error("the queue has not ended")
	}
}

func TestHoldsKeepMessagesInTheirQueue(t *testing.T) {
	r := &replicated{t, timed(Policy{TTL: 1, DeadLetter: true})}
	publishN(r.s, 2, Command{})
	stamp := MoveStamp{Time: 5, Exchange: "x", RoutingKey: "k", Fixed: true}
	begin, end := Command{Kind: BeginMove, Move: &MoveRequest{Target: 9, Stamp: stamp}}, Command{Kind: EndMove, Seq: 1}
	hold := func(token, ms uint64) Command { return Command{Kind: HoldMoves, Token: token, Delay: ms} }
	counts := []uint64{
		r.do(tickAt(2000), hold(1, 100), begin)[0].Count,
		r.do(hold(1, 0), begin)[0].Count,
		r.do(hold(1, 100), hold(2, 200), hold(1, 0), end)[0].Count,
		r.do(tickAt(2199), end)[0].Count,
	}
	move, _ := r.s.Move()
	if next, _ := r.s.NextDeadline(); next != 2200 || move.Stamp != stamp {
		t.Errorf("the next deadline is %d, and the stamp %+v", next, move.Stamp)
	}
	counts = append(counts, r.do(tickAt(2200), end)[0].Count, r.do(hold(3, 1))[0].Count)
	if !slices.Equal(counts, []uint64{0, 2, 0, 0, 2, 2}) {
		t.Errorf("the counts are %v", counts)
	}
	for token := range uint64(2 * holdsMax) {
		r.do(hold(token+10, 100+token))
	}
	if len(r.s.moves.holds) != holdsMax {
		t.Errorf("%d holds", len(r.s.moves.holds))
	}
}

func TestAbandonedQueueEndsAtOnce(t *testing.T) {
	r := &replicated{t, timed(Policy{AutoDelete: 5000})}
	stays := func(why string) {
		t.Helper()
		if r.do(Command{Kind: EndUnused, AtOnce: true}); r.s.Ended() {
			t.Fatalf("the queue has ended, although %s", why)
		}
	}
	stays("it has had no consumer")
	publishN(r.s, 1, Command{})
	r.do(Command{Kind: Attach, Subscription: "a", Session: 1, Limit: 1})
	r.do(Command{Kind: WithdrawCredit, Subscription: "a", Session: 1, Cancels: true})
	stays("a message is unsettled")
	r.do(Command{Kind: Detach, Subscription: "a", Session: 1}, attachTo("b"), attachTo(pullPrefix))
	stays("it has a consumer")
	r.do(Command{Kind: WithdrawCredit, Subscription: "b", Session: 1, Cancels: true})
	if r.do(Command{Kind: EndUnused}); r.s.Ended() {
		t.Fatal("the command of version 7 has ended the queue early")
	}
	end := Command{Kind: EndUnused, AtOnce: true}
	if out := r.do(end); !r.s.Ended() || len(out) != 2 || end.ClusterVersion() != 9 {
		t.Errorf("ended: %v, with the effects %+v", r.s.Ended(), out)
	}
}

func TestRedeclaredQueueIsNotAbandoned(t *testing.T) {
	r := &replicated{t, timed(Policy{AutoDelete: 5000})}
	declare := Command{Kind: Keep, Declares: true}
	cancel := func(id string) Command {
		return Command{Kind: WithdrawCredit, Subscription: id, Session: 1, Cancels: true}
	}
	r.do(attachTo("a"), declare, cancel("a"), Command{Kind: Keep})
	if !r.s.Abandoned() {
		t.Fatal("a declare before the cancel, or the command of version 7, keeps the queue")
	}
	r.do(declare, attachTo(pullPrefix), Command{Kind: EndUnused, AtOnce: true})
	if r.s.Ended() || !r.s.lifetime.redeclared || declare.ClusterVersion() != 9 {
		t.Fatalf("ended: %v, at version %d", r.s.Ended(), declare.ClusterVersion())
	}
	if r.do(attachTo("b"), cancel("b"), Command{Kind: EndUnused, AtOnce: true}); !r.s.Ended() {
		t.Error("the queue has outlived the successor")
	}
}
