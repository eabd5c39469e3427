package amqp

import (
	"context"
	"time"

	"weida/broker/wire/amqp/frame"
	"weida/internal/host/wait"
)

// outstanding lists the messages of a channel that have no outcome yet, oldest first.
type outstanding struct {
	mu             monitor      // is notified when the list becomes empty
	confirms       bool         // guarded by mu; the client has selected confirms
	lastTag        uint64       // guarded by mu
	oldest, newest *publication // guarded by mu
	answeredAt     time.Time    // guarded by mu; when a confirm last left the list empty
}

func (o *outstanding) hasConfirms() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.confirms
}

// add appends a message, and gives it the next tag if the channel has confirms.
func (o *outstanding) add(p *publication) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.confirms {
		o.lastTag++
		p.tag = o.lastTag
	}
	if p.earlier = o.newest; p.earlier == nil {
		o.oldest = p
	} else {
		p.earlier.later = p
	}
	o.newest = p
}

// removeLocked takes a message out of the list.
func (o *outstanding) removeLocked(p *publication) {
	if p.earlier == nil {
		o.oldest = p.later
	} else {
		p.earlier.later = p.later
	}
	if p.later == nil {
		o.newest = p.earlier
	} else {
		p.later.earlier = p.earlier
	}
	p.earlier, p.later = nil, nil
	if o.oldest == nil {
		o.mu.notify()
	}
}

func (pub *publishing) confirmSelect(m *frame.ConfirmSelect) error {
	pub.outstanding.mu.Lock()
	pub.outstanding.confirms = true
	pub.outstanding.mu.Unlock()
	return pub.reply(m.NoWait, &frame.ConfirmSelectOk{})
}

// finish ends the wait for a message, and sends its confirm if it has a tag. It does not wait for earlier messages, so
// a slow queue delays no confirm of another.
func (pub *publishing) finish(p *publication, ok bool) {
	p.clock.Resume()
	o := &pub.outstanding
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case p.tag == 0:
	case ok:
		pub.conn.out.sendAck(&pub.outlet, p.tag, p == o.oldest)
	default:
		pub.send(&frame.BasicNack{DeliveryTag: p.tag})
	}
	o.removeLocked(p)
	if p.tag != 0 && o.oldest == nil {
		o.answeredAt = time.Now()
	}
}

// pauseAfterConfirms waits until the channel's last confirm is confirmPause old.
func (pub *publishing) pauseAfterConfirms(ctx context.Context) {
	o := &pub.outstanding
	o.mu.Lock()
	left := confirmPause - time.Since(o.answeredAt)
	o.mu.Unlock()
	if left > 0 {
		wait.Sleep(ctx, left)
	}
}

// awaitPublishes waits until the channel's publishes have their outcomes, and their confirms are sent.
func (pub *publishing) awaitPublishes(ctx context.Context) error {
	o := &pub.outstanding
	return o.mu.until(ctx, func() bool { return o.oldest == nil })
}

// lastAck describes the last basic.ack in a chunk that was sent for the oldest unanswered message of its channel.
type lastAck struct {
	outlet     *outlet // nil if there is none
	tag        uint64
	start, end int // of its frame
}

// sendAck queues the confirm of one message. oldest says that all earlier messages of the channel have theirs.
//
// If the unwritten output ends with such a confirm of the previous tag, one cumulative confirm replaces both. It thus
// never covers an unfinished message. Nor does it span a nack, which some clients would then report as an ack.
func (w *writer) sendAck(o *outlet, tag uint64, oldest bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || o.closed {
		return
	}
	k := w.tail(o.number)
	last, before := k.lastAck, len(k.frames)
	ack := frame.BasicAck{DeliveryTag: tag, Multiple: last.outlet == o && last.tag == tag-1 && last.end == before}
	start := before
	if ack.Multiple {
		start = last.start
	}
	k.frames = frame.AppendMethod(k.frames[:start], o.number, &ack)
	w.count(k, int64(len(k.frames)-before), true)
	if oldest {
		k.lastAck = lastAck{o, tag, start, len(k.frames)}
	}
}
