package amqp

import (
	"container/list"
	"context"
	"errors"
	"io"
	"slices"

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
	place  *list.Element // see namedPosition.deliver
}

// readAll sends a reader its messages until it is halted or fails. Of the gaps, only wire.GapReplaced is a failure.
func (con *consuming) readAll(r *reader) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(r.ctx, func() {
		con.awaitBody(&r.streaming) // a body that breaks off would end the connection
		cancel()
	})()
	for r.ctx.Err() == nil {
		m, err := r.source.Next(ctx)
		switch gap, isGap := errors.AsType[*wire.Gap](err); {
		case isGap:
			if r.named.noteGap(gap); gap.Reason == wire.GapReplaced {
				return gap
			}
			r.missed += gap.End - gap.From
		case err != nil:
			return err
		case !r.filter.takes(m.Headers):
			r.named.skip(m.Cursor)
		default:
			if err := con.sendRecord(r, m); err != nil && !errors.Is(err, client.ErrRecordBroken) {
				return err
			}
		}
	}
	return nil
}

// sendRecord sends a message as soon as the prefetch count, the socket and the node's memory allow it.
func (con *consuming) sendRecord(r *reader, record *client.Record) error {
	ahead := r.window + min(record.Length, wire.InlineMax) // the window may fill meanwhile
	r.ahead.Add(ahead)
	defer r.ahead.Release(ahead)
	con.deliveryMu.Lock()
	hasCredit := con.awaitLocked(r.ctx, func() bool { return r.open < r.limit })
	con.deliveryMu.Unlock()
	c := con.conn
	if !hasCredit || c.out.awaitRoom(r.ctx, &con.outlet) != nil {
		return r.ctx.Err()
	}
	m, err := c.contentOf(r.ctx, record)
	if err != nil {
		return err
	}
	buffers := scratches.Get().(*scratch)
	d, died := &client.Delivery{Queue: r.queue, Headers: record.Headers}, deaths.Of(record.Headers)
	buffers.properties = c.appendWholeProperties(buffers.properties[:0], d, died)
	buffers.properties = c.withReaderHeaders(buffers.properties, record.Offset, r.missed)
	m.properties, r.missed = buffers.properties, 0
	if !con.enqueueRecord(r, record.Cursor, m, c.envelopeOf(d, died)) && m.written != nil {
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

// enqueueRecord is enqueue for a reader. after is the record's cursor.
func (con *consuming) enqueueRecord(r *reader, after wire.Cursor, m content, e envelope) bool {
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
	m.method = &frame.BasicDeliver{ConsumerTag: r.tag, DeliveryTag: tag, Exchange: e.exchange, RoutingKey: e.key}
	if r.ctx.Err() != nil || !con.sendContent(m) {
		return false
	}
	con.lastTag, r.streaming = tag, streaming
	r.open++
	con.unacked.add(unacked{tag: tag, openRecord: openRecord{r, r.named.deliver(after)}})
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
		if isRecord(u) {
			u.reader.open--
			u.reader.named.settle(u.place, requeues)
		}
	}
	con.notifyLocked()
	return slices.DeleteFunc(taken, isRecord)
}
