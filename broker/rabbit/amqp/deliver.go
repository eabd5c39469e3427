package amqp

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/rabbit/amqp/credit"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/deaths"
	"weida/internal/host/wait"
)

// This file turns a delivery of a queue into a message for the connection's writer.

const (
	// wholeBodyMax is how many bytes of a body are read before its message is sent. The writer streams the rest.
	wholeBodyMax = 256 << 10
	// damagedDelay is how long a message whose body is damaged waits for its next attempt.
	damagedDelay = time.Minute
)

// envelope has the fields that basic.deliver and basic.get-ok share.
type envelope struct {
	redelivered   bool
	exchange, key string
}

func (e envelope) deliverTo(consumerTag string) frame.Method {
	return &frame.BasicDeliver{
		ConsumerTag: consumerTag, Redelivered: e.redelivered, Exchange: e.exchange, RoutingKey: e.key,
	}
}

// scratch has the buffers of one message, which the writer copies.
type scratch struct{ properties, body []byte }

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// deliver sends a consumer one delivery as soon as the limits allow it, or gives it back.
func (con *consuming) deliver(s *subscription, d *client.Delivery) {
	o := openDelivery{from: s, delivery: d, cost: costOf(d), priority: d.Priority(), timed: hadDueTime(d), noAck: s.noAck}
	if !con.admit(o) {
		con.conn.outgoing.Release(o.cost)
		con.awaitTakeBack()
		con.settleOne(context.Background(), d, (*client.Delivery).Withdraw)
		con.step(s.change(credit.Returned))
		return
	}
	if !con.awaitSocket(o) {
		return
	}
	if d.Length > wholeBodyMax { // the next delivery waits for this body
		con.noteDelayed(o)
		defer con.conn.awaitBody(&con.mu, &s.streaming)
	}
	con.sendDelivery(o, func(e envelope) frame.Method { return e.deliverTo(s.tag) })
}

// sendDelivery sends an open delivery with the method that methodOf returns. If it cannot, it gives the delivery back
// and returns false.
func (con *consuming) sendDelivery(o openDelivery, methodOf func(envelope) frame.Method) bool {
	buffers := scratches.Get().(*scratch)
	defer scratches.Put(buffers)
	d := o.delivery
	died := deaths.Of(d.Headers)
	e := con.conn.envelopeOf(d, died)
	buffers.properties = con.conn.appendProperties(buffers.properties[:0], d, died)
	d.Headers = nil // the delivery may stay open for long
	m := content{method: methodOf(e), properties: buffers.properties, cost: o.cost}
	err := con.readBody(&m, d, buffers)
	if err != nil || !con.enqueue(o, m) {
		con.giveBack(o, err)
		return false
	}
	if !o.noAck {
		d.AfterTimeout(func() { con.fail(con.ackTimeoutError(d.Queue)) })
	}
	return true
}

func (con *consuming) ackTimeoutError(queue string) error {
	return frame.ChannelError(frame.PreconditionFailed,
		"delivery acknowledgement on channel %d timed out: the ack timeout of queue '%s' has passed",
		con.number(), con.conn.localName(queue))
}

// enqueue passes a message to the writer. It returns false if the subscription has halted.
func (con *consuming) enqueue(o openDelivery, m content) bool {
	var streaming chan struct{}
	if m.stream != nil {
		streaming = make(chan struct{})
	}
	large := m.stream != nil || len(m.body) > copiedBodyMax // the writer counts any other message itself
	if o.noAck || large {
		m.written = func(err error) {
			if large {
				con.conn.outgoing.Release(o.cost)
			}
			if o.noAck {
				con.settleWritten(o, err)
			}
			if streaming != nil {
				close(streaming)
			}
		}
	}
	con.mu.Lock()
	defer con.mu.Unlock()
	var u unacked
	if !o.noAck {
		u.openDelivery = o
	}
	if o.from.ctx.Err() != nil || !con.tags.send(m, u) {
		return false
	}
	if !large {
		con.conn.outgoing.Release(o.cost)
	}
	o.from.streaming = streaming
	con.noteProperties(o.from, m.properties)
	return true
}

// readBody sets the body or the stream of m. It reads the start even of a large body, because only an error before the
// first frame can leave the connection open.
//
// Damage after the first wholeBodyMax bytes therefore ends the connection.
func (con *consuming) readBody(m *content, d *client.Delivery, buffers *scratch) error {
	var start []byte
	if d.Length <= copiedBodyMax {
		buffers.body = slices.Grow(buffers.body[:0], int(d.Length))
		start = buffers.body[:d.Length]
	} else {
		start = make([]byte, min(d.Length, wholeBodyMax))
	}
	if _, err := io.ReadFull(d.Body(), start); err != nil {
		return err
	}
	if d.Length > wholeBodyMax {
		m.stream, m.size = io.MultiReader(bytes.NewReader(start), &streamedBody{con, d}), d.Length
		return nil
	}
	m.body = start
	if _, err := d.Body().Read(nil); !errors.Is(err, io.EOF) { // a body that is lost arrives as an empty one
		return err
	}
	return nil
}

// streamedBody is the rest of a large body.
type streamedBody struct {
	ch       *consuming
	delivery *client.Delivery
}

// Read implements io.Reader. Its error ends the connection, so the client must not get a damaged message again at once.
func (b *streamedBody) Read(p []byte) (int, error) {
	n, err := b.delivery.Body().Read(p)
	if isDamaged(err) {
		b.ch.putOff(b.delivery, err)
	}
	return n, err
}

func isDamaged(err error) bool {
	_, mismatch := errors.AsType[*client.DigestError](err)
	return mismatch || wireCodeOf(err) == wire.BodyDamaged
}

// putOff releases a message whose body is damaged with a delay, so that those behind it are delivered.
func (con *consuming) putOff(d *client.Delivery, cause error) {
	con.conn.server.o.Log.Error("a message is damaged and is not delivered; it stays in its queue",
		"queue", d.Queue, "offset", d.Offset, "err", cause)
	con.settleOne(context.Background(), d, func(d *client.Delivery, ctx context.Context) error {
		return d.ReleaseAfter(ctx, damagedDelay)
	})
}

// giveBack ends a delivery that the client has not got. cause is the error of its body, or nil.
func (con *consuming) giveBack(o openDelivery, cause error) {
	con.conn.outgoing.Release(o.cost)
	if isDamaged(cause) {
		con.putOff(o.delivery, cause)
	} else {
		con.awaitTakeBack()
		con.settleOne(context.Background(), o.delivery, (*client.Delivery).Withdraw)
	}
	con.endDeliveries(o)
}

// awaitBody waits until the writer is done with a consumer's last large body, which the next delivery would cancel.
// field is the consumer's streaming, which mu guards. A connection that closes has closeTimeout to take the body.
func (c *connection) awaitBody(mu *monitor, field *chan struct{}) {
	mu.Lock()
	streaming := *field
	mu.Unlock()
	if streaming != nil && !wait.For(c.ctx, streaming) {
		wait.Within(streaming, closeTimeout)
	}
}
