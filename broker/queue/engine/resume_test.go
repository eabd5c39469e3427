package engine

import (
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// withToken returns a consumer with a token that is not attached yet.
func (n *node) withToken() *recorder {
	r := &recorder{clock: &n.w.clock}
	r.Consumer, _ = n.q.NewConsumer(n.q.Leadership().Local, "", r) // the id is valid
	r.SetToken(7)
	return r
}

// A replica that joins a group is started before it has a role. As leader it must still suspend the consumers before
// its first Tick.
func TestJoinedReplicaKeepsDeadlinesWaiting(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	joined := w.closedNode(0)
	check(t, joined.q.Start(0))
	n := w.leader(control.DeliveryPolicy{AckTimeout: control.Duration(time.Second)})
	check(t, n.withToken().Attach(1))
	n.publish(0)
	n.stepDown()
	joined.reconnect()
	w.stall(2 * time.Second)
	joined.lead(raftstore.LeaderRole)
	if got := joined.q.Counts(); got.Unsettled != 1 || got.TimedOut != 0 {
		t.Errorf("the delivery did not wait for its consumer: %+v", got)
	}
}

// A stream of an ended term attaches nothing if the node leads again. No timer would end that subscription.
func TestConsumerOfAnEndedTermProposesNothing(t *testing.T) {
	t.Parallel()
	n := newWorld(t).leader(noPolicy)
	c := n.withToken()
	n.stepDown()
	n.lead(raftstore.LeaderRole)
	if err := c.Attach(1); !IsNotLeader(err) {
		t.Errorf("%d batches were proposed in the new term: %v", len(n.group.inbox), err)
	}
}

// A poll has got one message when the leader changes, and the log may assign it another. Its client must not take
// the one for the whole result, because it would then not withdraw the other.
func TestPollThatLosesItsLeaderIsWithdrawnWhole(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.leader(noPolicy)
	r, err := n.q.StartReceive(n.q.Leadership().Local, Poll{Identity: alice, Max: 2, Token: 7})
	check(t, err)
	n.commit()
	n.propose(wire.Publish{})
	n.commitOnce()
	n.stepDown()
	if got, refused := r.Result(); len(got) > 0 || refused == nil || refused.Code != wire.LedElsewhere {
		t.Errorf("the result is %+v, %v", got, refused)
	}
	next := w.follower(0)
	next.lead(raftstore.LeaderRole)
	check(t, next.q.Propose(queue.Command{Kind: queue.WithdrawPoll, Identity: alice, Token: 7},
		func(queue.Effect, *wire.Error) {}))
	next.commit()
	if e := received(t, next.poll(1, 0), 1)[0]; e.Attempt != 1 {
		t.Errorf("the next poll gets %+v", e)
	}
}

// A node that stops refuses extensions for some seconds. No lease times out meanwhile, nor at once after the restart.
func TestLeaseWaitsForAStoppingOwner(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.owner(noPolicy)
	_, err := n.q.StartReceive(n.q.Leadership().Local, Poll{Identity: alice, Max: 1, AckTimeout: time.Second, Token: 7})
	check(t, err)
	n.publish(0)
	n.q.StopTime()
	n.run(5 * time.Second)
	n.publish(0) // it was in flight, and has a Tick
	n.stepDown()
	w.stall(time.Minute)
	n = w.open(0)
	n.lead(raftstore.Owner)
	if n.run(4 * time.Second); n.q.Counts().TimedOut != 0 {
		t.Errorf("the lease has timed out: %+v", n.q.Counts())
	}
}

// The log stalls for longer than a lease lasts, as during a transfer of leadership that fails. The client still has
// time for its next extension, whether or not the log had taken the last one.
func TestStalledLogLeavesTimeToExtendALease(t *testing.T) {
	t.Parallel()
	for _, taken := range []bool{true, false} {
		w := newWorld(t)
		n := w.leader(noPolicy)
		n.publish(0)
		extend := settlement(received(t, n.poll(1, time.Second), 1)[0], queue.Extend)
		if extend.Extend = 900 * time.Millisecond; taken {
			check(t, n.q.ProposeSettlements(alice, []Settlement{extend}, func([]wire.Code, *wire.Error) {}))
		} else {
			n.propose(wire.Publish{}) // it fills the inbox
		}
		w.stall(2 * time.Second)
		if n.run(time.Second / 3); n.q.Counts().TimedOut != 0 {
			t.Errorf("extension taken: %v; the lease has timed out: %+v", taken, n.q.Counts())
		}
		n.holdsNoPoll()
	}
}

// A stream that the client has given up can attach after the one that it uses. A worker that stops must not take its
// withdrawal for done then, because the delivery would lose an attempt.
func TestOvertakenStreamGetsNoAnswers(t *testing.T) {
	t.Parallel()
	n := newWorld(t).leader(control.DeliveryPolicy{MaxAttempts: 1})
	used := n.withToken()
	check(t, used.Attach(1))
	n.publish(0)
	check(t, n.withToken().Attach(0))
	check(t, used.settle(queue.Withdraw, 0))
	n.commit()
	if got := n.q.Counts(); got.Unsettled != 1 || len(used.settled) != 0 {
		t.Fatalf("the withdrawal has the answers %v, and the counts are %+v", used.settled, got)
	}
	next := n.withToken()
	next.assigned = used.assigned
	check(t, next.Attach(0))
	check(t, next.settle(queue.Withdraw, 0))
	n.commit()
	if got := n.q.Counts(); got.Ready != 1 || len(next.settled) != 1 || next.settled[0] != wire.OK {
		t.Errorf("the repeat has the answers %v, and the counts are %+v", next.settled, got)
	}
}
