package amqp

import (
	"strconv"
	"time"

	"weida/broker/client"
	"weida/broker/session/exchange"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/amqp/properties"
)

// wantHeader is the entry of a message's header table that names the evidence for its confirm.
const wantHeader = "x-weida-want"

// publishing serves a channel's publishes and confirms.
type publishing struct {
	*channelLink
	replyAddress func() (string, error)  // see requesting.replyAddress
	awaitRoom    func(*exchange.Message) // see consuming.awaitRoom
	partial      partialMessage          // guarded by conn.turn
	outstanding  outstanding

	transacted bool // guarded by conn.turn; set by tx.select
}

// publish routes a message, and sends it to its queues.
func (pub *publishing) publish(p *publication) error {
	if err := pub.conn.awaitUnanswered(pub.ctx, p.cost()); err != nil {
		return err
	}
	pub.conn.lastInput.needed = pub.conn.lastInput.needed || pub.getsNoAnswers()
	err := pub.route(p)
	if err == nil && p.lacksControlLeader() && pub.getsNoAnswers() {
		err = pub.awaitControlLeader(p)
	}
	if err == nil {
		err = pub.admitToQuotas(p)
	}
	if err != nil {
		pub.conn.releaseUnanswered(p.cost())
		return err
	}
	pub.sendToQueues(p)
	return nil
}

// sendToQueues sends a message that is routed, and that counts as unanswered. It does not wait for the outcome.
func (pub *publishing) sendToQueues(p *publication) {
	if p.refused == nil {
		pub.awaitRoom(p.routed)
	}
	pub.outstanding.add(p)
	if p.clock = pub.conn.declares.StopClock(); p.clock != nil && p.refused == nil {
		for queue := range p.routed.Queues {
			pub.conn.declares.Publishes(queue)
		}
	}
	if p.refused != nil {
		p.refuse(p.refused)
		return
	}
	if p.copyBytes = p.routed.CopyBytes(); p.copyBytes > 0 {
		pub.countCopies(p)
		pub.conn.addUnanswered(p.copyBytes)
	}
	if p.routed.AwaitsRestore() {
		p.unblock = pub.conn.announceBlocked("a queue is being restored from a backup")
	}
	p.routed.Send(p.body, p.answer)
}

// describe returns a message with what the encoded properties say, and its further routing keys.
func (pub *publishing) describe(raw []byte) (m client.Message, further []string, _ error) {
	p, err := frame.ParseProperties(raw)
	if err != nil {
		return m, nil, err
	}
	if p.Flags&frame.HasUserID != 0 && p.UserID != pub.conn.user {
		return m, nil, mismatch("the property user-id is %q, but the client logged in as %q", p.UserID, pub.conn.user)
	}
	if further, err = furtherKeys(p.Headers); err != nil {
		return m, nil, err
	}
	if m.TTL, err = timeToLive(&p); err != nil {
		return m, nil, err
	}
	if m.Want, err = wantOf(p.Headers); err != nil {
		return m, nil, err
	}
	if n := len(properties.Group(&p)); n > wire.GroupMax {
		return m, nil, frame.ChannelError(frame.PreconditionFailed, "the header %s has %d bytes; at most %d are allowed",
			header.GroupEntry, n, wire.GroupMax)
	}
	if _, blind := p.Headers.Get("BCC"); blind {
		p.Headers = p.Headers.Without("BCC")
		raw = p.Append(nil)
	}
	if p.ReplyTo == replyToName {
		if p.ReplyTo, err = pub.replyAddress(); err != nil {
			return m, nil, err
		}
		raw = p.Append(nil)
	} else if p.ReplyTo != "" {
		pub.conn.replyNames.add(p.ReplyTo)
	}
	m.Headers, err = pub.withDeliveryTime(properties.Headers(raw, &p), p.Headers)
	return m, further, err
}

// timeToLive returns the property expiration, or 0 if there is none.
func timeToLive(p *frame.Properties) (time.Duration, error) {
	if p.Flags&frame.HasExpiration == 0 {
		return 0, nil
	}
	millis, err := strconv.ParseUint(p.Expiration, 10, 64)
	if err != nil || millis > wire.LongTimeMaxMS {
		return 0, frame.ChannelError(frame.PreconditionFailed,
			"the property expiration is %.40q; it must be a number of milliseconds, from 0 to ten years", p.Expiration)
	}
	return time.Duration(max(millis, 1)) * time.Millisecond, nil // for weida, 0 means no limit
}

// wantOf returns the evidence that a header table asks for. The zero value stands for each queue's durability.
func wantOf(headers frame.Table) (wire.Want, error) {
	v, stated := headers.Get(wantHeader)
	if !stated {
		return wire.Want{}, nil
	}
	text, isText := v.Text()
	if !isText {
		return wire.Want{}, frame.ChannelError(frame.PreconditionFailed,
			"the header %s is %v; it must be a string, such as replicated:3:flushed", wantHeader, v)
	}
	want, err := wire.ParseWant(text[:min(len(text), 40)])
	if err != nil {
		return wire.Want{}, frame.ChannelError(frame.PreconditionFailed, "the header %s is invalid: %v", wantHeader, err)
	}
	return want, nil
}
