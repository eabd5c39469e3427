package httpmsg

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/client"
	"weida/broker/wire"
)

// Message is a message as a receive, a peek or a read returns it. It has either Body or BodyBase64, unless it has
// BodyError.
type Message struct {
	Offset        uint64            `json:"offset"`
	Attempt       uint64            `json:"attempt"`               // of a peek: the deliveries so far
	Receipt       string            `json:"receipt,omitempty"`     // of a receive
	Redelivered   bool              `json:"redelivered,omitempty"` // of a receive: a worker may have seen it before
	Cursor        string            `json:"cursor,omitempty"`      // of a read: the place after it
	Time          string            `json:"time,omitempty"`        // of a read: when it was published
	Producer      string            `json:"producer,omitempty"`
	Seq           uint64            `json:"seq,omitempty"`
	Priority      uint8             `json:"priority,omitempty"`
	Group         string            `json:"group,omitempty"`      // unless it is not UTF-8
	Exchange      string            `json:"exchange,omitempty"`   // that the message was published to
	RoutingKey    string            `json:"routingKey,omitempty"` // unless it is not UTF-8
	Headers       map[string]string `json:"headers"`
	HeadersBase64 map[string]string `json:"headersBase64,omitempty"` // the headers whose values are not UTF-8
	DelaySeconds  float64           `json:"delaySeconds,omitempty"`  // of a peek: until it may be delivered
	TTLSeconds    float64           `json:"ttlSeconds,omitempty"`    // of a peek: until it expires
	Dead          string            `json:"dead,omitempty"`          // of a peek: why it waits for the dead-letter queue
	AgeSeconds    float64           `json:"ageSeconds,omitempty"`    // of a peek: since its publish
	LastError     string            `json:"lastError,omitempty"`     // of a peek: what a worker has reported last
	Holder        *Holder           `json:"holder,omitempty"`        // of a peek: the consumer that has it
	Size          int64             `json:"size"`                    // of the whole body, in bytes
	Truncated     bool              `json:"truncated"`
	BodyError     string            `json:"bodyError,omitempty"` // why the body cannot be read
	Body          *string           `json:"body,omitempty"`
	BodyBase64    *string           `json:"bodyBase64,omitempty"`
}

// Holder is the consumer that has a message. It is named only if the caller may know it.
type Holder struct {
	HeldSeconds  float64 `json:"heldSeconds"`
	Subscription string  `json:"subscription,omitempty"`
	Client       string  `json:"client,omitempty"`
	From         string  `json:"from,omitempty"`
}

// ReceivedMessages is the answer to a receive.
type ReceivedMessages struct {
	Messages []Message `json:"messages"`
}

// PeekedMessages is the answer to a peek.
type PeekedMessages struct {
	Messages []Message `json:"messages"`
	Next     uint64    `json:"next"` // the value of from that continues the peek
	More     bool      `json:"more"`
}

func (x *call) receive() error {
	most, maxErr := x.Number("max", 1, 1, wire.ReceiveMax)
	wait, waitErr := x.Duration("wait", wire.WaitMax*time.Millisecond)
	ackTimeout, timeoutErr := x.Duration("ackTimeout", durationMax)
	if err := cmp.Or(maxErr, waitErr, timeoutErr, x.readNothing()); err != nil {
		return err
	}
	list := newMessageList(x)
	var listed, unseen []client.Settlement
	var unread error
	o := client.ReceiveOptions{Max: int(most), Wait: wait, AckTimeout: ackTimeout}
	grace := receiveGrace
	if wait > 0 {
		grace = 0
	}
	ctx, release := x.untilInputEnds(grace)
	defer release()
	failure := x.gateway.Receive(x.withOrigin(ctx), x.Caller.Who.Key, x.Name, o, func(d *client.Delivery) bool {
		lease := client.Settlement{Receipt: d.Receipt(), Verb: wire.Withdraw, Poll: d.Poll}
		var err error
		switch {
		case list.err != nil:
		case errors.Is(unread, errNoMemory) || !x.raise(x.outgoing, answerCost(d, d.Length), receiveMemoryWait):
			err = errNoMemory
		default:
			m := describeMessage(d)
			m.Receipt, m.Redelivered = encodeReceipt(lease), d.Redelivered()
			err = list.add(m, d.Body(), d.Length)
		}
		switch unread = cmp.Or(err, unread); {
		case err == nil:
			listed = append(listed, lease)
		case bodyFailure(err).Code != wire.BodyDamaged: // a damaged message returns at its deadline
			unseen = append(unseen, lease)
		}
		return true // also after a failure, to learn the other receipts
	})
	defer func() {
		if len(unseen) > 0 { // if this fails too, the messages return at their deadline
			_, _ = x.gateway.Settle(context.WithoutCancel(x.Context()), x.Caller.Who.Key, x.Name, unseen)
		}
	}()
	switch {
	case list.count == 0 && failure != nil && ctx.Err() != nil && x.Input.Err() != nil:
		return httpapi.InputEnded()
	case list.count == 0 && failure != nil:
		return refusedWith(failure)
	case list.count == 0 && unread != nil:
		return refusedWith(bodyFailure(unread))
	}
	list.err = cmp.Or(list.err, ctx.Err())
	if !list.end("") { // the client has no complete answer
		unseen = append(unseen, listed...)
	}
	return nil
}

// readNothing reads a body that must be empty. Some libraries cannot send a POST without {}.
func (x *call) readNothing() error {
	refused := func() error { return httpapi.Bad("this request takes no body; its parameters are in the query") }
	body, err := x.readAll(16, refused)
	if text := string(bytes.TrimSpace(body)); text != "" && text != "{}" {
		return refused()
	}
	return err
}

const (
	peekCountDefault = 10
	peekCountMax     = 1000
)

func (x *call) peek() error {
	next, fromErr := x.Number("from", 0, 0, wire.InstanceMax)
	count, countErr := x.Number("count", peekCountDefault, 1, peekCountMax)
	bodyMax, sizeErr := x.Number("maxBodyBytes", wire.InlineMax, 0, math.MaxInt64)
	if err := cmp.Or(fromErr, countErr, sizeErr, x.readNothing()); err != nil {
		return err
	}
	list, more := newMessageList(x), false
	o := client.PeekOptions{From: next, Count: count + 1, Details: true}
	failure := x.gateway.Peek(x.Context(), x.Caller.Who.Key, x.Name, o, func(d *client.Delivery) bool {
		if more = uint64(list.count) == count; more {
			return false
		}
		m, size := describeMessage(d), min(d.Length, int64(bodyMax))
		x.outgoing.Add(max(answerCost(d, size)-x.outgoing.Held(), 0)) // an operator's look at a queue does not wait
		if err := list.add(m, d.Body(), size); err != nil {
			m.BodyError = bodyFailure(err).Error()
			list.addEncoded(m)
		}
		next = d.Offset + 1
		return list.err == nil
	})
	if list.count == 0 && failure != nil {
		return refusedWith(failure)
	}
	list.end(fmt.Sprintf(`,"next":%d,"more":%t`, next, more || failure != nil))
	return nil
}

// receiveGrace is how long a receive without a wait goes on after the end of the client's input. It is short, because
// the client may have left, and nobody would settle the messages.
const receiveGrace = time.Second

// untilInputEnds returns a context that also ends grace after the client's input has.
func (x *call) untilInputEnds(grace time.Duration) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(x.Context())
	stop := context.AfterFunc(x.Input, func() { time.AfterFunc(grace, cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}
