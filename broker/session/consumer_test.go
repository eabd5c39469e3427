package session

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// unread is a consumer whose deliveries nobody writes.
func unread() *consumer {
	c := &consumer{session: &session{server: new(Server), caller: caller{throttle: newThrottle()}}, out: newOutbox()}
	c.settled = sync.NewCond(&c.mu)
	return c
}

// A consumer that settles nothing pays for its deliveries; one that settles half of them does not.
func TestDeliveriesAheadArePaidFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const many = 10_000
		for settles, want := range map[bool]time.Duration{
			true: 0, false: (many-freeDeliveries)*messageCost*ThrottleShare - throttleBurst*ThrottleShare,
		} {
			c, began := unread(), time.Now()
			for k := range many {
				wait.Sleep(t.Context(), c.chargeAhead(&queue.Effect{Kind: queue.Assigned}))
				if settles && k%2 == 0 {
					c.Settled(wire.Settled{})
				}
			}
			if took := time.Since(began); took != want {
				t.Errorf("settles: %v; it waited %v, want %v", settles, took, want)
			}
		}
	})
}

// A key is charged for a stream that ends by its own fault, and not for an error that a correct client retries.
func TestOnlyFaultsAreBlamed(t *testing.T) {
	for code, charged := range map[wire.Code]bool{wire.Malformed: true, wire.NotReady: false, wire.LeaderChanged: false} {
		s := unread().session
		if s.lastFrame(&wire.Error{Code: code}); (s.throttle.limiter.Tokens() < float64(throttleBurst)) != charged {
			t.Errorf("%v: want the key to be charged: %v", code, charged)
		}
	}
}

// A client that guessed unread deliveries and released them could make them pile up without limit.
func TestUnwrittenDeliveriesCannotBeSettled(t *testing.T) {
	c := unread()
	c.Event(queue.Effect{Kind: queue.Assigned})
	if admitted, stale := c.admitSettle(false); admitted || !stale {
		t.Errorf("the settle is admitted: %v, stale: %v", admitted, stale)
	}
}

// A superseded consumer drops its deliveries and ends, whether or not its client reads.
func TestSupersededConsumerLetsGo(t *testing.T) {
	var aborted bool
	key := newThrottle()
	s := &session{caller: caller{throttle: key}}
	c := &consumer{session: s, wakeup: make(chan struct{}, 1), stream: stoppedStream{stopped: &aborted}}
	c.settled = sync.NewCond(&c.mu)
	for k := range uint64(1000) {
		c.Event(queue.Effect{Kind: queue.Assigned, Offset: k})
	}
	c.Event(queue.Effect{Kind: queue.Superseded})
	if len(c.events) > 0 || !aborted || c.failed() == nil || c.failed().Code != wire.Superseded {
		t.Errorf("%d deliveries are kept, stream ended: %v, because of %v", len(c.events), aborted, c.failed())
	}
	if debt := key.debt(); debt < 1000*redeliveryCost {
		t.Errorf("the key's debt is %v for 1000 returned deliveries", debt)
	}
}

// A stream that resumes keeps the deliveries for the next one if its client gives it up early, or if another stream of
// the same consumer overtakes it.
func TestUnusedStreamLeavesDeliveriesOpen(t *testing.T) {
	key := newThrottle()
	s := &session{caller: caller{throttle: key}}
	c := &consumer{session: s, wakeup: make(chan struct{}, 1), stream: noStream{}, readErr: &quic.StreamError{}}
	c.settled = sync.NewCond(&c.mu)
	if !c.expectsResume(nil) {
		t.Error("a stream that is reset before its attach is applied ends the subscription")
	}
	c.Event(queue.Effect{Kind: queue.Assigned})
	c.Event(queue.Effect{Kind: queue.ResumedElsewhere})
	if end := c.failed(); end == nil || !c.expectsResume(end) || key.debt() > 0 {
		t.Errorf("an overtaken stream ends with %v, and its key has a debt of %v", end, key.debt())
	}
}

// stoppedStream notes that its reading was stopped.
type stoppedStream struct {
	noStream
	stopped *bool
}

func (s stoppedStream) CancelRead(quic.StreamErrorCode) { *s.stopped = true }
