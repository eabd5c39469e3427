package amqp

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/access"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/transport"
	"weida/broker/wire"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
	"weida/internal/protocol/retry"
)

// This file begins and ends the consumers that read a queue's history.

// reader is such a consumer. Its queue knows nothing of its deliveries, so the listener alone keeps the prefetch count.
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

	// guarded by consuming.deliveryMu
	open      uint64        // the deliveries that are not settled
	requeued  []*sentRecord // wait for repeatAll
	sending   bool          // sendNew or repeatAll has the turn
	streaming chan struct{} // nil, or closed when the last large body is written
}

// consumeHistory serves the basic.consume of a reader.
func (con *consuming) consumeHistory(m *frame.BasicConsume, tag string, q *control.Queue) error {
	r := &reader{queue: q.Metadata.Name, uid: q.Metadata.UID, tag: tag, closed: make(chan struct{})}
	if err := con.checkReadable(r); err != nil {
		return err
	}
	o, err := readOptionsOf(m.Arguments)
	if err != nil {
		return err
	}
	if r.filter, err = filterOf(m.Arguments); err != nil {
		return err
	}
	if r.limit, err = con.readerPrefetch(m, q); err != nil {
		return err
	}
	r.ctx, r.halt = context.WithCancelCause(con.ctx)
	if err := con.openSource(r, o); err != nil {
		r.halt(nil)
		return err
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	if con.readers == nil {
		con.readers, con.readerByTag = make(map[*reader]struct{}), make(map[string]*reader)
	}
	con.readers[r], con.readerByTag[tag] = struct{}{}, r
	if !m.NoWait {
		con.send(&frame.BasicConsumeOk{ConsumerTag: tag})
	}
	if con.conn.draining.Load() {
		r.halt(nil)
	}
	con.dropQosChangeLocked()
	con.conn.returning.Go(func() { con.serveReader(r) })
	return nil
}

// checkReadable returns the exception for whyUnreadable. The permission or the history may have been added just now
// through another node, so this node catches up before it refuses.
func (con *consuming) checkReadable(r *reader) error {
	if con.conn.whyUnreadable(r) == nil {
		return nil
	}
	con.conn.server.declarer.CatchUp(con.ctx)
	con.conn.server.o.Access.Refresh(con.ctx)
	if err := con.conn.whyUnreadable(r); err != nil {
		return con.queueError(r.queue, err)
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

// readerPrefetch returns the prefetch count of a new reader. Its refusals are those of RabbitMQ, in the same order.
func (con *consuming) readerPrefetch(m *frame.BasicConsume, q *control.Queue) (uint64, error) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	switch name := con.conn.localName(q.Metadata.Name); {
	case con.qos.count == 0 && q.Spec.Stream: // the rabbitmq connector recognizes a stream by the first six words
		return 0, mismatch("consumer prefetch count is not set for stream '%s'; send basic.qos without global first", name)
	case con.qos.count == 0:
		return 0, mismatch("a reader needs a prefetch count; send basic.qos without global before consuming '%s'", name)
	case m.NoAck:
		return 0, frame.ConnectionError(frame.NotImplemented, "a reader must ack; consume '%s' without no-ack", name)
	case con.shared.limit != 0:
		return 0, frame.ConnectionError(frame.NotImplemented,
			"a reader cannot share a global prefetch count; consume '%s' on a channel without one", name)
	}
	return con.qos.count, nil
}

// openSource counts a reader against the node's limits, and fixes its start.
func (con *consuming) openSource(r *reader, o client.ReadOptions) error {
	c := con.conn
	if err := c.server.readers.add(r, c); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(transport.WithOrigin(con.ctx, c.remoteAddr()), subscribeTimeout)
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
		return con.queueError(r.queue, err)
	}
	start := r.source.Cursor()
	if r.claim != nil {
		start = wire.Cursor{UID: r.uid, Offset: o.From.Value}
	}
	if o.Name != "" || r.claim != nil {
		r.named = newNamedPosition(start, func(ctx context.Context, at wire.Cursor) error { return r.source.Store(ctx, at) })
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
func (con *consuming) serveReader(r *reader) {
	if r.claim != nil {
		if err := con.conn.claimAtStart(r); err != nil {
			r.halt(err)
		}
	}
	stopStoring := r.named.keepStored()
	con.readAll(r)
	if cause := context.Cause(r.ctx); !errors.Is(cause, context.Canceled) {
		go con.readerFailed(r, cause) // the holder of conn.turn may be waiting for closed
	}
	if r.named != nil {
		con.awaitSettled(r)
	}
	stopStoring()
	r.source.Close()
	con.conn.server.readers.remove(r)
	close(r.closed)
	con.awaitSettled(r)
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	delete(con.readers, r)
}

// awaitSettled waits until a reader has no open delivery, or its channel ends.
func (con *consuming) awaitSettled(r *reader) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	con.awaitLocked(con.ctx, func() bool { return r.open == 0 })
}

// readerFailed is consumerFailed for a reader.
func (con *consuming) readerFailed(r *reader, cause error) {
	con.conn.turn.Lock()
	defer con.conn.turn.Unlock()
	switch gap, replaced := errors.AsType[*wire.Gap](cause); {
	case replaced:
		con.fail(mismatch("the offsets %d to %d were delivered and then lost, and other messages get them; consume '%s' "+
			"again from %d", gap.From, gap.End-1, con.conn.localName(r.queue), gap.From))
	case con.readerByTag[r.tag] != r: // the client has cancelled it meanwhile
	case hasEnded(cause) && con.conn.peer.takesCancel:
		con.unlistReader(r)
		con.send(&frame.BasicCancel{ConsumerTag: r.tag, NoWait: true})
	default:
		con.fail(con.queueError(r.queue, cause))
	}
}

// unlistReader cancels a reader, and reports whether it closes without further settles. The caller holds conn.turn.
func (con *consuming) unlistReader(r *reader) (closes bool) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	delete(con.readerByTag, r.tag)
	r.halt(nil)
	return r.named == nil || r.open == 0
}

func (con *consuming) allReaders() []*reader {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	return slices.Collect(maps.Keys(con.readers))
}

// endReading waits briefly for the readers of a channel that has ended, so that close-ok follows their positions.
func (con *consuming) endReading() {
	ctx, cancel := context.WithTimeout(con.conn.ctx, replyDelayMax)
	defer cancel()
	for _, r := range con.allReaders() {
		awaitBriefly(ctx, r.closed)
	}
}

// storePositions waits up to settleTimeout until the channel's named readers have stored their positions.
func (con *consuming) storePositions() (err error) {
	ctx, cancel := context.WithTimeout(con.ctx, settleTimeout)
	defer cancel()
	for _, r := range con.allReaders() {
		if r.named != nil && r.named.store(ctx) != nil {
			err = ctx.Err() // after another error, the name or the queue is gone
		}
	}
	return err
}
