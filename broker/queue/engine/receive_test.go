package engine

import (
	"slices"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
)

var alice, bob = [32]byte{1}, [32]byte{2}

// poll starts a poll of alice's, and commits it.
func (n *node) poll(most int, ackTimeout time.Duration) *Receiver {
	n.w.t.Helper()
	r, err := n.q.StartReceive(n.q.Leadership().Local, Poll{Identity: alice, Max: most, AckTimeout: ackTimeout})
	check(n.w.t, err)
	n.commit()
	return r
}

// received returns the deliveries of a poll that must be done, and must have n.
func received(t *testing.T, r *Receiver, n int) []queue.Effect {
	t.Helper()
	got, err := r.Result()
	if !wait.Closed(r.Done()) || len(got) != n || err != nil {
		t.Fatalf("done: %v; %d deliveries, want %d: %v", wait.Closed(r.Done()), len(got), n, err)
	}
	return got
}

func (n *node) settleLeases(identity [32]byte, list ...Settlement) (codes []wire.Code) {
	n.w.t.Helper()
	check(n.w.t, n.q.ProposeSettlements(identity, list, func(c []wire.Code, err *wire.Error) {
		if codes = c; err != nil {
			n.w.t.Error(err)
		}
	}))
	n.commit()
	return codes
}

func settlement(e queue.Effect, verb queue.Verb) Settlement {
	return Settlement{Offset: e.Offset, Attempt: e.Attempt, Term: e.Term, Verb: verb}
}

// holdsNoPoll fails if an ended poll has left something behind.
func (n *node) holdsNoPoll() {
	n.w.t.Helper()
	subscriptions := 0
	n.q.state.Attachments(func(string, uint64) { subscriptions++ })
	if s, c := n.q.Stats(), &n.q.clock; s != (Stats{}) || c.holds+len(c.unapplied)+subscriptions != 0 {
		n.w.t.Errorf("left: %+v, %d holds, unapplied %v, %d subscriptions", s, c.holds, c.unapplied, subscriptions)
	}
}

func TestPollEndsWithItsFirstMessages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	r := n.poll(10, 0)
	if n.run(time.Minute + 500*time.Millisecond); wait.Closed(r.Done()) {
		t.Fatal("the poll ended without a message")
	}
	n.propose(wire.Publish{}, wire.Publish{})
	n.commit()
	got := received(t, r, 2)
	n.holdsNoPoll()
	if n.run(queue.LeaseTimeout * time.Millisecond); n.q.Counts().Unsettled != 2 {
		t.Errorf("the leases did not last from their delivery: %+v", n.q.Counts())
	}
	codes := n.settleLeases(bob, settlement(got[0], queue.Accept))
	if !slices.Equal(codes, []wire.Code{wire.StaleSettle}) {
		t.Errorf("another client's settle: %v", codes)
	}
	codes = n.settleLeases(alice, settlement(got[0], queue.Accept), settlement(got[0], queue.Accept))
	if !slices.Equal(codes, []wire.Code{wire.OK, wire.StaleSettle}) {
		t.Errorf("the same settle twice: %v", codes)
	}
	n.run(slack)
	if again := received(t, n.poll(1, 0), 1)[0]; again.Offset != 1 || again.Attempt != 2 {
		t.Errorf("after the deadline: %+v", again)
	}
}

// An operator closes the client's leases after a poll has got its first message, and before that poll has ended.
func TestPollHasNoMessageTwice(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.leader(noPolicy)
	n.publish(0)
	received(t, n.poll(1, 0), 1)
	holder, r := n.q.Subscriptions()[0], n.poll(10, 0)
	n.propose(wire.Publish{})
	check(t, n.q.Propose(queue.Command{Kind: queue.CloseConsumer, Subscription: holder.ID},
		func(queue.Effect, *wire.Error) {}))
	n.commit()
	if got := received(t, r, 2); got[0].Offset != 0 || got[1].Offset != 1 {
		t.Errorf("the poll has %+v", got)
	}
	n.holdsNoPoll()
}

func TestEndedPollStrandsNothing(t *testing.T) {
	t.Parallel()
	hourly := control.DeliveryPolicy{Backoff: control.Backoff{Initial: control.Duration(time.Hour)}}
	for name, c := range map[string]struct {
		end      func(*node, *Receiver)
		received int
	}{
		"canceled before the publish": {func(n *node, r *Receiver) { r.Cancel(); n.propose(wire.Publish{}) }, 0},
		"canceled after it":           {func(n *node, r *Receiver) { n.propose(wire.Publish{}); r.Cancel() }, 1},
		"abandoned before the commit": {func(n *node, r *Receiver) { n.propose(wire.Publish{}); r.Abandon() }, 0},
		"abandoned after it":          {func(n *node, r *Receiver) { n.publish(0); r.Abandon() }, 0},
		"canceled while the log stalls": {func(n *node, r *Receiver) {
			n.propose(wire.Publish{})
			r.Cancel()
			n.w.stall(pollEndWait)
			received(n.w.t, r, 0)
		}, 0},
		"canceled on a full disk": {func(n *node, r *Receiver) {
			r.Cancel()
			n.drop()
			n.run(retryAfter)
			n.propose(wire.Publish{})
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			n := newWorld(t).owner(hourly)
			r := n.poll(10, day)
			c.end(n, r)
			n.run(slack)
			received(t, r, c.received)
			if k := n.q.Counts(); int(k.Unsettled) != c.received || int(k.Ready) != 1-c.received {
				t.Errorf("%+v", k)
			}
			n.holdsNoPoll()
		})
	}
}

// The poll's result needs a second entry. However long that takes, half of the lease is left.
func TestStalledPollLeavesTimeToSettle(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	r := n.poll(10, 2*time.Second)
	n.propose(wire.Publish{})
	w.stall(3 * time.Second)
	n.commitOnce()
	w.stall(3 * time.Second)
	n.run(time.Second - slack)
	if codes := n.settleLeases(alice, settlement(received(t, r, 1)[0], queue.Accept)); codes[0] != wire.OK {
		t.Errorf("the settle is %v", codes[0])
	}
}

func TestLeaseSurvivesItsLeader(t *testing.T) {
	t.Parallel()
	for _, role := range []raftstore.Role{raftstore.Owner, raftstore.LeaderRole} {
		w := newWorld(t)
		old := w.open(0)
		old.lead(role)
		old.publish(0)
		old.publish(0)
		got := received(t, old.poll(2, time.Hour), 2)
		waiting, term := old.poll(1, 0), old.q.Leadership().Local
		old.stepDown()
		if _, err := waiting.Result(); !wait.Closed(waiting.Done()) || err == nil || err.Code != wire.LedElsewhere {
			t.Errorf("the waiting poll ended with %v", err)
		}
		if _, err := old.q.StartReceive(term, Poll{Max: 1}); !IsNotLeader(err) {
			t.Errorf("a poll of the ended term: %v", err)
		}
		n := w.open(0)
		n.lead(role)
		n.run(time.Minute)
		extend := settlement(got[1], 0)
		extend.Extend = day
		if codes := n.settleLeases(alice, settlement(got[0], queue.Accept), extend); slices.Max(codes) != wire.OK {
			t.Errorf("under the next leader: %v", codes)
		}
		n.holdsNoPoll()
		due := w.clock.now.Add(day)
		c := n.consumer("s", 1)
		n.run(2 * day)
		happenedAt(t, "the end of the extended lease", c.at, due)
	}
}

func TestLeaseRequestsAreChecked(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	receive := func(p Poll) error {
		_, err := n.q.StartReceive(n.q.Leadership().Local, p)
		return err
	}
	settle := func(list ...Settlement) error { return n.q.ProposeSettlements(alice, list, nil) }
	refused := func(what string, err error, want wire.Code) {
		t.Helper()
		if err == nil || Refusal(err).Code != want {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	refused("no message", receive(Poll{}), wire.OutOfRange)
	refused("too many messages", receive(Poll{Max: wire.ReceiveMax + 1}), wire.OutOfRange)
	refused("a long lease", receive(Poll{Max: 1, AckTimeout: 400 * day}), wire.OutOfRange)
	refused("no settlement", settle(), wire.OutOfRange)
	refused("no verb", settle(Settlement{}), wire.Malformed)
	refused("two verbs", settle(Settlement{Verb: queue.Accept, Extend: time.Second}), wire.Malformed)
	refused("a long delay", settle(Settlement{Verb: queue.Release, Delay: 400 * day}), wire.OutOfRange)
	n.group.refuse = raftstore.ErrFull
	refused("a full inbox", receive(Poll{Max: 1}), wire.Overloaded)
	n.holdsNoPoll()
}

func TestPollFollowsAnAckTimeoutThatIsSetOrRemoved(t *testing.T) {
	t.Parallel()
	n := newWorld(t).owner(noPolicy)
	for _, c := range []struct {
		ackTimeout uint64
		lasts      time.Duration
	}{{notEarly(60_000), time.Minute}, {0, queue.LeaseTimeout * time.Millisecond}} {
		waiting := n.poll(1, 0)
		set := queue.Command{Kind: queue.SetPolicy, Policy: &queue.Policy{AckTimeout: c.ackTimeout}}
		check(t, n.q.Propose(set, func(queue.Effect, *wire.Error) {}))
		next := n.poll(1, 0)
		n.propose(wire.Publish{})
		n.commit()
		received(t, waiting, 0)
		lease := received(t, next, 1)[0]
		n.run(c.lasts)
		if codes := n.settleLeases(alice, settlement(lease, queue.Accept)); codes[0] != wire.OK {
			t.Errorf("a settle after %v gets %v", c.lasts, codes[0])
		}
	}
}
