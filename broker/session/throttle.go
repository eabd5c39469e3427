package session

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// Estimates of the CPU time of work that stores or settles no message. Only their order of magnitude matters.
const (
	streamCost     = 150 * time.Microsecond // opening a stream
	messageCost    = 10 * time.Microsecond  // sending a message that is not settled
	byteCost       = 3 * time.Nanosecond    // each inline byte of such a message
	decodeCost     = time.Nanosecond        // each stated byte of a compressed body that is invalid
	redeliveryCost = 25 * time.Microsecond  // a delivery that returns to the queue
	extendCost     = 24 * time.Microsecond  // an extension, or a stale settle of a lease
	faultCost      = time.Millisecond       // extra, for a stream that a correct client would not have opened
	noopCost       = 2 * time.Microsecond   // a frame without effect
)

const (
	// noopFrames is how many frames without effect are charged together.
	noopFrames = 64
	// trickleWait is the pause between the reads of a frame that arrives in tiny pieces.
	trickleWait = 200 * time.Millisecond
	// throttleBurst is the CPU time that an idle key may use without waiting.
	throttleBurst = 5 * time.Millisecond / ThrottleShare
	// throttleDebtMax limits the CPU time that chargeLater leaves unpaid. Paying it takes two seconds.
	throttleDebtMax = 2 * time.Second / ThrottleShare
)

// throttle limits a client key to a quarter of a CPU for opening streams, peeking and releasing. Publishes, and
// deliveries that are settled, are free. See also usesLeases.
type throttle struct {
	mu      sync.Mutex    // makes a charge of several reservations atomic
	limiter *rate.Limiter // one token is a nanosecond of CPU time
}

func newThrottle() *throttle {
	return &throttle{limiter: rate.NewLimiter(rate.Limit(time.Second/ThrottleShare), int(throttleBurst))}
}

// charge records work, and returns how long the key must wait for it.
func (t *throttle) charge(cost time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reserve(time.Now(), cost)
}

// chargeLater records work that the key's next request waits for. The debt is limited, because returned messages may
// have been delivered over a long time, and a client that lost its connection must be able to resume.
func (t *throttle) chargeLater(cost time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if debt := throttleBurst - time.Duration(t.limiter.TokensAt(now)); debt < throttleDebtMax {
		t.reserve(now, min(cost, throttleDebtMax-debt))
	}
}

// reserve takes cost in parts, because the limiter refuses a reservation above its burst.
func (t *throttle) reserve(now time.Time, cost time.Duration) time.Duration {
	for ; cost > throttleBurst; cost -= throttleBurst {
		t.limiter.ReserveN(now, int(throttleBurst))
	}
	return t.limiter.ReserveN(now, int(cost)).DelayFrom(now).Round(time.Microsecond)
}

// pay records work and waits for it, or until ctx ends.
func (t *throttle) pay(ctx context.Context, cost time.Duration) { wait.Sleep(ctx, t.charge(cost)) }

// blame charges a key for a stream that ends by the client's fault. An error that a correct client retries, such as a
// queue without a leader, is free.
func (t *throttle) blame(code wire.Code) {
	if slices.Contains(faults, code) {
		t.chargeLater(faultCost)
	}
}

var faults = []wire.Code{
	wire.Malformed, wire.BadSequence, wire.NotAllowed, wire.NotOffered, wire.TooManyProducers, wire.TooManySubs,
}
