// Package load is the workload of `bench sweep` and `bench pub`. Every broker gets its load from this code, so that the
// brokers differ only in their client library and their nodes.
//
// A driver is a process that starts one broker's cluster and is its only client. It implements Cluster and calls
// Serve.
package load

import (
	"context"
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Nodes is the number of nodes of a cluster, and of replicas of each queue.
const Nodes = 3

// Spec describes one pass.
type Spec struct {
	Bytes    int  // of each body
	JSON     bool // the bodies are those of JSONBodies, and not incompressible bytes
	InFlight int  // unanswered messages over all queues; 0 leaves the limit to each producer's default window
	Consume  bool // each queue has a consumer that settles every message

	// Only weida's driver supports Window and Rate. Both need an InFlight of 0.
	Window int     // replaces each producer's default window; latency then starts when the client accepts a message
	Rate   float64 // selects an open loop, which sends so many messages a second whether or not they are answered
	Body   []byte  // if set, every message has this body

	Warm     time.Duration // load before the measured part
	Duration time.Duration // of the measured part
	Profile  string        // if set, a driver that can write CPU profiles begins their paths with it
}

// Result holds the figures of one pass.
type Result struct {
	// Messages were acknowledged during the measured part. With consumers, at least as many were settled.
	Messages int64
	Took     time.Duration
	P50, P99 time.Duration // from the time when a message may be sent to its acknowledgement
	PerRound float64       // messages per flush round of one node; 0 if the broker does not count rounds
	Drift    float64       // the rate of the second half divided by that of the first

	Late    int64                   `json:"-"` // messages of an open loop that were sent over 1 ms after they were due
	Latency *hdrhistogram.Histogram `json:"-"` // in microseconds
}

// Rate returns the messages per second.
func (r Result) Rate() float64 { return float64(r.Messages) / r.Took.Seconds() }

// NewHistogram returns an empty histogram for latencies in microseconds, exact to three digits.
func NewHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, timeout.Microseconds(), 3) }

// Cluster is a running broker with its queues.
type Cluster interface {
	// Pids returns the process ids of the nodes.
	Pids() []int
	// Open opens a producer on each queue. For a pass with consumers, it empties each queue and opens a consumer on it.
	Open(ctx context.Context, s Spec, e Events) (Session, error)
}

// Events receives what a session reports. Its functions may be called concurrently.
type Events struct {
	Settled func() // a consumer has read a whole body and accepted the message
	Failed  func(error)
	Timed   func(time.Duration) // in a pass with a Window: a message's latency, as its producer has measured it
}

// Session holds the producers and consumers of one pass.
type Session interface {
	// Send publishes a body that never changes. Unless Send fails, it calls done once. The error for done is nil only if
	// the broker acknowledged the message as replicated.
	Send(ctx context.Context, queue int, body []byte, done func(error)) error
	// Verify asks the nodes whether they stored exactly the published messages, and whether they stored a settle for each
	// one if the pass has consumers. It returns the flush rounds of all nodes since Open, or 0 if they are not counted.
	Verify(ctx context.Context, published int64) (rounds float64, err error)
	// Close closes the producers and consumers.
	Close() error
}

// Count returns how much a counter of messages rises in d. It goes on after d until the rise is at least least, so a
// machine that stalls for all of d gives a low rate instead of none. It fails if the counter stands still for a minute.
func Count(ctx context.Context, d time.Duration, least int64, counter func() int64) (r Result, err error) {
	began, before := time.Now(), counter()
	if err := Pause(ctx, d); err != nil {
		return r, err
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
