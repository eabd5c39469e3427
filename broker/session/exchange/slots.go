package exchange

import (
	"sync"
	"time"
)

// A wide message may reach thousands of dormant queues. If they all opened at once, their elections would overload the
// nodes and time out. The new targets of such a message therefore take turns.
const (
	// slotsMax is how many of them may be waiting for the first answer of their queues.
	slotsMax = 128
	// slotTime is the longest that one counts, so that unavailable queues do not stop the others.
	slotTime = 2 * time.Second
)

// takeSlot waits for the target's turn, at which its patience begins. It returns the function that ends the turn.
func (t *target) takeSlot() (free func()) {
	select {
	case t.router.slots <- struct{}{}:
	case <-t.router.ctx.Done():
		return func() {}
	}
	t.renewPatience(time.Now())
	release := func() { <-t.router.slots }
	timer := time.AfterFunc(slotTime, release)
	return sync.OnceFunc(func() {
		if timer.Stop() {
			release()
		}
	})
}
