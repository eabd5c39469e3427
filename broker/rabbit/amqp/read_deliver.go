package amqp

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/deaths"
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
func (rd *reading) readAll(r *reader) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(r.ctx, func() {
		rd.conn.awaitBody(&rd.mu, &r.streaming) // a body that breaks off would end the connection
		cancel()
	})()
	var repeating sync.WaitGroup
	if r.named != nil {
		fetching := r.source.Context() // a reader without room does not call Next, and must end too
		defer context.AfterFunc(fetching, func() { r.halt(context.Cause(fetching)) })()
		repeating.Go(func() { r.halt(rd.repeatAll(ctx, r)) })
	}
	r.halt(rd.readNew(ctx, r))
	repeating.Wait()
}

// readNew sends the messages of a reader's source. Of the gaps, only wire.GapReplaced is a failure.
func (rd *reading) readNew(ctx context.Context, r *reader) error {
	for r.ctx.Err() == nil {
		goesOn := r.named == nil || rd.awaitPrefetchRoom(r)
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
			if err := rd.sendNew(r, m); err != nil && !errors.Is(err, client.ErrRecordBroken) {
				return err
			}
		}
	}
	return nil
}

// awaitPrefetchRoom waits until a reader may get a new message, and returns false after a halt. Until then, the message
// stays in the source, which drops it if the name is lost.
func (rd *reading) awaitPrefetchRoom(r *reader) bool {
	r.ahead.Add(r.window)
	defer r.ahead.Release(r.window)
	rd.mu.Lock()
	defer rd.mu.Unlock()
	return rd.mu.await(r.ctx, func() bool { return !r.sending && r.takesNewLocked() })
}

func (r *reader) takesNewLocked() bool { return r.open < r.limit && len(r.requeued) == 0 }

// sendNew sends a message after the requeued ones, as soon as the prefetch count allows it.
func (rd *reading) sendNew(r *reader, record *client.Record) error {
	ahead := r.window + min(record.Length, wire.InlineMax) // the window may fill meanwhile
	r.ahead.Add(ahead)
	defer r.ahead.Release(ahead)
	if !rd.beginSending(r, r.takesNewLocked) {
		return r.ctx.Err()
	}
	defer rd.endSending(r)
	return rd.sendRecord(r, record, nil)
}

// beginSending takes a reader's turn to send once ready holds under mu. It returns false after a halt.
func (rd *reading) beginSending(r *reader, ready func() bool) bool {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	if !rd.mu.await(r.ctx, func() bool { return !r.sending && ready() }) {
		return false
	}
	r.sending = true
	return true
}

func (rd *reading) endSending(r *reader) {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	if r.sending = false; len(r.requeued) > 0 {
		rd.mu.notify()
	}
}

// sendRecord sends a message as soon as the socket and the node's memory allow it. again is nil the first time.
func (rd *reading) sendRecord(r *reader, record *client.Record, again *sentRecord) error {
	c := rd.conn
	if c.out.awaitRoom(r.ctx, &rd.outlet) != nil {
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
	e := c.envelopeOf(d, died)
	e.redelivered = again != nil
	m.method = e.deliverTo(r.tag)
	if !rd.enqueueRecord(r, sent, m) && m.written != nil {
		m.written(context.Canceled)
	}
	scratches.Put(buffers)
	if m.stream != nil {
		rd.conn.awaitBody(&rd.mu, &r.streaming)
	}
	return nil
}

// contentOf returns the body of a record. Its written, unless that is nil, releases its memory.
//
// A body is read whole while memory is plentiful. One that is streamed holds up its channel while its queue has no
// leader.
//
// A body above 16 MiB is always streamed, and one above 64 KiB while memory is short. The connection ends if the rest
// of a streamed body is cut or deleted.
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

// enqueueRecord passes a message to the writer. It returns false if the reader has halted.
func (rd *reading) enqueueRecord(r *reader, sent *sentRecord, m content) bool {
	var streaming chan struct{}
	if m.stream != nil {
		release, done := m.written, make(chan struct{})
		streaming = done
		m.written = func(err error) {
			release(err)
			close(done)
		}
	}
	rd.mu.Lock()
	defer rd.mu.Unlock()
	if r.ctx.Err() != nil || !rd.tags.send(m, unacked{openRecord: openRecord{r, sent}}) {
		return false
	}
	r.streaming = streaming
	r.open++
	return true
}

// settle ends those of some deliveries that a reader has sent.
func (rd *reading) settle(taken unackedList, requeues bool) {
	isRecord := func(u unacked) bool { return u.reader != nil }
	if !slices.ContainsFunc(taken, isRecord) {
		return
	}
	rd.mu.Lock()
	defer rd.mu.Unlock()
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
	rd.mu.notify()
}
