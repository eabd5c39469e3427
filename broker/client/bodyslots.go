package client

import (
	"context"
	"slices"
	"sync"

	"weida/broker/endpoint"
	"weida/broker/endpoint/transport"
)

// bodyReserve is how many of a connection's body streams a single queue leaves to the others.
const bodyReserve = endpoint.BodyStreamsMax / 4

// bodySlots shares the body streams of a connection among its queues. A body holds its stream until the node has read
// it, and the node reads none for a queue whose inbox is full. So a queue gets a stream only if it leaves as many free
// as it has unanswered bodies, or bodyReserve.
//
// QUIC does not tell how many streams are free, so bodySlots opens them in advance. The node learns of a stream only
// when it or a later one is used.
type bodySlots struct {
	conn transport.Conn

	mu         sync.Mutex
	free       []transport.SendStream // guarded by mu; opened and unused, in order
	unanswered map[string]int         // guarded by mu; bodies by queue
	waiting    []bodyRequest          // guarded by mu; in order of arrival
	filling    bool                   // guarded by mu; fill runs
}

// bodyRequest is a call of open that waits. It gets nil if the connection ends.
type bodyRequest struct {
	queue  string
	stream chan transport.SendStream
}

func newBodySlots(conn transport.Conn) *bodySlots {
	return &bodySlots{conn: conn, unanswered: make(map[string]int)}
}

// open waits for a stream, and counts a body of the queue as unanswered. It returns nil if ctx or the connection ends.
func (b *bodySlots) open(ctx context.Context, queue string) transport.SendStream {
	r := bodyRequest{queue, make(chan transport.SendStream, 1)}
	b.mu.Lock()
	for !b.filling && len(b.free) <= bodyReserve {
		s, err := b.conn.OpenUniStream()
		if err != nil {
			break // fill waits for a stream, or finds that the connection has ended
		}
		b.free = append(b.free, s)
	}
	b.waiting = append(b.waiting, r)
	if b.grantLocked(); len(b.waiting) > 0 && !b.filling {
		b.filling = true
		go b.fill()
	}
	b.mu.Unlock()
	select {
	case s := <-r.stream:
		return s
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.waiting, r); i >= 0 {
		b.waiting = slices.Delete(b.waiting, i, i+1)
		return nil
	}
	return <-r.stream
}

// answered says that n bodies of a queue were answered, or never will be.
func (b *bodySlots) answered(queue string, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.unanswered[queue] -= n; b.unanswered[queue] == 0 {
		delete(b.unanswered, queue)
	}
	b.grantLocked()
}

// grantLocked gives the free streams to the first requests that may have one.
func (b *bodySlots) grantLocked() {
	for i := 0; i < len(b.waiting) && len(b.free) > 0; {
		r := b.waiting[i]
		if len(b.free) <= min(b.unanswered[r.queue], bodyReserve) {
			i++
			continue
		}
		r.stream <- b.free[0]
		b.unanswered[r.queue]++
		b.free, b.waiting = slices.Delete(b.free, 0, 1), slices.Delete(b.waiting, i, i+1)
	}
}

// fill opens streams as the node allows them, until no request waits.
func (b *bodySlots) fill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.waiting) > 0 {
		b.mu.Unlock()
		s, err := b.conn.OpenUniStreamSync(b.conn.Context())
		b.mu.Lock()
		if err != nil {
			for _, r := range b.waiting {
				close(r.stream)
			}
			b.waiting = nil
			break
		}
		b.free = append(b.free, s)
		b.grantLocked()
	}
	b.filling = false
}
