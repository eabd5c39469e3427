package client

import (
	"context"
	"errors"
	"iter"
	"time"

	"weida/broker/wire"
)

// PeekOptions select the messages to peek at. The zero value selects all.
type PeekOptions struct {
	From   uint64 // lowest offset
	Count  uint64 // the most messages to return; no limit if zero
	States bool   // set each Delivery's State
	// Details sets each Delivery's State and Details.
	Details bool
}

// State says when a message in a queue can be delivered. The zero value means now, and without a time limit.
type State struct {
	Delay time.Duration // until the message may be delivered
	TTL   time.Duration // until it expires, by its own ttl or the queue's; at least 1 ms, or 0 if it does not
	Dead  string        // why it waits for the dead-letter queue, as in wire.HeaderReason; empty if it does not
}

// Details say how long a message has waited, and who has it.
type Details struct {
	Age     time.Duration // since its publish
	Error   string        // the last one that a handler has reported
	Held    bool          // a consumer has the message
	HeldFor time.Duration
	// These name that consumer, if it is the caller's own or the caller has the permission admin on the queue. Client is
	// empty for a key of the trust list, and From if the queue's leader has not learned the address.
	Subscription, Client, From string
}

// detailsOf returns nil if f describes an earlier message, or none.
func detailsOf(f *wire.MessageDetails, offset uint64) *Details {
	if f == nil || f.Offset != offset {
		return nil
	}
	return &Details{duration(f.Age), f.Error, f.Held, duration(f.HeldFor), f.Subscription, f.Client, f.From}
}

// stateOf returns the state of the message at offset. info may describe an earlier message.
func stateOf(info *wire.MessageInfo, offset uint64) State {
	if info.Offset != offset {
		return State{}
	}
	return State{Delay: duration(info.Delay), TTL: duration(info.TTL), Dead: info.Dead}
}

// ErrPeeked is returned by an attempt to settle a message from Peek.
var ErrPeeked = errors.New("client: a peeked message cannot be settled; nothing was changed; use a Consumer")

// peekPage limits the messages requested on one stream.
const peekPage = 1024

// Peek iterates over a queue's messages in offset order, without changing anything. They cannot be settled (ErrPeeked).
// A Delivery's Attempt is the number of deliveries so far. Messages that are added or removed meanwhile may or may not
// appear. Read a large body before requesting the next message.
//
// An error ends the iteration: a *wire.Error (such as wire.UnknownQueue), a connection error or ctx's error.
func (c *Client) Peek(ctx context.Context, queue string, o PeekOptions) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		if err := checkNames(queue, ""); err != nil {
			yield(nil, err)
			return
		}
		from, left := o.From, o.Count
		if left == 0 {
			left = ^uint64(0)
		}
		request := wire.TypeOpenPeek
		if o.Details {
			request = wire.TypeOpenPeekDetails
		} else if o.States {
			request = wire.TypeOpenPeekAll
		}
		for left > 0 {
			page := &peek{queue: queue, from: from, count: min(left, peekPage), states: o.States || o.Details}
			var end *wire.PeekEnd
			err := c.do(ctx, queue, true, func(l *link) (err error) {
				end, err = page.run(ctx, l, request, yield)
				return unlessOlder(err)
			})
			switch {
			case err != nil:
				yield(nil, err)
				return
			case end == nil || !end.More: // the caller stopped, or the queue has no more
				return
			case end.Next <= from:
				yield(nil, protocolError("a peek from offset %d did not advance: the next offset is %d", from, end.Next))
				return
			}
			from, left = end.Next, left-page.seen
		}
	}
}

// peek is the progress of one page of a Peek.
type peek struct {
	queue       string
	from, count uint64
	seen        uint64
	states      bool
}

// run passes the messages of one stream to yield. If the stream is lost, another run resumes after the last message. It
// returns nil, nil if the caller stopped iterating.
func (p *peek) run(ctx context.Context, l *link, kind wire.Type, yield func(*Delivery, error) bool) (
	*wire.PeekEnd, error,
) {
	ctx, cancel := context.WithCancel(ctx) // the bodies end with the page
	defer cancel()
	if p.seen == p.count {
		return &wire.PeekEnd{Next: p.from, More: true}, nil
	}
	open := &wire.OpenPeek{Queue: p.queue, From: p.from, Count: p.count - p.seen}
	var request wire.Frame = open
	switch kind {
	case wire.TypeOpenPeekAll:
		request = (*wire.OpenPeekAll)(open)
	case wire.TypeOpenPeekDetails:
		request = (*wire.OpenPeekDetails)(open)
	default:
	}
	o, err := l.ask(ctx, request)
	if err != nil {
		return nil, err
	}
	defer o.end()
	defer context.AfterFunc(ctx, func() { abandon(o.stream) })()
	var info wire.MessageInfo
	var details *wire.MessageDetails
	for {
		f, err := o.next(ctx)
		if err != nil {
			return nil, err
		}
		switch f := f.(type) {
		case *wire.PeekEnd:
			return f, nil
		case *wire.MessageInfo:
			info = *f
		case *wire.MessageDetails:
			details = f
		case *wire.Deliver:
			if p.seen == p.count || f.Offset < p.from {
				return nil, protocolError("a peek returned offset %d, which was not requested", f.Offset)
			}
			p.from, p.seen = f.Offset+1, p.seen+1
			more, err := l.show(ctx, p.queue, f, func(d *Delivery) bool {
				if p.states {
					d.State, d.Details = new(stateOf(&info, d.Offset)), detailsOf(details, d.Offset)
				}
				return yield(d, nil)
			})
			if !more {
				return nil, err
			}
		default:
			return nil, frameError(f, "in response to a peek")
		}
	}
}

// show passes a message of a peek or a receive to yield. Its large body can be read until yield returns or ctx ends.
func (l *link) show(ctx context.Context, queue string, f *wire.Deliver, yield func(*Delivery) bool) (bool, error) {
	d, err := newDelivery(queue, f, &origin{bodies: &l.bodies, ctx: ctx, lost: l.lost})
	if err != nil {
		return false, err
	}
	defer d.discard()
	if f.Large {
		defer context.AfterFunc(ctx, d.discard)()
	}
	return yield(d), nil
}
