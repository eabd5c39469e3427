package engine

import (
	"context"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// After a change of leader, a producer may return before the consumers do. A maximum length or a short time to live
// would then drop or refuse messages for which a consumer has room. Such messages wait for the consumers.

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
func (p *Producer) AwaitsConsumers(f *wire.Publish) bool {
	if p.returning.below == 0 {
		return false
	}
	if !p.q.o.Clock.Now().Before(p.returning.until) {
		p.returning = returningConsumers{}
		return false
	}
	policy, counts := p.q.Delivery(), p.q.Counts()
	short := func(ms uint64) bool { return ms != 0 && ms <= millis(returnWait) }
	return short(f.TTL) || short(millis(time.Duration(policy.TTL))) ||
		policy.TTLZero || policy.MaxLengthZero || policy.MaxLengthBytesZero ||
		policy.MaxLength != 0 && counts.Ready+burstMessages > policy.MaxLength ||
		policy.MaxLengthBytes != 0 && counts.Bytes+burstBytes > policy.MaxLengthBytes
}

// AwaitConsumers waits until the consumers of the previous leader have returned with their credit. It gives up after a
// short time, or when ctx ends. Later messages do not wait.
func (p *Producer) AwaitConsumers(ctx context.Context) {
	r, clock := p.returning, p.q.o.Clock
	p.returning = returningConsumers{}
	for ctx.Err() == nil && !p.over() && clock.Now().Before(r.until) {
		var away, full bool
		if p.q.Read(func(s *queue.State) { away, full = s.Returning(r.below) }); !away && !full {
			return
		}
		if end := clock.Now().Add(creditWait); !away && end.Before(r.until) {
			r.until = end
		}
		polled := make(chan struct{})
		clock.AfterFunc(returnPoll, func() { close(polled) })
		<-polled
	}
}
