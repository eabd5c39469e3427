package memconn

import (
	"context"
	"sync"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/endpoint/transport"
	"weida/internal/host/wait"
)

// idStep is the distance between the numbers of two streams of one kind.
const idStep = 4

// streamQueue limits and numbers the streams of one kind that one end opens, and holds them until the other end accepts
// them. As in QUIC, the other end learns of a stream only when that stream or a later one is used.
type streamQueue struct {
	slots   chan struct{} // has one element for each stream that counts against the limit
	changed signal        // accept may be able to return

	mu      sync.Mutex
	next    quic.StreamID // guarded by mu
	used    quic.StreamID // guarded by mu; the highest stream that was used, or -1
	waiting []*stream     // guarded by mu; the other end's sides, in order
}

func newStreamQueue(first quic.StreamID, limit int) *streamQueue {
	return &streamQueue{slots: make(chan struct{}, limit), changed: newSignal(), next: first, used: -1}
}

// reserve takes a slot for a stream of c, if one is free.
func (q *streamQueue) reserve(c *Conn) error {
	if err := c.err(); err != nil {
		return err
	}
	select {
	case q.slots <- struct{}{}:
		return nil
	default:
		return &quic.StreamLimitReachedError{}
	}
}

// await waits for a slot for a stream of c. Callers get theirs in the order of arrival.
func (q *streamQueue) await(ctx context.Context, c *Conn) error {
	if err := c.err(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case q.slots <- struct{}{}:
		return nil
	case <-c.ctx.Done():
		return c.err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// open returns c's side of a new stream. The caller has taken a slot.
func (q *streamQueue) open(c *Conn, bidirectional bool) *stream {
	q.mu.Lock()
	defer q.mu.Unlock()
	opener := &stream{id: q.next, queue: q}
	acceptor := &stream{id: q.next, queue: q}
	q.next += idStep
	opener.out = newPipe(opener.id, c, c.other)
	acceptor.in = opener.out
	acceptor.hold(holdRead)
	if bidirectional {
		acceptor.out = newPipe(opener.id, c.other, c)
		opener.in = acceptor.out
		acceptor.hold(holdWrite)
	}
	if c.role == endpoint.RoleNode { // the acceptor is the node
		acceptor.hold(holdCredit)
	}
	opener.unused.Store(true)
	q.waiting = append(q.waiting, acceptor)
	return opener
}

// announce lets the other end accept the streams up to id.
func (q *streamQueue) announce(id quic.StreamID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.used = max(q.used, id)
	q.changed.notify()
}

// accept waits for c's side of the next stream.
func (q *streamQueue) accept(ctx context.Context, c *Conn) (transport.Stream, error) {
	for c.err() == nil {
		if s := q.take(); s != nil {
			return s, nil
		}
		select {
		case <-q.changed:
		case <-c.ctx.Done():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, c.err()
}

// take returns the next stream that was announced, or nil.
func (q *streamQueue) take() *stream {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 || q.waiting[0].id > q.used {
		return nil
	}
	s := q.waiting[0]
	q.waiting[0] = nil
	q.waiting = q.waiting[1:]
	q.changed.notify() // another caller of accept may wait for the next stream
	return s
}

// signal wakes one goroutine that waits for a change, now or when it next waits.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() { wait.Notify(s) }
