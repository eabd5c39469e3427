package status

import (
	"fmt"
	"math"
	"time"

	"weida/broker/control"
)

// RemovesMessages reports whether a change of a queue's spec can cost it messages that it holds.
func RemovesMessages(before, after control.QueueSpec) bool {
	return len(RemovalWarnings(before, after, nil)) > 0
}

// RemovalWarnings returns a sentence for each way in which a change of a queue's spec deletes or dead-letters messages
// that the queue holds. live is nil if the queue's leader does not answer.
func RemovalWarnings(before, after control.QueueSpec, live *Live) (list []string) {
	some := "any of its messages (its leader gives no count)"
	if live != nil {
		if live.Present() == 0 {
			return nil
		}
		some = "up to " + countOfMessages(live.Present())
	}
	was, now, verb := before.Delivery, after.Delivery, "delete"
	if now.KeepsDeadLetters() {
		verb = "dead-letter"
	}
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	switch ttl := time.Duration(now.TTL); {
	case bound(uint64(now.TTL), now.TTLZero) >= bound(uint64(was.TTL), was.TTLZero):
	case now.TTLZero:
		add("a ttl of 0 may %s %s: each one that returns from a consumer", verb, some)
	case live != nil && live.OldestAgeSeconds >= ttl.Seconds():
		add("a ttl of %v will %s %s; the oldest is past that age already", ttl, verb, some)
	default:
		add("a ttl of %v may %s %s: each one that reaches that age", ttl, verb, some)
	}
	oldLength, oldBytes := dropsBeyond(was)
	length, bytes := dropsBeyond(now)
	switch {
	case length >= oldLength || live != nil && live.Present()-live.Dead <= length:
	case live != nil && live.Ready > length:
		add("a maxLength of %d will %s %s at once, of %d that are ready", length, verb,
			countOfMessages(live.Ready-length), live.Ready)
	case live != nil:
		add("a maxLength of %d may %s up to %s when held or delayed ones become ready", length, verb,
			countOfMessages(live.Present()-live.Dead-length))
	default:
		add("a maxLength of %d may %s %s", length, verb, some)
	}
	if bytes < oldBytes && (live == nil || live.Bytes > bytes) {
		add("a maxLengthBytes of %d may %s %s at once, until the ready ones fit", bytes, verb, some)
	}
	if bound(now.MaxAttempts, false) < bound(was.MaxAttempts, false) {
		add("a maxAttempts of %d may %s %s; attempts that have failed already count", now.MaxAttempts, verb, some)
	}
	if was.KeepsDeadLetters() && !now.KeepsDeadLetters() {
		add("the end of its dead-letter route may delete %s: each one that would have become a dead letter", some)
	}
	if lived, lives := before.Lifetime, after.Lifetime; lives.AutoDelete && !lived.AutoDelete ||
		bound(uint64(lives.Expires), false) < bound(uint64(lived.Expires), false) {
		add("its new lifetime may delete %s with the queue, once that is unused", some)
	}
	return list
}

// DropsPresent reports whether a lower maximum length can delete or dead-letter messages that a queue has. Those that
// are held or delayed count, because they can become ready.
func DropsPresent(before, after control.DeliveryPolicy, live *Live) bool {
	oldLength, oldBytes := dropsBeyond(before)
	length, bytes := dropsBeyond(after)
	return length < oldLength && live.Present()-live.Dead > length || bytes < oldBytes && live.Bytes > bytes
}

// LaterLossWarnings returns a sentence for each way in which a change of a queue's spec loses later messages, unless
// RemovalWarnings names that way for the present ones. live may be nil.
func LaterLossWarnings(before, after control.QueueSpec, live *Live) (list []string) {
	was, now := before.Delivery, after.Delivery
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	oldLength, oldBytes := dropsBeyond(was)
	length, bytes := dropsBeyond(now)
	const deleted = "; the queue has no dead-letter route"
	switch {
	case length >= oldLength && bytes >= oldBytes:
	case was.RejectPublish || was.RejectPublishDLX:
		verb := "deletes"
		if now.KeepsDeadLetters() {
			verb = "dead-letters"
		}
		add("without rejectPublish, a publish at its maximum length is no longer refused, and %s the oldest message", verb)
	case !now.KeepsDeadLetters() && live != nil && live.Present()-live.Dead <= length && live.Bytes <= bytes:
		add("at its new maximum length, a publish will delete the oldest message" + deleted)
	}
	if now.KeepsDeadLetters() || live == nil || live.Present() > 0 {
		return list
	}
	if bound(uint64(now.TTL), now.TTLZero) < bound(uint64(was.TTL), was.TTLZero) {
		add("a ttl of %v will delete each later message that waits so long"+deleted, time.Duration(now.TTL))
	}
	if was.KeepsDeadLetters() {
		add("the end of its dead-letter route will delete each later message that would have become a dead letter")
	}
	return list
}

// HistoryWarning returns what a change of a queue's spec deletes of its history, or "". live may be nil.
func HistoryWarning(before, after control.QueueSpec, live *Live) (text string) {
	switch {
	case !before.KeepsHistory():
		return ""
	case !after.KeepsHistory():
		text = "its history is deleted"
	case after.KeepsLessHistory(before):
		text = "its history beyond the new limits is deleted, in whole blocks of up to 16 MiB"
	default:
		return ""
	}
	if live != nil && live.History != nil {
		text += "; it has " + countOfMessages(live.History.Messages)
	}
	return text
}

// bound returns a limit of a spec, or math.MaxUint64 if there is none.
func bound(n uint64, zero bool) uint64 {
	if n == 0 && !zero {
		return math.MaxUint64
	}
	return n
}

// dropsBeyond returns the ready messages, and their bytes, beyond which a queue drops the oldest.
func dropsBeyond(p control.DeliveryPolicy) (messages, bytes uint64) {
	if p.RejectPublish || p.RejectPublishDLX {
		return math.MaxUint64, math.MaxUint64
	}
	return bound(p.MaxLength, p.MaxLengthZero), bound(p.MaxLengthBytes, p.MaxLengthBytesZero)
}

func countOfMessages(n uint64) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}
