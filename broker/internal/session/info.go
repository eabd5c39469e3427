package session

import (
	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
)

// describer makes the MESSAGE_INFO frames for messages that were looked up at about the same time.
type describer struct {
	now, ttl uint64 // the queue time and the policy's time to live, in milliseconds
}

func newDescriber(q *engine.Queue) describer { return describer{now: q.Time(), ttl: q.Policy().TTL} }

// describe returns the times and the state of a message. The times can be published again, as a restore does.
func (d describer) describe(m *queue.Message) wire.MessageInfo {
	delay, ttl := m.Remaining(d.now)
	if d.ttl > 0 {
		end := m.Published + d.ttl
		if left := max(end-min(d.now, end), 1); ttl == 0 || left < ttl {
			ttl = left
		}
	}
	return wire.MessageInfo{
		Offset: m.Offset, Delay: min(delay, wire.DurationMax), TTL: min(ttl, wire.DurationMax), Dead: m.Dead.String(),
	}
}

// informs reports whether a frame says more than the offset.
func informs(f *wire.MessageInfo) bool {
	return f.Attempt|f.Delay|f.TTL != 0 || f.Dead != "" || len(f.Headers) > 0
}
