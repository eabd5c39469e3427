package main

import (
	"encoding/hex"
	"slices"

	"weida/broker/queue"
	"weida/broker/queue/mover"
)

// This file has the model's rules for an operator's commands.

// pauseModel is what the model knows of a queue's pause.
type pauseModel struct {
	active bool
	length span // without a length, only a Resume ends it
}

// followLever follows a command of an operator before its effects.
func (m *model) followLever(c *appliedCommand, effects []queue.Effect) {
	switch c.Kind {
	case queue.Pause:
		m.pause = pauseModel{true, span{c.proposed, micros(max(c.Delay, 1)-1) * millisecond, pauseEnded}}
	case queue.Resume:
		if m.pause.active && m.l.state.Counts().Unsettled > 0 {
			m.count(resumed)
		}
		m.pause = pauseModel{}
	case queue.DetachSparing:
		m.detachSparing(c)
	case queue.CloseConsumer:
		m.closeConsumer(c, effects[0])
	case queue.Remove, queue.BeginMove:
		if c.Selection != nil && (c.Kind == queue.Remove || effects[0].Kind == queue.Refused || effects[0].Count > 0) {
			m.checkSelection(c, effects[0])
		}
	default:
	}
}

// checkPause judges an assignment.
func (m *model) checkPause(t *tracked) {
	if p := m.pause; p.active && p.length.length == 0 {
		m.k.fail("O1 g%d: %v is assigned while the queue is paused", m.g, t.m)
	} else if p.active {
		m.onTime(t, p.length, "is delivered")
		m.pause = pauseModel{}
	}
}

// closeConsumer takes back the deliveries of a closed consumer. H1 reports a late settle that takes effect, and Q6c a
// used attempt.
func (m *model) closeConsumer(c *appliedCommand, e queue.Effect) {
	h, returned := m.holders[c.Subscription], uint64(0)
	for _, t := range m.all() {
		switch x := t.holder; {
		case x == nil:
		case x.poll && c.Subscription == "~lease-"+hex.EncodeToString(x.identity[:16]),
			!x.poll && x == h && h.session == c.Session:
			m.spare(t)
			returned++
			m.count(map[bool]rule{true: leasesClosed, false: consumerClosed}[x.poll])
		}
	}
	if e.Count != returned {
		m.k.fail("O2 g%d: closing %q has the effect %+v, and it held %d messages", m.g, c.Subscription, e, returned)
	}
	if h != nil && h.session == c.Session {
		m.unsubscribe(c.Subscription)
	}
}

// spare ends a delivery that uses no attempt, although a handler may have seen it.
func (m *model) spare(t *tracked) {
	m.endDelivery(t, 0)
	t.attempts--
	t.withdrawn = true
}

// detachSparing takes back the deliveries of a named subscription, which stays.
func (m *model) detachSparing(c *appliedCommand) {
	h := m.holders[c.Subscription]
	if h == nil || h.session != c.Session {
		return
	}
	for _, t := range m.all() {
		if t.holder == h {
			m.spare(t)
			m.count(detachedSparing)
		}
	}
	m.lose(h)
}

// revokedWithDeliveries is called when a consumer that has lost its permission ends. Its credit is withdrawn.
func (k *checker) revokedWithDeliveries(s *consumerStream) {
	k.stats.rule(consumerRevoked)
	s.r.revoked = s.engine.Subscription()
}

// checkRevoked judges a command that the engine proposes while it ends such a consumer.
func (k *checker) checkRevoked(r *replica, c *queue.Command) {
	if r.revoked != "" && c.Subscription == r.revoked && (c.Kind == queue.Detach || c.Kind == queue.Unsubscribe) {
		k.fail("O2 %v: the deliveries of %q use an attempt, because it has lost its permission", r, r.revoked)
	}
}

// checkSelection checks that a command takes all messages of its selection that are free, or is refused for a reason.
func (m *model) checkSelection(c *appliedCommand, e queue.Effect) {
	x, free, refused := c.Selection, uint64(0), false
	for _, offset := range x.Offsets {
		switch t := m.byOff[offset]; {
		case t == nil || t.left:
			refused = refused || !x.SkipGone
		case t.holder != nil || t.move != nil:
			refused = refused || !x.SkipHeld
		default:
			free++
		}
	}
	switch {
	case refused != (e.Kind == queue.Refused), !refused && e.Count > free, !refused && e.Count < free && len(x.Groups) > 0:
		m.k.fail("O3 g%d: %+v has %d free messages, and the effect %+v", m.g, x, free, e)
	case refused:
		m.count(selectionRefused)
	case len(x.Groups) > 0:
		m.count(blockedSelected)
	}
}

// isRemoved reports whether a command is a Remove that may take a message.
func (t *tracked) isRemoved(c *appliedCommand) bool {
	return c.Kind == queue.Remove && t.holder == nil && t.move == nil && slices.Contains(c.Selection.Offsets, t.offset)
}

// checkMovedDelay checks that a selected message keeps what is left of the delay of its publish.
func (k *checker) checkMovedDelay(r *replica, t *tracked, out mover.Message) {
	left := span{t.wait.from, t.wait.length - min(microsOf(out.Delay), t.wait.length), publishDelay}
	if t.attempts == 0 && t.dead == 0 && k.ledger(r.id).early(left, k.now) > 0 {
		k.fail("W2 %v moves %v with a delay of %v, and its delay was %+v", r, t.m, out.Delay, t.wait)
	} else if out.Delay > 0 {
		k.stats.rule(delayMoved)
	}
}
