package amqp

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"weida/broker/client"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/amqp/properties"
	"weida/broker/wire"
	"weida/internal/protocol/deaths"
)

// This file sends a reader its messages, and takes their settles.

// readerHeadersMax is the room that a frame keeps for the two headers that a reader's message gets, in bytes.
const readerHeadersMax = 64

// openRecord is an open delivery of a reader.
type openRecord struct {
	reader *reader
	sent   *sentRecord // nil if the reader has no name
}

// readAll sends a reader its messages until it is halted. A failure halts it too.
func (con *consuming) readAll(r *reader) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(r.ctx, func() {
		con.awaitBody(&r.streaming) // a body that breaks off would end the connection
		cancel()
	})()
	var repeating sync.WaitGroup
	if r.named != nil {
		fetching := r.source.Context() // a reader without room does not call Next, and must end too
		defer context.AfterFunc(fetching, func() { r.halt(context.Cause(fetching)) })()
		repeating.Go(func() { r.halt(con.repeatAll(ctx, r)) })
	}
	r.halt(con.readNew(ctx, r))
	repeating.Wait()
}

// readNew sends the messages of a reader's source. Of the gaps, only wire.GapReplaced is a failure.
func (con *consuming) readNew(ctx context.Context, r *reader) error {
	for r.ctx.Err() == nil {
		goesOn := r.named == nil || con.awaitPrefetchRoom(r)
		if !goesOn {
			break
		}
		m, err := r.source.Next(ctx)
		switch gap, isGap := errors.AsType[*wire.Gap](err); {
		case isGap && gap.End <= r.floor && r.named == nil: // a name may have to move back
		case isGap:
			if r.named.noteGap(gap); gap.Reason == wire.GapReplaced {
				return gap
			}
			r.missed.Add(max(gap.End, r.floor) - max(gap.From, r.floor))
		case err != nil:
			return err
		case m.Offset < r.floor || !r.filter.takes(m.Headers):
			r.named.skip(m.Cursor)
		default:
			if err := con.sendNew(r, m); err != nil && !errors.Is(err, client.ErrRecordBroken) {
				return err
			}
		}
	}
	return nil
}

// awaitPrefetchRoom waits until a reader may get a new message, and returns false after a halt. Until then, the message
// stays in the source, which drops it if the name is lost.
func (con *consuming) awaitPrefetchRoom(r *reader) bool {
	r.ahead.Add(r.window)
	defer r.ahead.Release(r.window)
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	return con.awaitLocked(r.ctx, func() bool { return !r.sending && r.takesNewLocked() })
}

func (r *reader) takesNewLocked() bool { return r.open < r.limit && len(r.requeued) == 0 }

// sendNew sends a message after the requeued ones, as soon as the prefetch count allows it.
func (con *consuming) sendNew(r *reader, record *client.Record) error {
	ahead := r.window + min(record.Length, wire.InlineMax) // the window may fill meanwhile
	r.ahead.Add(ahead)
	defer r.ahead.Release(ahead)
	if !con.beginSending(r, r.takesNewLocked) {
		return r.ctx.Err()
	}
	defer con.endSending(r)
	return con.sendRecord(r, record, nil)
}

// beginSending takes a reader's turn to send once ready holds under deliveryMu. It returns false after a halt.
func (con *consuming) beginSending(r *reader, ready func() bool) bool {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	if !con.awaitLocked(r.ctx, func() bool { return !r.sending && ready() }) {
		return false
	}
	r.sending = true
	return true
}

func (con *consuming) endSending(r *reader) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	if r.sending = false; len(r.requeued) > 0 {
		con.notifyLocked()
	}
}

// sendRecord sends a message as soon as the socket and the node's memory allow it. again is nil the first time.
func (con *consuming) sendRecord(r *reader, record *client.Record, again *sentRecord) error {
	c := con.conn
	if c.out.awaitRoom(r.ctx, &con.outlet) != nil {
		return r.ctx.Err()
	}
	m, err := c.contentOf(r.ctx, record)
	if err != nil {
		return err
	}
	sent, missed := again, uint64(0)
	if again != nil {
		r.named.redeliver(again)
	} else {
		missed = r.missed.Swap(0)
		sent = r.named.deliver(record.Cursor, missed) // if it is not sent after all, the position stays before it
	}
	if sent != nil {
		missed = sent.missed
	}
	buffers := scratches.Get().(*scratch)
	d, died := &client.Delivery{Queue: r.queue, Headers: record.Headers}, deaths.Of(record.Headers)
	buffers.properties = c.appendWholeProperties(buffers.properties[:0], d, died)
	buffers.properties = c.withReaderHeaders(buffers.properties, record.Offset, missed)
	m.properties = buffers.properties
	if !con.enqueueRecord(r, sent, m, c.envelopeOf(d, died), again != nil) && m.written != nil {
		m.written(context.Canceled)
	}
	scratches.Put(buffers)
	if m.stream != nil {
		con.awaitBody(&r.streaming)
	}
	return nil
}

// contentOf returns the body of a record. Its written, unless that is nil, releases its memory.
//
// A body is read whole while memory is plentiful. One that is streamed holds up its channel while its queue has no
// leader.
func (c *connection) contentOf(ctx context.Context, record *client.Record) (m content, err error) {
	cost := record.Length
	switch {
	case cost <= copiedBodyMax: // the writer counts it
		m.body, err = record.Bytes()
		return m, err
	case cost <= BodyMax && !c.server.o.Memory.Outgoing.Tight() && c.outgoing.TryTake(cost):
		m.body = make([]byte, cost)
		if _, err = io.ReadFull(record, m.body); err != nil {
			c.outgoing.Release(cost)
		}
	default:
		m.stream, m.size, cost = record, record.Length, 2*copiedBodyMax
		err = c.outgoing.Take(ctx, cost, 0)
	}
	held := cost
	m.cost, m.written = held, func(error) { c.outgoing.Release(held) }
	return m, err
}

// withReaderHeaders completes encoded properties, which then fit one frame. A message that a reader has published
// again may have the headers of its earlier delivery.
func (c *connection) withReaderHeaders(raw []byte, offset, missed uint64) []byte {
	raw = frame.RemoveHeader(frame.RemoveHeader(raw, streamOffset), missedHeader)
	raw = properties.Shorten(raw, c.frameMax-frame.HeaderOverhead-readerHeadersMax)
	if missed > 0 {
		raw = frame.AddIntHeader(raw, missedHeader, int64(missed))
	}
	return frame.AddIntHeader(raw, streamOffset, int64(offset))
}

// enqueueRecord is enqueue for a reader.
func (con *consuming) enqueueRecord(r *reader, sent *sentRecord, m content, e envelope, again bool) bool {
	var streaming chan struct{}
	if m.stream != nil {
		release, done := m.written, make(chan struct{})
		streaming = done
		m.written = func(err error) {
			release(err)
			close(done)
		}
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	tag := con.lastTag + 1
	m.method = &frame.BasicDeliver{
		ConsumerTag: r.tag, DeliveryTag: tag, Redelivered: again, Exchange: e.exchange, RoutingKey: e.key,
	}
	if r.ctx.Err() != nil || !con.sendContent(m) {
		return false
	}
	con.lastTag, r.streaming = tag, streaming
	r.open++
	con.unacked.add(unacked{tag: tag, openRecord: openRecord{r, sent}})
	return true
}

// settleRecords ends the deliveries of readers in a list, and returns the others in the list's memory.
func (con *consuming) settleRecords(taken unackedList, requeues bool) unackedList {
	isRecord := func(u unacked) bool { return u.reader != nil }
	if !slices.ContainsFunc(taken, isRecord) {
		return taken
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	for _, u := range taken {
		if !isRecord(u) {
			continue
		}
		if u.reader.open--; requeues && u.sent != nil {
			u.reader.requeued = append(u.reader.requeued, u.sent)
		} else {
			u.reader.named.settle(u.sent)
		}
	}
	con.notifyLocked()
	return slices.DeleteFunc(taken, isRecord)
}
