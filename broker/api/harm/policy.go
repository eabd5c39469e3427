package harm

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
)

// definition judges a policy or a virtual host by what it does to each queue and exchange. Its user has not named
// those, so what it does to their later messages is a harm too.
func (j *judge) definition(m *control.Mutation) {
	if m.Verb != control.Delete && m.Definition == nil {
		return
	}
	about := func(subject string, later []string, judgeIt func(*judge)) {
		one := &judge{Facts: j.Facts}
		judgeIt(one)
		for _, h := range one.Harms {
			j.harm(h.Kind, "%s: %s", subject, h.Text)
		}
		if len(later) > 0 {
			text := fmt.Sprintf("%s: its later messages get %s", subject, strings.Join(later, ", "))
			j.Harms = append(j.Harms, status.Harm{Kind: status.HarmPolicy, Text: text, Of: subject})
		}
	}
	queues, exchanges := j.State.PolicyEffects(m)
	for _, e := range queues {
		later := laterLimits(&e.Before.Spec, &e.After)
		about("queue/"+e.Before.Metadata.Name, later, func(one *judge) { one.queue(&e.Before, e.After, true) })
	}
	for _, e := range exchanges {
		var later []string
		if e.Before.Metadata.UID != 0 && e.Before.Spec.AlternateExchange == "" && e.After.AlternateExchange != "" {
			later = []string{fmt.Sprintf("the alternate exchange %q, in place of a refusal", e.After.AlternateExchange)}
		}
		about("exchange/"+e.Before.Metadata.Name, later, func(one *judge) { one.exchange(&e.Before, &e.After) })
	}
}

// OfDefaults returns what the bounds of a queue's defaults do to its present messages, once a policy no longer replaces
// those bounds. A time to live from defaults spares them. live is as Facts.Live, and is called only if it matters.
func OfDefaults(e *control.QueueEffect, live func() *status.Live) []status.Harm {
	c := queueChange{new(judge), e.Before.Spec, e.DefaultBounds(), sync.OnceValue(live)}
	if was := &c.before.Delivery; was.RejectPublish || was.RejectPublishDLX { // the end of that refusal is named
		*was = control.DeliveryPolicy{MaxAttempts: was.MaxAttempts}
	}
	c.length()
	c.attempts()
	if c.after.Stream && c.after.KeepsLessHistory(c.before) {
		if live := c.live(); live != nil && (live.History == nil || live.History.Messages == 0) {
			return nil
		} else if live != nil && live.History.Bytes <= c.after.History.Bytes {
			c.after.History.Bytes = 0
		}
		c.history()
	}
	return c.Harms
}

// laterLimits names the values of a spec that remove, refuse, delay or reroute messages beyond an earlier spec.
func laterLimits(before, after *control.QueueSpec) (list []string) {
	was, now := &before.Delivery, &after.Delivery
	lower := func(field string, was, now uint64, shown any) {
		if now < was {
			list = append(list, fmt.Sprintf("the %s %v", field, shown))
		}
	}
	count := func(field string, was, now uint64) { lower(field, bound(was, false), bound(now, false), now) }
	length := func(field string, was, now control.Duration) {
		lower(field, bound(uint64(was), false), bound(uint64(now), false), time.Duration(now))
	}
	lower("ttl", bound(uint64(was.TTL), was.TTLZero), bound(uint64(now.TTL), now.TTLZero), time.Duration(now.TTL))
	lower("maxLength", bound(was.MaxLength, was.MaxLengthZero), bound(now.MaxLength, now.MaxLengthZero), now.MaxLength)
	lower("maxLengthBytes", bound(was.MaxLengthBytes, was.MaxLengthBytesZero),
		bound(now.MaxLengthBytes, now.MaxLengthBytesZero), now.MaxLengthBytes)
	count("maxAttempts", was.MaxAttempts, now.MaxAttempts)
	count("limits.messages", before.Limits.Messages, after.Limits.Messages)
	count("limits.bytes", before.Limits.Bytes, after.Limits.Bytes)
	length("ackTimeout", was.AckTimeout, now.AckTimeout)
	length("lifetime.expires", before.Lifetime.Expires, after.Lifetime.Expires)
	if was.HasMaxLength() && !was.RejectPublish && !was.RejectPublishDLX && (now.RejectPublish || now.RejectPublishDLX) {
		list = append(list, "a refusal at its maximum length")
	}
	if now.KeepsDeadLetters() && deadLetterRoute(was) != deadLetterRoute(now) {
		list = append(list, "the dead-letter route "+deadLetterRoute(now))
	}
	if now.FailedRetryDelay > max(was.FailedRetryDelay, was.Backoff.Initial) ||
		now.ReturnedRetryDelay > was.ReturnedRetryDelay || longestRetryDelay(now) > longestRetryDelay(was) {
		list = append(list, fmt.Sprintf("a retry delay of up to %v", time.Duration(longestRetryDelay(now))))
	}
	return list
}

func longestRetryDelay(p *control.DeliveryPolicy) control.Duration {
	return max(p.FailedRetryDelay, p.ReturnedRetryDelay, p.MaxRetryDelay, p.Backoff.Initial, p.Backoff.Max)
}

func deadLetterRoute(p *control.DeliveryPolicy) string {
	route := fmt.Sprintf("%q", cmp.Or(p.DeadLetterQueue, p.DeadLetterExchange))
	if key, fixed := p.DeadLetterKey(); fixed {
		route += fmt.Sprintf(" with the key %q", key)
	}
	return route
}
