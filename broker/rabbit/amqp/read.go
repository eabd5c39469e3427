package amqp

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint/transport"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/retry"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// This file begins the consumers that read a queue's history.

// reading is the part of a channel that serves such consumers.
type reading struct {
	*channelLink
	tags *deliveryTags

	mu      monitor              // is notified when a reader's delivery or turn ends
	readers map[*reader]struct{} // guarded by mu; until they are closed and settled
	byTag   map[string]*reader   // changed under mu and conn.turn; those that are not cancelled
}

// reader is one of them. Its queue knows nothing of its deliveries, so the listener alone keeps the prefetch count.
type reader struct {
	source *client.Reader
	queue  string // with the prefix
	uid    uint64
	tag    string
	limit  uint64 // its prefetch count
	floor  uint64 // its start, if that was beyond the end; it gets no message before it
	filter streamFilter
	window int64          // the bytes that source fetches ahead
	ahead  *memory.Holder // counts those; with the connection's holder, they could keep its other consumers waiting

	ctx    context.Context         // ends when no more deliveries may be sent
	halt   context.CancelCauseFunc // the client is told of a cause other than nil
	closed chan struct{}
	named  *namedPosition      // nil without a name
	claim  *client.ReadOptions // not nil if the name is new and its start is beyond the end; see claimAtStart

	missed atomic.Uint64 // the messages in the gaps since the last delivery

	// guarded by reading.mu
	open      uint64        // the deliveries that are not settled
	requeued  []*sentRecord // wait for repeatAll
	sending   bool          // sendNew or repeatAll has the turn
	streaming chan struct{} // nil, or closed when the last large body is written
}

// consume serves the basic.consume of a reader. count and global are the channel's prefetch counts.
func (rd *reading) consume(m *frame.BasicConsume, q *control.Queue, count, global uint64) error {
	tag := m.ConsumerTag
	r := &reader{queue: q.Metadata.Name, uid: q.Metadata.UID, tag: tag, limit: count, closed: make(chan struct{})}
	if err := rd.checkReadable(r); err != nil {
		return err
	}
	o, err := readOptionsOf(m.Arguments)
	if err != nil {
		return err
	}
	if r.filter, err = filterOf(m.Arguments); err != nil {
		return err
	}
	if err := rd.checkPrefetch(m, q, count, global); err != nil {
		return err
	}
	r.ctx, r.halt = context.WithCancelCause(rd.ctx)
	if err := rd.openSource(r, o); err != nil {
		r.halt(nil)
		return err
	}
	rd.mu.Lock()
	defer rd.mu.Unlock()
	if rd.readers == nil {
		rd.readers, rd.byTag = make(map[*reader]struct{}), make(map[string]*reader)
	}
	rd.readers[r], rd.byTag[tag] = struct{}{}, r
	if !m.NoWait {
		rd.send(&frame.BasicConsumeOk{ConsumerTag: tag})
	}
	if rd.conn.draining.Load() {
		r.halt(nil)
	}
	rd.conn.returning.Go(func() { rd.serveReader(r) })
	return nil
}

// checkReadable returns the exception for whyUnreadable. The permission or the history may have been added just now
// through another node, so this node catches up before it refuses.
func (rd *reading) checkReadable(r *reader) error {
	if rd.conn.whyUnreadable(r) == nil {
		return nil
	}
	rd.conn.server.declarer.CatchUp(rd.ctx)
	rd.conn.server.o.Access.Refresh(rd.ctx)
	if err := rd.conn.whyUnreadable(r); err != nil {
		return rd.conn.queueError(r.queue, err)
	}
	return nil
}

// whyUnreadable returns the error with which the queue's leader would refuse a reader, as far as this node knows.
func (c *connection) whyUnreadable(r *reader) error {
	switch q, _ := c.server.declarer.ReadQueue(r.queue); {
	case !c.principal().May(access.Consume, r.queue):
		return &wire.Error{Code: wire.NotAllowed}
	case q.Metadata.UID != r.uid || q.Metadata.DeletionTimestamp != 0:
		return &wire.Error{Code: wire.QueueDeleted}
	case !q.Spec.KeepsHistory():
		return &wire.Error{Code: wire.NoHistory}
	}
	return nil
}

// checkPrefetch has the refusals of RabbitMQ, in the same order.
func (rd *reading) checkPrefetch(m *frame.BasicConsume, q *control.Queue, count, global uint64) error {
	switch name := rd.conn.localName(q.Metadata.Name); {
	case count == 0 && q.Spec.Stream: // the rabbitmq connector recognizes a stream by the first six words
		return mismatch("consumer prefetch count is not set for stream '%s'; send basic.qos without global first", name)
	case count == 0:
		return mismatch("a reader needs a prefetch count; send basic.qos without global before consuming '%s'", name)
	case m.NoAck:
		return frame.ConnectionError(frame.NotImplemented, "a reader must ack; consume '%s' without no-ack", name)
	case global != 0:
		return frame.ConnectionError(frame.NotImplemented,
			"a reader cannot share a global prefetch count; consume '%s' on a channel without one", name)
	}
	return nil
}

// openSource counts a reader against the node's limits, and fixes its start.
func (rd *reading) openSource(r *reader, o client.ReadOptions) error {
	c := rd.conn
	if err := c.server.readers.add(r, c); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(transport.WithOrigin(rd.ctx, c.remoteAddr()), subscribeTimeout)
	defer cancel()
	o.From.Cursor.UID, o.Window, o.Patience = r.uid, uint32(r.window), resumePatience
	atOffset := o.From.Kind == wire.StartOffset
	var err error
	if atOffset && o.Name != "" {
		var h client.History
		h, err = c.client.History(ctx, r.queue, o.Name)
		atOffset = len(h.Readers) == 0 // a stored position wins
		if atOffset && o.From.Value > h.End {
			r.claim = new(o)
			o.Name = ""
		}
	}
	if err == nil {
		r.source, err = c.client.Read(ctx, r.queue, o)
	}
	if err != nil {
		c.server.readers.remove(r)
		return rd.conn.queueError(r.queue, err)
	}
	start := r.source.Cursor()
	if r.claim != nil {
		start = wire.Cursor{UID: r.uid, Offset: o.From.Value}
	}
	if o.Name != "" || r.claim != nil {
		save := func(ctx context.Context, at wire.Cursor) error { return r.source.Store(ctx, at) }
		r.named = newNamedPosition(start, save, func(ctx context.Context) (uint64, error) {
			h, err := c.client.History(ctx, r.queue, "")
			return h.First, err
		})
	}
	if atOffset && o.From.Value > start.Offset {
		r.floor = o.From.Value
	} else if atOffset {
		r.missed.Store(start.Offset - o.From.Value)
	}
	return nil
}

// claimAtStart waits until the history reaches a reader's start, and only then creates its name. A queue stores no
// position beyond its end, and an earlier one would win over the start of the name's next reader.
func (c *connection) claimAtStart(r *reader) error {
	o := *r.claim
	for r.source.Cursor().Offset < o.From.Value {
		_, err := r.source.Next(r.ctx)
		if _, isGap := errors.AsType[*wire.Gap](err); err != nil && !isGap {
			return err
		}
	}
	o.Clamp = false // a start that is cut by now gives a gap
	named, err := c.openFurtherSource(r.ctx, r.queue, o)
	if err != nil {
		return err
	}
	r.source.Close()
	r.source = named
	return nil
}

// openFurtherSource opens a source for a reader that has begun, and so waits for the end of an outage.
func (c *connection) openFurtherSource(ctx context.Context, queue string, o client.ReadOptions) (
	*client.Reader, error,
) {
	for {
		source, err := c.client.Read(transport.WithOrigin(ctx, c.remoteAddr()), queue, o)
		if !retry.Is(err, sourceRetries) || !wait.Sleep(ctx, time.Second) {
			return source, err
		}
	}
}

const sourceRetries = retry.LeaderMoved | retry.Unserved | retry.ForwardBroken | retry.ConnectionLost | retry.Busy

// serveReader runs a reader until it is closed. It keeps its name while the client may still settle a delivery.
func (rd *reading) serveReader(r *reader) {
	if r.claim != nil {
		if err := rd.conn.claimAtStart(r); err != nil {
			r.halt(err)
		}
	}
	stopStoring := r.named.keepStored()
	rd.readAll(r)
	if cause := context.Cause(r.ctx); !errors.Is(cause, context.Canceled) {
		go rd.readerFailed(r, cause) // the holder of conn.turn may be waiting for closed
	}
	if r.named != nil {
		rd.awaitSettled(r)
	}
	stopStoring()
	r.source.Close()
	rd.conn.server.readers.remove(r)
	close(r.closed)
	rd.awaitSettled(r)
	rd.mu.Lock()
	defer rd.mu.Unlock()
	delete(rd.readers, r)
	rd.mu.notify()
}

func (rd *reading) describe() (list []status.AMQPConsumer) {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	for _, r := range rd.byTag {
		list = append(list, status.AMQPConsumer{Tag: r.tag, Queue: r.queue, Prefetch: int(r.limit), Unacked: int(r.open)})
	}
	return list
}
