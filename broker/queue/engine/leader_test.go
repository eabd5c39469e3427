package engine

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"weida/broker/queue"
	"weida/broker/wire"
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

// A registration fences only producers of its own term. A producer of an earlier term must therefore stop by itself, or
// it could store a message under a sequence that the new holder of the id was told is unused.
func TestProducerOfAnEndedTermProposesNothing(t *testing.T) {
	r := newRig(raftstore.LeaderRole)
	p, refused := r.q.NewProducer(r.q.Leadership().Local, wire.Stored(wire.Flushed), new(countingStream))
	if refused != nil {
		t.Fatal(refused)
	}
	registered := func(context.Context, queue.Command) (queue.Effect, *wire.Error) {
		return queue.Effect{Kind: queue.Registered, Slot: 1}, nil
	}
	if _, _, refused := p.Register(t.Context(), Claim{ID: "svc"}, registered); refused != nil {
		t.Fatal(refused)
	}
	r.Role(raftstore.LeaderRole, 3, raftstore.Leader{})
	if err := p.propose(Batch{Messages: make([]Message, 1), Items: make([]raftstore.Item, 1)}); !IsNotLeader(err) {
		t.Errorf("%d batches were proposed in the new term: %v", len(r.group.batches), err)
	}
}

func TestTakeoverIsLogged(t *testing.T) {
	var out strings.Builder
	r := newRig(raftstore.Follower)
	r.q.o.Log = slog.New(slog.NewTextHandler(&out, nil))
	r.Role(raftstore.LeaderRole, 2, raftstore.Leader{Node: 1}) // the first leader after a start
	r.Role(raftstore.Follower, 3, raftstore.Leader{Node: 2})
	r.Role(raftstore.Follower, 3, raftstore.Leader{})
	r.Role(raftstore.LeaderRole, 4, raftstore.Leader{Node: 1})
	r.Role(raftstore.LeaderRole, 5, raftstore.Leader{Node: 1})
	if log := out.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, `leader" term=4 previous_node=2`) {
		t.Errorf("the log is:\n%s", log)
	}
}
