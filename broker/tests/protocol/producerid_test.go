//go:build full

package protocol_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// Below the lowest unresolved sequence nothing is remembered, and nothing is guessed.
func TestRetiredSequences(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.Named("p")
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		p.Say(2, 2, "two")
		p.StoredAt(2, 1)
		p.Say(1, 1, "one")
		p.Refused(1, wire.SequenceRetired)
		p.Say(2+queue.SequencesMax, 2, "far")
		p.Refused(2+queue.SequencesMax, wire.SequenceTooFar)
		p.Say(0, 0, "none")
		p.Refused(0, wire.BadSequence)
		p.Say(5, 6, "above itself")
		p.Refused(5, wire.BadSequence)
		if again := r.Named("p"); again.Opened.Low != 2 || again.Opened.Next != 3 {
			t.Errorf("%+v", again.Opened)
		}
	})
}

// An id belongs to the identity that used it first.
func TestProducerIdsAreBound(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		other, err := endpoint.NewIdentity("other")
		rig.Must(t, err)
		r := rig.NewFrames(t, func(c *broker.Config) {
			roles := map[endpoint.Fingerprint]endpoint.Role{other.Fingerprint(): endpoint.RoleClient}
			c.Trust = c.Trust.With(roles)
		})
		p := r.Named("p")
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		mine := r.Key
		r.Key = other
		r.Ask(&wire.OpenProducer{Queue: "demo", Producer: "p", Want: wire.Accepted()}).End(wire.ProducerOwned)
		r.Ask(&wire.Retire{Queue: "demo", Producer: "p"}).End(wire.ProducerOwned)
		r.Key = mine
		rig.Frame[*wire.Done](r.Ask(&wire.Retire{Queue: "demo", Producer: "p"}))
		p.Say(2, 2, "two") // the stream's registration is gone
		p.Refused(2, wire.UnknownProducer)
		r.Key = other
		if taken := r.Named("p"); taken.Opened.Next != 2 {
			t.Errorf("a retired id does not continue: %+v", taken.Opened)
		}
	})
}

// A client that names no instance loses its stream to the next one that opens the id.
func TestNewerRegistrationFencesOlder(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		older := r.Named("svc")
		older.Say(1, 1, "x")
		older.StoredAt(1, 0)
		newer := r.Named("svc")
		newer.Say(1, 1, "x") // a retry
		newer.StoredAt(1, 0)
		newer.Say(2, 2, "x")
		newer.StoredAt(2, 1)
		older.End(wire.ProducerFenced)
	})
}

func TestKnownSequenceWithOtherBody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.Named("svc")
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		big := rig.Pattern(100_000)
		putLarge(p, 2, big)
		p.StoredAt(2, 1)
		r.Reopen()
		p = r.Named("svc")
		p.Say(1, 1, "two")
		p.Refused(1, wire.SequenceConflict)
		p.Send(&wire.Publish{Seq: 1, Low: 1, Want: wire.Accepted(), Body: []byte("two")})
		p.Refused(1, wire.SequenceConflict)
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		putLarge(p, 2, big)
		p.StoredAt(2, 1)
		big[0]++
		putLarge(p, 2, big)
		p.Refused(2, wire.SequenceConflict)
	})
}

func TestAcceptedAfterRetire(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.Named("svc")
		rig.Frame[*wire.Done](r.Ask(&wire.Retire{Queue: "demo", Producer: "svc"}))
		p.Send(&wire.Publish{Seq: 1, Low: 1, Want: wire.Accepted()})
		p.Refused(1, wire.UnknownProducer)
	})
}

// A fenced instance cannot come back, and its attempt leaves the holder alone.
func TestFencedInstanceStaysFenced(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		older := r.Instance(1, 0).Admitted()
		newer := r.Instance(2, 0).Admitted()
		older.End(wire.ProducerFenced)
		r.Instance(1, 1).End(wire.ProducerFenced)
		newer.Say(1, 1, "x")
		newer.StoredAt(1, 0)

		again := r.Instance(2, 2).Admitted()
		newer.End(wire.LeaderChanged) // its own instance replaced it, so the client may go on
		again.Say(1, 1, "x")
		again.StoredAt(1, 0)

		r.Reopen()
		r.Instance(1, 1).End(wire.ProducerFenced)
		r.Instance(1, 2).End(wire.ProducerFenced) // it had sent sequence 1 too, and only the log tells whose is stored
		again = r.Instance(2, 2).Admitted()
		again.Say(1, 1, "x")
		again.StoredAt(1, 0)
	})
}

// A queue that has forgotten a producer would store its retries a second time.
func TestResumeOfForgottenProducer(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.Instance(1, 0).Admitted().Say(1, 1, "x")
		rig.Frame[*wire.Done](r.Ask(&wire.Retire{Queue: "demo", Producer: "svc"}))
		r.Instance(1, 2).End(wire.UnknownProducer)
	})
}

// Producers take one id from each other under load. Each ok has an offset of its own, and nothing else is stored.
func TestSharedIDUnderLoad(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		c := r.Client()
		var mu sync.Mutex
		offsets := make(map[uint64]bool)
		done := func(res client.Result) {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case res.Outcome == client.OK && !offsets[res.Offset]:
				offsets[res.Offset] = true
			case res.Outcome != client.Refused || res.Err.Code != wire.ProducerFenced:
				t.Errorf("a second ok for one offset, or another end than fenced: %+v", res)
			}
		}
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				for range 10 {
					if err := publishUntilFenced(r, c, done); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		q := r.Replica("demo")
		q.Read(func(s *queue.State) {
			if n := s.Counts().In; n == 0 || n != uint64(len(offsets)) {
				t.Errorf("%d messages are stored, and %d were ok", n, len(offsets))
			}
		})
		r.Until("no stream holds the id", func() bool { return q.Stats().Streams == 0 })
	})
}

func publishUntilFenced(r *rig.Frames, c *client.Client, done func(client.Result)) error {
	p, err := c.Producer(r.Ctx, "demo", client.ProducerOptions{ID: "svc", Want: wire.Stored(wire.Written), Window: 32})
	if err != nil {
		return err
	}
	for i := 0; i < 300 && err == nil; i++ {
		err = p.Send(r.Ctx, client.Message{Bytes: []byte("x")}, done)
	}
	var refused *wire.Error
	if errors.As(err, &refused) && refused.Code == wire.ProducerFenced {
		err = nil
	}
	return errors.Join(err, p.Close(r.Ctx))
}

// A producer that was fenced and did not hear of it stays fenced under the next leader, also through a node that
// forwards. The holder's retry is a duplicate there.
func TestFencedAcrossLeaderChange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		tr := newTrio(t)
		open := func(node int, instance, resume uint64) *rig.Line {
			return tr.OpenLine(tr.ConnTo(node), &wire.Single{}, &wire.OpenProducer{
				Queue: "far", Producer: "svc", Want: wire.Stored(wire.Flushed), Instance: instance, Resume: resume,
			})
		}
		first := tr.leader()
		older := open((first+1)%3, 1, 0).Admitted()
		newer := open(first, 2, 0).Admitted()
		older.End(wire.ProducerFenced)
		newer.Say(1, 1, "x")
		newer.StoredAt(1, 0)
		tr.lose(first)
		second := tr.leader()
		follower := 3 - first - second
		tr.Until("the follower knows the leader", func() bool {
			return tr.members[follower].q.Leadership().Leader == tr.members[second].q.Leadership().Leader
		})
		open(follower, 1, 2).End(wire.ProducerFenced)
		newer = open(follower, 2, 2).Admitted()
		newer.Say(1, 1, "x")
		newer.StoredAt(1, 0)
		newer.Say(1, 1, "y")
		newer.Refused(1, wire.SequenceConflict)
	})
}

// A client gives up an attempt to open, at the leader or through a node that forwards. The attempt fences nobody.
func TestAbandonedOpeningFencesNobody(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		tr := newTrio(t)
		leader := tr.leader()
		open := func(node int) *rig.Line {
			return tr.OpenLine(tr.ConnTo(node), &wire.Single{}, &wire.OpenProducer{
				Queue: "far", Producer: "svc", Want: wire.Stored(wire.Flushed),
			})
		}
		p := open(leader).Admitted()
		q := tr.members[leader].q
		streams := func(n int) func() bool { return func() bool { return q.Stats().Streams == n } }
		// A stale instance that is being refused has the id's turn, so attempts wait. It does not disturb the holder.
		stale, refused := q.NewProducer(q.Leadership().Local, wire.Accepted(), nil)
		if refused != nil {
			t.Fatal(refused)
		}
		defer stale.Close()
		asks, answer := make(chan struct{}), make(chan *wire.Error)
		go func() {
			claim := engine.Claim{ID: "svc", Client: tr.Key.Fingerprint(), Instance: 7, Resume: 9}
			_, _, err := stale.Register(tr.Ctx, claim, func(context.Context, queue.Command) (queue.Effect, *wire.Error) {
				close(asks)
				return queue.Effect{}, <-answer
			})
			answer <- err
		}()
		<-asks
		for _, node := range []int{leader, (leader + 1) % 3} {
			attempt := open(node)
			p.Until("the attempt waits", streams(2))
			attempt.Stream.CancelRead(0)
			attempt.Stream.CancelWrite(0)
			p.Until("the attempt has ended", streams(1))
		}
		answer <- &wire.Error{Code: wire.Stopping}
		if err := <-answer; err == nil {
			t.Fatal("the stale instance was registered")
		}
		p.Say(1, 1, "x")
		p.StoredAt(1, 0)
	})
}
