package engine

import (
	"context"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// After a change of leader, a producer may return before the consumers do. A maximum length or a short time to live
// would then drop or refuse messages for which a consumer has room. Such messages wait for the consumers. So do those
// that one consumer releases before the others have returned.

const (
	// returnWait is how long after the beginning of a leader term messages may wait.
	returnWait = time.Second
	// creditWait limits their wait for the credit of consumers that have returned. A busy consumer grants none.
	creditWait = 250 * time.Millisecond
	returnPoll = 2 * time.Millisecond
	// A maximum length is at risk if the queue is within this many messages or bytes of it.
	burstMessages, burstBytes = 10_000, 16 << 20
)

// returningConsumers describes the consumers that a leader term has taken over. The zero value has none.
type returningConsumers struct {
	below uint64 // their sessions are below this number until they return
	until time.Time
}

// AwaitsConsumers reports whether AwaitConsumers must be called before a message is admitted.
func (p *Producer) AwaitsConsumers(f *wire.Publish) bool { return p.returning.awaited(p.q, f.TTL) }

// AwaitConsumers waits until the consumers of the previous leader have returned with their credit. It gives up after a
// short time, or when ctx ends. Later messages do not wait.
func (p *Producer) AwaitConsumers(ctx context.Context) { p.returning.await(ctx, p.q, p.over) }

// AwaitsConsumers reports whether AwaitConsumers must be called before a release is proposed.
func (c *Consumer) AwaitsConsumers() bool { return c.returning.awaited(c.q, 0) }

// AwaitConsumers is Producer.AwaitConsumers for a release.
func (c *Consumer) AwaitConsumers(ctx context.Context) {
	c.returning.await(ctx, c.q, func() bool { return wait.Closed(c.term.done) })
}

// awaited reports whether a message with a time to live, in milliseconds, must wait.
func (r *returningConsumers) awaited(q *Queue, ttl uint64) bool {
	if r.below == 0 {
		return false
	}
	if !q.o.Clock.Now().Before(r.until) {
		*r = returningConsumers{}
		return false
	}
	policy, counts := q.Delivery(), q.Counts()
	short := func(ms uint64) bool { return ms != 0 && ms <= millis(returnWait) }
	return short(ttl) || short(millis(time.Duration(policy.TTL))) ||
		policy.TTLZero || policy.MaxLengthZero || policy.MaxLengthBytesZero ||
		(policy.MaxLength != 0 && counts.Ready+burstMessages > policy.MaxLength) ||
		(policy.MaxLengthBytes != 0 && counts.Bytes+burstBytes > policy.MaxLengthBytes)
}

// await also gives up when the term is over.
func (r *returningConsumers) await(ctx context.Context, q *Queue, over func() bool) {
	below, until, clock := r.below, r.until, q.o.Clock
	*r = returningConsumers{}
	for ctx.Err() == nil && !over() && clock.Now().Before(until) {
		var away, full bool
		if q.Read(func(s *queue.State) { away, full = s.Returning(below) }); !away && !full {
			return
		}
		if end := clock.Now().Add(creditWait); !away && end.Before(until) {
			until = end
		}
		polled := make(chan struct{})
		clock.AfterFunc(returnPoll, func() { close(polled) })
		<-polled
	}
}
