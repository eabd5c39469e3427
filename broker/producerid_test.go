package broker_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/testbed/virtual"
)

// named opens a stream of a producer with an id.
func (r *rig) named(id string) *line {
	r.T.Helper()
	return r.ask(&wire.OpenProducer{Queue: "demo", Producer: id, Want: wire.Stored(wire.Flushed)}).admitted()
}

// say publishes one message of a producer with an id.
func (l *line) say(seq, low uint64, body string) {
	l.send(&wire.Publish{Seq: seq, Low: low, Body: []byte(body)})
}

// storedAt expects evidence that the sequence is stored at that offset.
func (l *line) storedAt(seq, offset uint64) *wire.EvidenceFrame {
	l.T.Helper()
	e := frame[*wire.EvidenceFrame](l)
	if e.First != seq || e.Count != 1 || e.Offset != offset || !e.Evidence.Covers(wire.Stored(wire.Flushed)) {
		l.T.Fatalf("evidence %+v, want sequence %d at offset %d", e, seq, offset)
	}
	return e
}

// The same sequence again gives the evidence of the first message and never a second copy: on the same
// stream, on another one, after a restart, and when the message is settled.
func TestRetriesAreSafe(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p := r.named("p")
		if p.opened.Next != 1 || p.opened.Low > 1 {
			t.Fatalf("a new producer: %+v", p.opened)
		}
		p.say(1, 1, "one")
		first := p.storedAt(1, 0)
		p.say(1, 1, "one")
		if again := p.storedAt(1, 0); again.Term != first.Term {
			t.Errorf("term %d, then %d", first.Term, again.Term)
		}
		p.say(2, 1, "two")
		p.storedAt(2, 1)
		r.restart()
		p = r.named("p")
		if p.opened.Next != 3 {
			t.Errorf("after a restart: %+v", p.opened)
		}
		p.say(1, 1, "one")
		if again := p.storedAt(1, 0); again.Term != first.Term {
			t.Errorf("term %d, then %d after a restart", first.Term, again.Term)
		}
		c := r.consumer("s", 10)
		one := c.get(0, 1, "one")
		c.get(1, 1, "two")
		c.settle(one, wire.Accept, wire.OK)
		p.say(1, 1, "one")
		p.storedAt(1, 0)
		p.say(3, 1, "three")
		p.storedAt(3, 2)
		if d := c.get(2, 1, "three"); d.Producer != "p" || d.Seq != 3 {
			t.Errorf("delivered %+v", d)
		}
	})
}

// Below the lowest unresolved sequence nothing is remembered, and nothing is guessed.
func TestRetiredSequences(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p := r.named("p")
		p.say(1, 1, "one")
		p.storedAt(1, 0)
		p.say(2, 2, "two")
		p.storedAt(2, 1)
		p.say(1, 1, "one")
		p.refused(1, wire.SequenceRetired)
		p.say(2+queue.SequencesMax, 2, "far")
		p.refused(2+queue.SequencesMax, wire.SequenceTooFar)
		p.say(0, 0, "none")
		p.refused(0, wire.BadSequence)
		p.say(5, 6, "above itself")
		p.refused(5, wire.BadSequence)
		if again := r.named("p"); again.opened.Low != 2 || again.opened.Next != 3 {
			t.Errorf("%+v", again.opened)
		}
	})
}

// An id belongs to the identity that used it first.
func TestProducerIdsAreBound(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		other, err := endpoint.NewIdentity("other")
		must(t, err)
		r := newRig(t, func(c *broker.Config) {
			roles := map[endpoint.Fingerprint]endpoint.Role{other.Fingerprint(): endpoint.RoleClient}
			c.Trust = c.Trust.With(roles)
		})
		p := r.named("p")
		p.say(1, 1, "one")
		p.storedAt(1, 0)
		mine := r.Key
		r.Key = other
		r.ask(&wire.OpenProducer{Queue: "demo", Producer: "p", Want: wire.Accepted()}).end(wire.ProducerOwned)
		r.ask(&wire.Retire{Queue: "demo", Producer: "p"}).end(wire.ProducerOwned)
		r.Key = mine
		frame[*wire.Done](r.ask(&wire.Retire{Queue: "demo", Producer: "p"}))
		p.say(2, 2, "two") // the stream's registration is gone
		p.refused(2, wire.UnknownProducer)
		r.Key = other
		if taken := r.named("p"); taken.opened.Next != 2 {
			t.Errorf("a retired id does not continue: %+v", taken.opened)
		}
	})
}

// atEachVersion runs a test on one node at cluster version 1 and at 2.
func atEachVersion(t *testing.T, test func(t *testing.T, r *rig, version uint32)) {
	for version := uint32(1); version <= engine.ClaimsVersion; version++ {
		virtual.Run(t, fmt.Sprint("version ", version), func(t *testing.T) {
			r := newRig(t, atVersion(version))
			r.Until("the version is in effect", func() bool { return broker.ClusterVersionOf(r.Nodes[0]) == version })
			test(t, r, version)
		})
	}
}

// instance opens a stream of the producer svc for an instance, and leaves the answer unread.
func (r *rig) instance(instance, resume uint64) *line {
	r.T.Helper()
	return r.ask(&wire.OpenProducer{
		Queue: "demo", Producer: "svc", Want: wire.Stored(wire.Flushed), Instance: instance, Resume: resume,
	})
}

// A client that names no instance loses its stream to the next one that opens the id.
func TestNewerRegistrationFencesOlder(t *testing.T) {
	t.Parallel()
	atEachVersion(t, func(t *testing.T, r *rig, version uint32) {
		older := r.named("svc")
		older.say(1, 1, "x")
		older.storedAt(1, 0)
		newer := r.named("svc")
		newer.say(1, 1, "x") // a retry
		newer.storedAt(1, 0)
		newer.say(2, 2, "x")
		newer.storedAt(2, 1)
		older.end(wire.ProducerFenced)
		r.replica("demo").Read(func(s *queue.State) {
			if got, want := s.Snapshot()[0], byte(version+1); got != want {
				t.Errorf("the snapshot has version %d, want %d", got, want)
			}
		})
	})
}

func TestKnownSequenceWithOtherBody(t *testing.T) {
	t.Parallel()
	atEachVersion(t, func(_ *testing.T, r *rig, _ uint32) {
		p := r.named("svc")
		p.say(1, 1, "one")
		p.storedAt(1, 0)
		big := pattern(100_000)
		p.putLarge(2, big)
		p.storedAt(2, 1)
		r.restart()
		p = r.named("svc")
		p.say(1, 1, "two")
		p.refused(1, wire.SequenceConflict)
		p.send(&wire.Publish{Seq: 1, Low: 1, Want: wire.Accepted(), Body: []byte("two")})
		p.refused(1, wire.SequenceConflict)
		p.say(1, 1, "one")
		p.storedAt(1, 0)
		p.putLarge(2, big)
		p.storedAt(2, 1)
		big[0]++
		p.putLarge(2, big)
		p.refused(2, wire.SequenceConflict)
	})
}

func TestAcceptedAfterRetire(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p := r.named("svc")
		frame[*wire.Done](r.ask(&wire.Retire{Queue: "demo", Producer: "svc"}))
		p.send(&wire.Publish{Seq: 1, Low: 1, Want: wire.Accepted()})
		p.refused(1, wire.UnknownProducer)
	})
}

// A fenced instance cannot come back, and its attempt leaves the holder alone.
func TestFencedInstanceStaysFenced(t *testing.T) {
	t.Parallel()
	atEachVersion(t, func(_ *testing.T, r *rig, version uint32) {
		older := r.instance(1, 0).admitted()
		newer := r.instance(2, 0).admitted()
		older.end(wire.ProducerFenced)
		r.instance(1, 1).end(wire.ProducerFenced)
		newer.say(1, 1, "x")
		newer.storedAt(1, 0)

		again := r.instance(2, 2).admitted()
		newer.end(wire.LeaderChanged) // its own instance replaced it, so the client may go on
		again.say(1, 1, "x")
		again.storedAt(1, 0)

		r.restart()
		r.instance(1, 1).end(wire.ProducerFenced)
		if version >= engine.ClaimsVersion { // it had sent sequence 1 too, and only the log tells whose is stored
			r.instance(1, 2).end(wire.ProducerFenced)
		}
		again = r.instance(2, 2).admitted()
		again.say(1, 1, "x")
		again.storedAt(1, 0)
	})
}

// A queue that has forgotten a producer would store its retries a second time.
func TestResumeOfForgottenProducer(t *testing.T) {
	t.Parallel()
	atEachVersion(t, func(_ *testing.T, r *rig, _ uint32) {
		r.instance(1, 0).admitted().say(1, 1, "x")
		frame[*wire.Done](r.ask(&wire.Retire{Queue: "demo", Producer: "svc"}))
		r.instance(1, 2).end(wire.UnknownProducer)
	})
}

// Producers take one id from each other under load. Each ok has an offset of its own, and nothing else is stored.
func TestSharedIDUnderLoad(t *testing.T) {
	t.Parallel()
	atEachVersion(t, func(t *testing.T, r *rig, _ uint32) {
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
		q := r.replica("demo")
		q.Read(func(s *queue.State) {
			if n := s.Counts().In; n == 0 || n != uint64(len(offsets)) {
				t.Errorf("%d messages are stored, and %d were ok", n, len(offsets))
			}
		})
		r.Until("no stream holds the id", func() bool { return q.Stats().Streams == 0 })
	})
}

func publishUntilFenced(r *rig, c *client.Client, done func(client.Result)) error {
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
		open := func(node int, instance, resume uint64) *line {
			return tr.line(tr.dialNode(node), &wire.Single{}, &wire.OpenProducer{
				Queue: "far", Producer: "svc", Want: wire.Stored(wire.Flushed), Instance: instance, Resume: resume,
			})
		}
		first := tr.leader()
		older := open((first+1)%3, 1, 0).admitted()
		newer := open(first, 2, 0).admitted()
		older.end(wire.ProducerFenced)
		newer.say(1, 1, "x")
		newer.storedAt(1, 0)
		tr.lose(first)
		second := tr.leader()
		follower := 3 - first - second
		tr.Until("the follower knows the leader", func() bool {
			return tr.members[follower].q.Leadership().Leader == tr.members[second].q.Leadership().Leader
		})
		open(follower, 1, 2).end(wire.ProducerFenced)
		newer = open(follower, 2, 2).admitted()
		newer.say(1, 1, "x")
		newer.storedAt(1, 0)
		newer.say(1, 1, "y")
		newer.refused(1, wire.SequenceConflict)
	})
}

// A client gives up an attempt to open, at the leader or through a node that forwards. The attempt fences nobody.
func TestAbandonedOpeningFencesNobody(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		tr := newTrio(t)
		leader := tr.leader()
		open := func(node int) *line {
			return tr.line(tr.dialNode(node), &wire.Single{}, &wire.OpenProducer{
				Queue: "far", Producer: "svc", Want: wire.Stored(wire.Flushed),
			})
		}
		p := open(leader).admitted()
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
			attempt.stream.CancelRead(0)
			attempt.stream.CancelWrite(0)
			p.Until("the attempt has ended", streams(1))
		}
		answer <- &wire.Error{Code: wire.Stopping}
		if err := <-answer; err == nil {
			t.Fatal("the stale instance was registered")
		}
		p.say(1, 1, "x")
		p.storedAt(1, 0)
	})
}

// Below cluster version 5 a retired id starts again, because older nodes cannot read the command with a tombstone.
func TestRetireBelowDeliveryVersion(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const version = wire.DeliveryVersion - 1
		r := newRig(t, atVersion(version))
		p := r.named("p")
		p.say(1, 1, "one")
		p.storedAt(1, 0)
		frame[*wire.Done](r.ask(&wire.Retire{Queue: "demo", Producer: "p"}))
		if again := r.named("p"); again.opened.Next != 1 {
			t.Errorf("the id opens as %+v", again.opened)
		}
	})
}
