//go:build full

package clienttest_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func openedAt(delivered, limit uint64) *wire.Opened {
	return &wire.Opened{Offer: flushed, Delivered: delivered, Limit: limit}
}

// resumable opens a consumer with a credit of 100, on a broker that keeps its deliveries when its stream is lost.
func (s *script) resumable(offer wire.Evidence) (*client.Consumer, *side) {
	s.t.Helper()
	var k *client.Consumer
	opened := make(chan error, 1)
	go func() {
		var err error
		k, err = s.c.Consumer(s.ctx, "demo", client.ConsumerOptions{Subscription: "s", Credit: 100})
		opened <- err
	}()
	b, _ := s.accept()
	b.send(&wire.Subscribed{}, &wire.Opened{Offer: offer})
	must(s.t, <-opened)
	return k, b
}

// A durable consumer goes on although the broker has not kept its deliveries. Its unsettled ones become stale, those
// that it had not taken are dropped, and all are delivered again.
func TestConsumerResumes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		k, b := s.consumer(client.ConsumerOptions{Subscription: "s", Credit: 4}, 0, 0)
		b.credit(4)
		b.send(delivery(0, "a"), delivery(1, "b"), delivery(2, "c"))
		p := s.pull(k)
		accepted, open := p.get(0), p.get(1)
		b.credit(6)
		must(t, accepted.Accept(s.ctx))
		b.settle(0, wire.Accept, wire.OK)
		if _, err := k.Flush(s.ctx); err != nil { // so everything has come
			t.Fatal(err)
		}
		s.conn.Close()
		b = s.reopened(openedAt(3, 6))
		again := delivery(1, "b")
		again.Attempt = 2
		b.send(again)
		d := p.get(1)
		if d.Attempt != 2 {
			t.Errorf("attempt %d", d.Attempt)
		}
		refusedWith(t, open.Accept(s.ctx), wire.StaleSettle)
		read(t, d, []byte("b"))
		b.credit(8) // 4 from what was delivered before and now
		must(t, d.Release(s.ctx))
		f, ok := b.next().(*wire.Settle)
		if !ok || f.Offset != 1 || f.Attempt != 2 || f.Verb != wire.Release {
			t.Errorf("got %+v", f)
		}
		b.send(&wire.Settled{Offset: 1, Attempt: 2})
		if stale, err := k.Flush(s.ctx); err != nil || len(stale) > 0 {
			t.Errorf("Flush: %+v, %v", stale, err)
		}
		b.closes(k)
	})
}

// closes closes a consumer, with the broker ending its side.
func (b *side) closes(k *client.Consumer) {
	b.t.Helper()
	closed := make(chan bool)
	go func() { k.Close(); close(closed) }()
	b.givenUp()
	b.close()
	<-closed
}

// A settle whose response was lost may have taken effect. Flush reports it and does not hang.
func TestSettlesLostInBetween(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		k, b := s.consumer(client.ConsumerOptions{Subscription: "s", Credit: 4}, 0, 0)
		b.credit(4)
		b.send(delivery(0, "a"), delivery(1, "b"))
		p := s.pull(k)
		for offset := range uint64(2) {
			must(t, p.get(offset).Accept(s.ctx))
		}
		b.settle(0, wire.Accept, wire.OK)
		b.send(delivery(2, "c"))
		p.get(2) // so the answer before it has come
		s.conn.Close()
		b = s.reopened(openedAt(3, 4))
		stale, err := k.Flush(s.ctx)
		if err != nil || len(stale) != 1 || stale[0].Offset != 1 || stale[0].Attempt != 1 ||
			stale[0].Err.Code != wire.ConnectionLost {
			t.Errorf("Flush: %+v, %v", stale, err)
		}
		b.send(delivery(7, "c"))
		p.get(7)
		b.send(&wire.Settled{Offset: 1, Attempt: 1}) // of the stream before: not on this one
		var broke *client.ProtocolError
		p.fails(&broke)
	})
}

// The first accept may have taken effect before another consumer took the subscription, and its repeat is then stale.
// The accept that only the second stream has carried is known to have had no effect.
func TestStaleRepeatLeavesTheEffectUnknown(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		k, b := s.resumable(flushed)
		b.credit(100)
		b.send(delivery(0, "a"), delivery(1, "b"))
		p := s.pull(k)
		repeated, late := p.get(0), p.get(1)
		must(t, repeated.Accept(s.ctx))
		b.next()
		s.conn.Close()

		s.connected()
		b, _ = s.accept()
		b.send(&wire.Subscribed{Resumed: true}, openedAt(2, 100))
		b.settle(0, wire.Accept, wire.StaleSettle)
		must(t, late.Accept(s.ctx))
		b.settle(1, wire.Accept, wire.StaleSettle)
		stale, err := k.Flush(s.ctx)
		if err != nil || len(stale) != 2 || stale[0].Err.Code != wire.ConnectionLost ||
			stale[1].Err.Code != wire.StaleSettle {
			t.Errorf("Flush: %+v, %v", stale, err)
		}
	})
}

// Limit counts the deliveries that the application took, across all streams.
func TestLimitOverTwoStreams(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		k, b := s.consumer(client.ConsumerOptions{Subscription: "s", Limit: 3}, 100, 0)
		b.credit(103)
		b.send(delivery(0, "a"), delivery(1, "b"), delivery(2, "c"))
		p := s.pull(k)
		p.get(0)
		s.conn.Close()
		b = s.reopened(openedAt(103, 103))
		b.credit(105)
		b.send(delivery(1, "b"), delivery(2, "c"))
		p.get(1)
		p.get(2)
		if d, err, ok := p.next(); ok {
			t.Errorf("one more: %+v, %v", d, err)
		}
		b.closes(k)
	})
}

// An unread large body is lost with its subscription, and its message is delivered again.
func TestLargeDeliveryOverTwoStreams(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		k, b := s.consumer(client.ConsumerOptions{Subscription: "s"}, 0, 0)
		body := pattern(200_000)
		digest := digestOf(body)
		head := wire.Append(nil, &wire.BodyHead{Length: uint64(len(body))})
		b.credit(256)
		b.deliverLarge(0, body, digest, whole(head))
		p := s.pull(k)
		d := p.get(0)
		s.conn.Close()
		b = s.reopened(openedAt(1, 256))
		time.Sleep(time.Second) // the client learns that its subscription has begun again
		if _, err := io.ReadAll(d.Body()); err == nil {
			t.Error("the body was whole")
		}
		b.deliverLarge(0, body, digest, whole(head, body, digest[:]))
		read(t, p.get(0), body)
		b.closes(k)
	})
}

// A superseded consumer does not reconnect, and neither does an ephemeral one whose node stops.
func TestConsumersThatEnd(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		k, b := s.consumer(client.ConsumerOptions{Subscription: "s"}, 0, 0)
		b.send(&wire.ErrorFrame{Code: wire.Superseded})
		var refused *wire.Error
		s.pull(k).fails(&refused)
		k.Close()
		b.close()

		k, b = s.consumer(client.ConsumerOptions{}, 0, 0)
		b.send(&wire.ErrorFrame{Code: wire.Stopping})
		s.pull(k).fails(&refused)
		k.Close()
		b.close()

		s = newScript(t) // that one is left
		k, b = s.consumer(client.ConsumerOptions{Subscription: "s", Patience: time.Millisecond}, 0, 0)
		b.credit(256)
		s.gone()
		var lost *client.LostError
		p := s.pull(k)
		if _, err, ok := p.next(); !ok || !errors.As(err, &lost) || !strings.Contains(err.Error(), "reconnecting failed") {
			t.Errorf("got %v", err)
		}
		k.Close()
	})
}

// Close does not wait for a connection that is gone.
func TestConsumerClosesWhileLost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		k, b := s.consumer(client.ConsumerOptions{Subscription: "s", Patience: time.Hour}, 0, 0)
		b.credit(256)
		s.gone()
		k.Close()
		if _, err, ok := s.pull(k).next(); !ok || !errors.Is(err, client.ErrClosed) {
			t.Errorf("got %v", err)
		}
	})
}

// A consumer begins anew with its token, and loses its stream again. A power cut of a queue with one replica may have
// brought back the first subscription, which takes any settle of a missing message for a repeat.
func TestSubscriptionMayRevert(t *testing.T) {
	for name, x := range map[string]struct {
		offer    wire.Evidence
		second   wire.Subscribed // the answer to the second stream
		answered bool            // a settle of the second stream has its answer
		unknown  bool
	}{
		"one replica":         {offer: flushed, unknown: true},
		"the start is missed": {offer: flushed, second: wire.Subscribed{Resumed: true}, unknown: true},
		"the start is stored": {offer: flushed, answered: true},
		"three replicas":      {offer: wire.Replicated(3, wire.Flushed)},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			s := newScript(t)
			k, b := s.resumable(x.offer)
			reopen := func(answer *wire.Subscribed, delivered, limit uint64) {
				s.conn.Close()
				s.connected()
				b, _ = s.accept()
				b.send(answer, &wire.Opened{Offer: x.offer, Delivered: delivered, Limit: limit})
			}
			b.credit(100)

			reopen(&x.second, 0, 0)
			b.credit(100)
			b.send(delivery(10, "a"), delivery(11, "b"), delivery(12, "c"))
			p := s.pull(k)
			first, repeated, late := p.get(10), p.get(11), p.get(12)
			if x.answered {
				must(t, first.Accept(s.ctx))
				b.settle(10, wire.Accept, wire.OK)
				_, err := k.Flush(s.ctx)
				must(t, err)
			}
			must(t, repeated.Accept(s.ctx))
			b.next()

			reopen(&wire.Subscribed{Resumed: true}, 30, 130)
			b.settle(11, wire.Accept, wire.OK)
			stale, err := k.Flush(s.ctx)
			unknown := len(stale) == 1 && stale[0].Offset == 11 && stale[0].Err.Code == wire.ConnectionLost
			if err != nil || unknown != x.unknown || !unknown && len(stale) > 0 {
				t.Errorf("the repeated accept: %+v, %v", stale, err)
			}

			// The subscription does not list this delivery, and no earlier settle can have ended it.
			must(t, late.Accept(s.ctx))
			b.settle(12, wire.Accept, wire.OK)
			if stale, err := k.Flush(s.ctx); err != nil || len(stale) != 1 || stale[0].Err.Code != wire.StaleSettle {
				t.Errorf("the late accept: %+v, %v", stale, err)
			}
		})
	}
}
