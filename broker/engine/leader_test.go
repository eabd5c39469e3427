package engine

import (
	"testing"

	"weida/broker/queue"
	"weida/raftstore"
)

// A stream of an ended term may close after the node leads again. It must not share a session with a new consumer,
// which would then get no more events.
func TestSessionsAreNotReusedInALaterTerm(t *testing.T) {
	r := newRig(raftstore.Follower)
	r.apply(1, queue.Command{Kind: queue.Attach, Subscription: "of an owner", Session: 900 << 32})
	attach := func(term raftstore.Term) *Consumer {
		r.Role(raftstore.LeaderRole, term, raftstore.Leader{})
		c, refused := r.q.NewConsumer(r.q.Leadership().Local, "s", new(unreadStream))
		if refused != nil || c.Attach(0) != nil {
			t.Fatal("the consumer was refused")
		}
		return c
	}
	old, fresh := attach(2), attach(4)
	if old.Close(); r.q.streams.consumer(fresh.session) == nil {
		t.Errorf("closing session %x has removed session %x", old.session, fresh.session)
	}
}
