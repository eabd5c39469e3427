package broker

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// unread is a consumer whose deliveries nobody writes.
func unread() *consumer {
	c := &consumer{session: &session{node: new(Node), caller: caller{brake: new(brake)}}, out: newOutbox()}
	c.room = sync.NewCond(&c.mu)
	return c
}

// A consumer that settles nothing pays for its deliveries; one that settles half of them does not.
func TestDeliveriesAheadArePaidFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const many = 10_000
		for settles, want := range map[bool]time.Duration{
			true: 0, false: (many-aheadFree)*messageCost*brakeShare - brakeSlack,
		} {
			c, began := unread(), time.Now()
			for k := range many {
				linger(t.Context(), c.chargeAhead(&queue.Effect{Kind: queue.Assigned}))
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

// A key owes for a stream that ends by its own fault, and not for one that it is right to try again.
func TestOnlyFaultsAreBlamed(t *testing.T) {
	for code, owes := range map[wire.Code]bool{wire.Malformed: true, wire.NotReady: false, wire.LeaderChanged: false} {
		s := unread().session
		if s.ending(&wire.Error{Code: code}); s.brake.paid.IsZero() == owes {
			t.Errorf("%v: the key is to owe: %v", code, owes)
		}
	}
}

// Who guesses deliveries that it does not read, and releases them, would have more and more of them pile up.
func TestUnwrittenDeliveriesCannotBeSettled(t *testing.T) {
	c := unread()
	c.Event(queue.Effect{Kind: queue.Assigned})
	if room, stale := c.settleRoom(false); room || !stale {
		t.Errorf("a settle has room: %v, is stale: %v", room, stale)
	}
}
