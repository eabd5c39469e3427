package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/segment"
)

// atEachVersion runs a test on one node at cluster version 1 and at 2.
func atEachVersion(t *testing.T, test func(t *testing.T, r *rig, version uint32)) {
	for version := uint32(1); version <= engine.ClaimsVersion; version++ {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			r := newRig(t, func(c *Config) { c.versionLimit = version })
			r.until("the version is in effect", func() bool { return r.node.cluster.Version() == version })
			test(t, r, version)
		})
	}
}

// instance opens a stream of the producer svc for an instance, and leaves the answer unread.
func (r *rig) instance(instance, resume uint64) *line {
	r.t.Helper()
	return r.line(r.dial(), &wire.OpenProducer{
		Queue: "demo", Producer: "svc", Want: wire.Stored(wire.Flushed), Instance: instance, Resume: resume,
	})
}

func (l *line) admitted() *line {
	l.t.Helper()
	l.opened = frame[*wire.Opened](l)
	return l
}

// A client that names no instance loses its stream to the next one that opens the id.
func TestNewerRegistrationFencesOlder(t *testing.T) {
	atEachVersion(t, func(t *testing.T, r *rig, version uint32) {
		older := r.named("svc")
		older.say(1, 1, "x")
		older.stands(1, 0)
		newer := r.named("svc")
		newer.say(1, 1, "x") // a retry
		newer.stands(1, 0)
		newer.say(2, 2, "x")
		newer.stands(2, 1)
		older.end(wire.ProducerFenced)
		r.node.lookup("demo").Read(func(s *queue.State) {
			if got, want := s.Snapshot()[0], byte(version+1); got != want {
				t.Errorf("the snapshot has version %d, want %d", got, want)
			}
		})
	})
}

func TestKnownSequenceWithOtherBody(t *testing.T) {
	atEachVersion(t, func(_ *testing.T, r *rig, _ uint32) {
		p := r.named("svc")
		p.say(1, 1, "one")
		p.stands(1, 0)
		big := pattern(100_000)
		r.filled(fill(p.large(2, uint64(len(big))), uint64(len(big)), big, segment.DigestOf(big)))
		p.stands(2, 1)
		r.close()
		r.open()
		p = r.named("svc")
		p.say(1, 1, "two")
		p.refused(1, wire.SequenceConflict)
		p.send(&wire.Publish{Seq: 1, Low: 1, Want: wire.Accepted(), Body: []byte("two")})
		p.refused(1, wire.SequenceConflict)
		p.say(1, 1, "one")
		p.stands(1, 0)
		r.filled(fill(p.large(2, uint64(len(big))), uint64(len(big)), big, segment.DigestOf(big)))
		p.stands(2, 1)
		big[0]++
		r.filled(fill(p.large(2, uint64(len(big))), uint64(len(big)), big, segment.DigestOf(big)))
		p.refused(2, wire.SequenceConflict)
	})
}

func TestAcceptedAfterRetire(t *testing.T) {
	r := newRig(t, nil)
	p := r.named("svc")
	frame[*wire.Done](r.line(r.dial(), &wire.Retire{Queue: "demo", Producer: "svc"}))
	p.send(&wire.Publish{Seq: 1, Low: 1, Want: wire.Accepted()})
	p.refused(1, wire.UnknownProducer)
}

// A fenced instance cannot come back, and its attempt leaves the holder alone.
func TestFencedInstanceStaysFenced(t *testing.T) {
	atEachVersion(t, func(_ *testing.T, r *rig, version uint32) {
		older := r.instance(1, 0).admitted()
		newer := r.instance(2, 0).admitted()
		older.end(wire.ProducerFenced)
		r.instance(1, 1).end(wire.ProducerFenced)
		newer.say(1, 1, "x")
		newer.stands(1, 0)

		again := r.instance(2, 2).admitted()
		newer.end(wire.LeaderChanged) // its own instance replaced it, so the client may go on
		again.say(1, 1, "x")
		again.stands(1, 0)

		r.close()
		r.open()
		r.instance(1, 1).end(wire.ProducerFenced)
		if version >= engine.ClaimsVersion { // it had sent sequence 1 too, and only the log tells whose is stored
			r.instance(1, 2).end(wire.ProducerFenced)
		}
		again = r.instance(2, 2).admitted()
		again.say(1, 1, "x")
		again.stands(1, 0)
	})
}

// A queue that has forgotten a producer would store its retries a second time.
func TestResumeOfForgottenProducer(t *testing.T) {
	atEachVersion(t, func(_ *testing.T, r *rig, _ uint32) {
		r.instance(1, 0).admitted().say(1, 1, "x")
		frame[*wire.Done](r.line(r.dial(), &wire.Retire{Queue: "demo", Producer: "svc"}))
		r.instance(1, 2).end(wire.UnknownProducer)
	})
}

// Producers take one id from each other under load. Each ok has an offset of its own, and nothing else is stored.
func TestSharedIDUnderLoad(t *testing.T) {
	atEachVersion(t, func(t *testing.T, r *rig, _ uint32) {
		c, err := client.Dial(r.ctx, client.Options{
			Addrs: []string{r.node.Addr().String()}, Identity: r.client, Trust: r.trust,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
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
		q := r.node.lookup("demo")
		q.Read(func(s *queue.State) {
			if n := s.Counts().In; n == 0 || n != uint64(len(offsets)) {
				t.Errorf("%d messages are stored, and %d were ok", n, len(offsets))
			}
		})
		r.until("no stream holds the id", func() bool { return q.Stats().Streams == 0 })
	})
}

func publishUntilFenced(r *rig, c *client.Client, done func(client.Result)) error {
	p, err := c.Producer(r.ctx, "demo", client.ProducerOptions{ID: "svc", Want: wire.Stored(wire.Written), Window: 32})
	if err != nil {
		return err
	}
	for i := 0; i < 300 && err == nil; i++ {
		err = p.Send(r.ctx, client.Message{Bytes: []byte("x")}, done)
	}
	var refused *wire.Error
	if errors.As(err, &refused) && refused.Code == wire.ProducerFenced {
		err = nil
	}
	return errors.Join(err, p.Close(r.ctx))
}

// A producer that was fenced and did not hear of it stays fenced under the next leader, also through a node that
// forwards. The holder's retry is a duplicate there.
func TestFencedAcrossLeaderChange(t *testing.T) {
	tr := newTrio(t)
	open := func(node int, instance, resume uint64) *line {
		r := &rig{t: t, ctx: tr.ctx, client: tr.dial.Identity, trust: tr.dial.Trust, node: tr.seats[node].node}
		return r.line(r.dial(), &wire.Single{}, &wire.OpenProducer{
			Queue: "far", Producer: "svc", Want: wire.Stored(wire.Flushed), Instance: instance, Resume: resume,
		})
	}
	first := tr.leader()
	older := open((first+1)%3, 1, 0).admitted()
	newer := open(first, 2, 0).admitted()
	older.end(wire.ProducerFenced)
	newer.say(1, 1, "x")
	newer.stands(1, 0)
	tr.lose(first)
	second := tr.leader()
	follower := 3 - first - second
	for tr.seats[follower].q.Leadership().Leader != tr.seats[second].q.Leadership().Leader && tr.ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	open(follower, 1, 2).end(wire.ProducerFenced)
	newer = open(follower, 2, 2).admitted()
	newer.say(1, 1, "x")
	newer.stands(1, 0)
	newer.say(1, 1, "y")
	newer.refused(1, wire.SequenceConflict)
}

// A client gives up an attempt to open, at the leader or through a node that forwards. The attempt fences nobody.
func TestAbandonedOpeningFencesNobody(t *testing.T) {
	tr := newTrio(t)
	leader := tr.leader()
	open := func(node int) *line {
		r := &rig{t: t, ctx: tr.ctx, client: tr.dial.Identity, trust: tr.dial.Trust, node: tr.seats[node].node}
		return r.line(r.dial(), &wire.Single{}, &wire.OpenProducer{
			Queue: "far", Producer: "svc", Want: wire.Stored(wire.Flushed),
		})
	}
	p := open(leader).admitted()
	q := tr.seats[leader].q
	streams := func(n int) func() bool { return func() bool { return q.Stats().Streams == n } }
	// A stale instance that is being refused has the id's turn, so attempts wait. It does not disturb the holder.
	stale, refused := q.NewProducer(q.Leadership().Local, wire.Accepted(), nil)
	if refused != nil {
		t.Fatal(refused)
	}
	defer stale.Close()
	asks, answer := make(chan struct{}), make(chan *wire.Error)
	go func() {
		claim := engine.Claim{ID: "svc", Client: tr.dial.Identity.Fingerprint(), Instance: 7, Resume: 9}
		_, _, err := stale.Register(tr.ctx, claim, func(context.Context, queue.Command) (queue.Effect, *wire.Error) {
			close(asks)
			return queue.Effect{}, <-answer
		})
		answer <- err
	}()
	<-asks
	for _, node := range []int{leader, (leader + 1) % 3} {
		attempt := open(node)
		p.until("the attempt waits", streams(2))
		attempt.stream.CancelRead(0)
		attempt.stream.CancelWrite(0)
		p.until("the attempt has ended", streams(1))
	}
	answer <- &wire.Error{Code: wire.Stopping}
	<-answer
	p.say(1, 1, "x")
	p.stands(1, 0)
}
