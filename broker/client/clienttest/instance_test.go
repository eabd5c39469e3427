//go:build full

package clienttest_test

import (
	"errors"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// sendOne sends a message and returns where its result arrives.
func sendOne(s *script, p *client.Producer, seq uint64) <-chan client.Result {
	s.t.Helper()
	done := make(chan client.Result, 1)
	must(s.t, p.Send(s.ctx, client.Message{Seq: seq}, func(r client.Result) { done <- r }))
	return done
}

func expectFenced(s *script, p *client.Producer) {
	s.t.Helper()
	var refused *wire.Error
	if err := p.Send(s.ctx, client.Message{}, nil); !errors.As(err, &refused) || refused.Code != wire.ProducerFenced {
		s.t.Errorf("the next message: %v", err)
	}
}

// A fenced stream has answered all that it read, and the producer does not connect again.
func TestFencedProducerEnds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		p, b := s.reconnecting()
		done := sendOne(s, p, 0)
		b.publish(1)
		b.send(&wire.ErrorFrame{Code: wire.ProducerFenced})
		if r := <-done; r.Outcome != client.Refused || r.Err.Code != wire.ProducerFenced {
			t.Errorf("%+v", r)
		}
		expectFenced(s, p)
	})
}

// A restarted program repeats sequences. A refusal is then definite only if the queue looked the sequence up.
func TestRefusedRepetitionOfEarlierProducer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		p, b := s.opened(client.ProducerOptions{ID: "p1", Want: written, Patience: -1}, knows(1, 3))
		for _, c := range []struct {
			seq  uint64
			code wire.Code
			want client.Outcome
		}{
			{1, wire.DiskFull, client.Indeterminate}, {2, wire.QueueFull, client.Refused}, {3, wire.DiskFull, client.Refused},
		} {
			done := sendOne(s, p, c.seq)
			b.publish(c.seq)
			b.send(&wire.Refused{Seq: c.seq, Code: c.code})
			if r := <-done; r.Outcome != c.want {
				t.Errorf("sequence %d refused with %v: %+v", c.seq, c.code, r)
			}
		}
		b.close()
		if err := p.Close(s.ctx); err != nil {
			t.Error(err)
		}
	})
}

// A producer without an id keeps its instance and counts its streams.
func TestProducerWithoutIDNumbersItsStreams(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		p, b := s.opened(client.ProducerOptions{Want: written, Patience: testTimeout}, knows(0, 0))
		done := sendOne(s, p, 0)
		b.publish(1)
		reopen := func() wire.OpenProducer {
			b.send(&wire.ErrorFrame{Code: wire.LeaderChanged}, &wire.Done{})
			b.close()
			var f wire.Frame
			b, f = s.accept()
			open, ok := f.(*wire.OpenProducer)
			if !ok {
				t.Fatalf("opened again with %+v", f)
			}
			return *open
		}
		second := reopen()
		b.send(knows(0, 0))
		b.publish(1)
		third := reopen()
		if second.Instance == 0 || third.Instance != second.Instance || second.Resume != 1 || third.Resume != 2 {
			t.Errorf("opened with %+v, and then with %+v", second, third)
		}
		b.send(&wire.ErrorFrame{Code: wire.NotAllowed})
		if r := <-done; r.Outcome != client.Refused {
			t.Errorf("%+v", r)
		}
	})
}
