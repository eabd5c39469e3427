package harm

import (
	"cmp"
	"math"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
)

// queueChange judges a change of a queue's spec.
type queueChange struct {
	*judge
	before, after control.QueueSpec
	// live returns the queue's counts, or nil. It is called only if they matter, because they cost a request.
	live func() *status.Live
}

func (j *judge) queue(q *control.Queue, after control.QueueSpec, byPolicy bool) {
	c := queueChange{j, q.Spec, after, sync.OnceValue(func() *status.Live { return j.Live(q) })}
	c.copies()
	c.order()
	c.repeats()
	c.history()
	c.ttl(after.SparesPresentMessages() || (byPolicy && q.HasDefaultTTL()))
	c.length()
	j.arrivals(q, &after.Delivery)
	c.attempts()
	c.ackTimeout()
	c.deadLetters()
	c.lifetime(q)
}

// holds reports whether the queue may have messages.
func (c queueChange) holds() bool { return c.live() == nil || c.live().Present() > 0 }

// some names the messages that the queue may have.
func (c queueChange) some() string {
	if c.live() == nil {
		return "any of its messages (its leader gives no count)"
	}
	return "up to " + countOfMessages(c.live().Present())
}

// verb says what the queue does with a dead message after the change.
func (c queueChange) verb() string {
	if c.after.Delivery.KeepsDeadLetters() {
		return "dead-letter"
	}
	return "delete"
}

func (c queueChange) copies() {
	if c.after.Replicas < c.before.Replicas {
		c.harm(status.HarmCopies, "its replicas go from %d to %d", c.before.Replicas, c.after.Replicas)
	}
	if c.before.Durability == control.Flushed && c.after.Durability == control.Written {
		c.harm(status.HarmCopies, "its durability goes from flushed to written, so a power cut can lose confirmed messages")
	}
}

func (c queueChange) order() {
	const remedy = "; to keep their order, stop the publishers until the queue is empty"
	waits := func() bool { return c.live() == nil || c.live().Present() > c.live().Dead }
	was, now := &c.before.Delivery, &c.after.Delivery
	if was.GroupConcurrency == 0 && now.GroupConcurrency != 0 && waits() {
		c.harm(status.HarmOrder, "the messages that it holds now belong to no group, so new messages can overtake "+
			"them"+remedy)
	}
	if was.GroupConcurrency != 0 && now.GroupConcurrency == 0 {
		c.harm(status.HarmOrder, "without groupConcurrency, several consumers get the messages of one group at once")
	}
	if was.SingleActiveConsumer && !now.SingleActiveConsumer {
		c.harm(status.HarmOrder, "without singleActiveConsumer, several consumers get its messages at once")
	}
	if bound(c.after.PriorityLevels, false) > bound(c.before.PriorityLevels, false) && waits() {
		c.harm(status.HarmOrder, "with more priorityLevels, new messages can overtake those of the same priority"+remedy)
	}
}

func (c queueChange) repeats() {
	was, now := c.before.Deduplication.WithDefaults(), c.after.Deduplication.WithDefaults()
	if now.Window < was.Window || now.Keys < was.Keys {
		c.harm(status.HarmOrder, "it forgets idempotency keys sooner, so a repeated publish can be stored again")
	}
}

func (c queueChange) history() {
	if !c.after.KeepsLessHistory(c.before) {
		return
	}
	text := "its history is deleted"
	if c.after.KeepsHistory() {
		text = "its history beyond the new limits is deleted, in whole blocks of up to 16 MiB"
	}
	if live := c.live(); live != nil && live.History != nil {
		text += "; it has " + countOfMessages(live.History.Messages)
	}
	c.harm(status.HarmHistory, "%s", text)
}

const noDeadLetters = "; the queue has no dead-letter route"

func (c queueChange) ttl(spares bool) {
	was, now := &c.before.Delivery, &c.after.Delivery
	switch ttl := time.Duration(now.TTL); {
	case bound(uint64(now.TTL), now.TTLZero) >= bound(uint64(was.TTL), was.TTLZero):
	case !c.holds() || (spares && c.live() != nil && !c.live().RaisedTTL):
		if !now.KeepsDeadLetters() {
			c.warn("a ttl of %v will delete each later message that waits so long"+noDeadLetters, ttl)
		}
	case now.TTLZero:
		c.harm(status.HarmMessages, "a ttl of 0 may %s %s: each one that returns from a consumer", c.verb(), c.some())
	case c.live() != nil && c.live().OldestAgeSeconds >= ttl.Seconds():
		c.harm(status.HarmMessages, "a ttl of %v will %s %s; the oldest is past that age already", ttl, c.verb(), c.some())
	default:
		c.harm(status.HarmMessages, "a ttl of %v may %s %s: each one that reaches that age", ttl, c.verb(), c.some())
	}
}

func (c queueChange) length() {
	was, now := &c.before.Delivery, &c.after.Delivery
	oldLength, oldBytes := dropsBeyond(was)
	length, bytes := dropsBeyond(now)
	if length >= oldLength && bytes >= oldBytes {
		return
	}
	live, found := c.live(), len(c.Harms)
	switch {
	case length >= oldLength || (live != nil && live.Present()-live.Dead <= length):
	case live == nil:
		c.harm(status.HarmMessages, "a maxLength of %d may %s %s", length, c.verb(), c.some())
	case live.Ready > length:
		c.harm(status.HarmMessages, "a maxLength of %d will %s %s at once, of %d that are ready", length, c.verb(),
			countOfMessages(live.Ready-length), live.Ready)
	default:
		c.harm(status.HarmMessages, "a maxLength of %d may %s up to %s when held or delayed ones become ready", length,
			c.verb(), countOfMessages(live.Present()-live.Dead-length))
	}
	if bytes < oldBytes && (live == nil || live.Bytes > bytes) {
		c.harm(status.HarmMessages, "a maxLengthBytes of %d may %s %s at once, until the ready ones fit", bytes, c.verb(),
			c.some())
	}
	switch {
	case was.HasMaxLength() && (was.RejectPublish || was.RejectPublishDLX):
		c.harm(status.HarmMessages, "without rejectPublish, a publish at its maximum length is no longer refused, and %ss "+
			"the oldest message", c.verb())
	case len(c.Harms) == found && !now.KeepsDeadLetters():
		c.warn("at its new maximum length, a publish will delete the oldest message" + noDeadLetters)
	}
}

// attempts judges a lower maxAttempts. It acts at a message's next failure, so it takes attempts only from messages
// that have failed before.
func (c queueChange) attempts() {
	limit := c.after.Delivery.MaxAttempts
	if bound(limit, false) >= bound(c.before.Delivery.MaxAttempts, false) || !c.holds() {
		return
	}
	const text = "a maxAttempts of %d may %s %s; attempts that have failed already count"
	if live := c.live(); live == nil || live.Released+live.TimedOut > 0 {
		c.harm(status.HarmMessages, text, limit, c.verb(), c.some())
	} else {
		c.warn(text, limit, c.verb(), c.some())
	}
}

// ackTimeout judges a first ack timeout, which also holds for the open deliveries. A changed one leaves
// their deadlines.
func (c queueChange) ackTimeout() {
	now := &c.after.Delivery
	if c.before.Delivery.AckTimeout != 0 || now.AckTimeout == 0 || now.MaxAttempts == 0 {
		return
	}
	if live := c.live(); live == nil || live.Unsettled > 0 {
		c.harm(status.HarmMessages, "an ackTimeout of %v may %s the messages that consumers hold: each one that has no "+
			"attempt left then", time.Duration(now.AckTimeout), c.verb())
	}
}

func (c queueChange) deadLetters() {
	was, now := &c.before.Delivery, &c.after.Delivery
	switch {
	case !was.KeepsDeadLetters():
	case !now.KeepsDeadLetters() && c.holds():
		c.harm(status.HarmRoute, "the end of its dead-letter route may delete %s: each one that would have become a dead "+
			"letter", c.some())
	case !now.KeepsDeadLetters():
		c.harm(status.HarmRoute, "the end of its dead-letter route will delete each later message that would have become "+
			"a dead letter")
	case was.KeepUnroutable && !now.KeepUnroutable:
		c.harm(status.HarmMessages, "without keepUnroutable, a message beyond its maximum length is deleted if no binding "+
			"matches its dead letter")
	}
}

func (c queueChange) lifetime(q *control.Queue) {
	was, now := c.before.Lifetime, c.after.Lifetime
	begins := (now.AutoDelete && !was.AutoDelete) || (now.Expires != 0 && was.Expires == 0)
	sooner := bound(uint64(now.Expires), false) < bound(uint64(was.Expires), false) ||
		(now.AutoDelete && c.after.DeleteOnCancel && !c.before.DeleteOnCancel)
	if (begins || sooner) && c.holds() {
		c.harm(status.HarmMessages, "its new lifetime may delete %s with the queue, once that is unused", c.some())
	}
	if begins {
		c.warn("once it is unused, it is deleted with its bindings and any history")
	}
	if begins && !was.AutoDelete && was.Expires == 0 && !c.before.IsExclusive() {
		end := &judge{Facts: c.Facts}
		newRemoval(end).endQueue(q, c.live())
		for _, h := range end.Harms {
			c.harm(h.Kind, "once it is unused, it is deleted: %s", h.Text)
		}
	}
}

// bound returns a limit of a spec, or math.MaxUint64 if there is none.
func bound(n uint64, zero bool) uint64 {
	if zero {
		return 0
	}
	return cmp.Or(n, math.MaxUint64)
}

// dropsBeyond returns the ready messages, and their bytes, beyond which a queue drops the oldest.
func dropsBeyond(p *control.DeliveryPolicy) (messages, bytes uint64) {
	if p.RejectPublish || p.RejectPublishDLX {
		return math.MaxUint64, math.MaxUint64
	}
	return bound(p.MaxLength, p.MaxLengthZero), bound(p.MaxLengthBytes, p.MaxLengthBytesZero)
}
