package gateway

import (
	"context"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// Concurrent requests with one small message and no producer id use one producer. Their messages then travel in the
// same packets, join the same proposal, and are answered by one frame.

// joinTime is how long a request waits for a producer that another request opens. It then opens its own, so that it
// does not wait for two openings in vain.
const joinTime = 250 * time.Millisecond

// shareKey says which requests can use a producer at the same time. They wait for the same evidence, so none holds up
// the window of the others.
type shareKey struct {
	producerKey
	want   wire.Want
	within time.Duration
}

// share is the use of one producer by concurrent requests.
type share struct {
	key      shareKey
	opened   chan struct{} // closed when producer is set
	producer *producer     // nil if it could not be opened

	// guarded by Gateway.mu
	users, mostUsers int
	largest          int  // bytes of a body
	retired          bool // the producer must not be used again
}

// join adds a request to the share of its key, and starts one if there is none. The request must leave it. The share is
// nil without an error if the request has to use a producer of its own. reused is as for takeProducer.
func (g *Gateway) join(ctx context.Context, key shareKey, r *Request) (_ *share, reused bool, err error) {
	g.mu.Lock()
	s, found := g.shares[key]
	if !found {
		s = &share{key: key, opened: make(chan struct{})}
		g.shares[key] = s
	}
	s.users++
	s.mostUsers, s.largest = max(s.mostUsers, s.users), max(s.largest, len(r.Messages[0].Body))
	g.mu.Unlock()
	if !found {
		s.producer, reused, err = g.takeProducer(ctx, key.producerKey, r.Want.IsZero())
		close(s.opened)
		if err != nil {
			g.leave(s, true)
			return nil, false, err
		}
		return s, reused, nil
	}
	// A failed opening says nothing about this request, because the queue may have been created since it began.
	if !s.awaitOpened(ctx) || s.producer == nil {
		g.leave(s, false)
		return nil, false, nil
	}
	if r.Want.IsZero() && s.producer.DefaultWantExpired() {
		g.leave(s, true)
		return g.join(ctx, key, r)
	}
	return s, true, nil
}

// awaitOpened reports whether the opening has ended within joinTime.
func (s *share) awaitOpened(ctx context.Context) bool {
	if wait.Closed(s.opened) {
		return true
	}
	select {
	case <-s.opened:
		return true
	case <-time.After(joinTime):
	case <-ctx.Done():
	}
	return false
}

// leave ends a request's use of a share. With retire, no further request joins it. The last request keeps the producer
// for later, or aborts it if it is retired.
func (g *Gateway) leave(s *share, retire bool) {
	g.mu.Lock()
	s.users--
	s.retired = s.retired || retire
	last := s.users == 0
	if (last || retire) && g.shares[s.key] == s {
		delete(g.shares, s.key)
	}
	var ended []*producer
	switch {
	case !last || s.producer == nil:
	case s.retired:
		ended = append(ended, s.producer)
	default:
		s.producer.note(s.mostUsers, s.largest)
		ended = g.keepLocked(s.producer)
	}
	g.mu.Unlock()
	abortAll(ended)
}
