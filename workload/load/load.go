// Package load measures the throughput and the latency of a broker. Every broker gets its load from this code, so that
// the brokers differ only in their client library and their nodes.
//
// The subfolders have the clients: weidaload, amqpload and natsload.
package load

import (
	"context"
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// The defaults of Spec.InFlight, and the body size from which the second applies.
const (
	inFlightSmall = 256
	inFlightLarge = 32
	largeBodyMin  = 16 << 10
)

// MarkLine is what `weida bench --disposable` writes to standard error at the start and at the end of a measured part.
const MarkLine = "mark"

// InFlightMax limits Spec.InFlight.
const InFlightMax = 1 << 16

// InFlightFor returns the default of Spec.InFlight for a body size.
func InFlightFor(bytes int) int {
	if bytes < largeBodyMin {
		return inFlightSmall
	}
	return inFlightLarge
}

// WarmUpFor lengthens a warm-up by as much again for every 80 queues, up to 10,000. Each queue needs some dozens of
// messages before its rate is steady.
func WarmUpFor(queues int, base time.Duration) time.Duration {
	return base + base*time.Duration(min(queues, 10_000))/80
}

// PooledWarmUpFor is WarmUpFor for queues in pools, which have no logs of their own to fill.
func PooledWarmUpFor(queues int, base time.Duration) time.Duration {
	return base + base*time.Duration(queues)/4000
}

// Spec describes one pass.
type Spec struct {
	Bytes    int  // of each body
	InFlight int  // unanswered messages over all queues; 0 in an open loop
	Consume  bool // each queue has a consumer that settles every message

	Rate float64 // selects an open loop, which sends so many messages a second whether or not they are answered

	Warm     time.Duration // load before the measured part
	Duration time.Duration // of the measured part
	// MessagesMax, unless it is 0, limits the messages of the pass. The warm-up and each half of the measured part end
	// early when they have had three tenths of them.
	MessagesMax int64
}

// Result holds the figures of one pass.
type Result struct {
	// Messages were acknowledged during the measured part. With consumers, at least as many were settled.
	Messages  int64
	Took      time.Duration
	P50, P99  time.Duration // from the time when a message may be sent to its acknowledgement
	Mean, Max time.Duration
	Drift     float64 // the rate of the second half divided by that of the first
}

// Rate returns the messages per second.
func (r Result) Rate() float64 { return float64(r.Messages) / r.Took.Seconds() }

// newHistogram returns an empty histogram for latencies in microseconds, exact to three digits.
func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, timeout.Microseconds(), 3) }

// Cluster is a running broker with its queues.
type Cluster interface {
	// Open opens a producer on each queue. For a pass with consumers, it empties each queue and opens a consumer on it.
	Open(ctx context.Context, s Spec, e Events) (Session, error)
}

// Events receives what a session reports. Its functions may be called concurrently.
type Events struct {
	Settled func() // a consumer has read a whole body and accepted the message
	Failed  func(error)
}

// Session holds the producers and consumers of one pass.
type Session interface {
	// Send publishes a body that never changes. Unless Send fails, it calls done once. The error for done is nil only if
	// the broker acknowledged the message as replicated.
	Send(ctx context.Context, queue int, body []byte, done func(error)) error
	// Verify asks the nodes whether they stored exactly the published messages, and whether they stored a settle for each
	// one if the pass has consumers.
	Verify(ctx context.Context, published int64) error
	// Close closes the producers and consumers.
	Close() error
}

// countUntil returns how much a counter of messages rises in d, or until early yields a value. It then goes on until
// the rise is at least least, so a machine that stalls for all of d gives a low rate instead of none. It fails if the
// counter stands still for a minute.
func countUntil(ctx context.Context, d time.Duration, early <-chan struct{}, least int64, counter func() int64) (
	r Result, err error,
) {
	began, before := time.Now(), counter()
	select {
	case <-time.After(d):
	case <-early:
	case <-ctx.Done():
		return r, context.Cause(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(timeout, cancel)
	defer stalled.Stop()
	err = Await(ctx, func() error {
		rise := counter() - before
		if rise > r.Messages {
			stalled.Reset(timeout)
		}
		r.Messages = rise
		if rise < least {
			return fmt.Errorf("only %d of %d messages were complete, and no further one within %v", rise, least, timeout)
		}
		return nil
	})
	r.Took = time.Since(began)
	return r, err
}

// Await calls check until it returns nil. If ctx ends first, Await returns check's last error.
func Await(ctx context.Context, check func() error) error {
	for delay := time.Millisecond; ; delay = min(2*delay, 100*time.Millisecond) {
		err := check()
		if err == nil || Pause(ctx, delay) != nil {
			return err
		}
	}
}

// Pause sleeps, unless ctx ends.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
