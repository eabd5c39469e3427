package session

import (
	"cmp"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
)

// describer makes the MESSAGE_INFO frames for messages that were looked up at about the same time.
type describer struct {
	now, ttl uint64 // the queue time and the policy's time to live, in milliseconds
}

func newDescriber(q *engine.Queue) describer { return describer{now: q.Time(), ttl: q.Policy().TTL} }

// age returns the milliseconds since a message's first publish.
func (d describer) age(m *queue.Message) uint64 { return d.now - min(d.now, m.Published) + m.Age }

// leftByPolicy returns the rest of the time to live that the policy gives a message, or 0 if it gives none.
func (d describer) leftByPolicy(m *queue.Message) uint64 {
	ttl := cmp.Or(m.SparedTTL, d.ttl)
	if d.ttl == 0 || m.SparedTTL > wire.LongTimeMaxMS {
		return 0
	}
	return max(ttl-min(ttl, d.age(m)), 1)
}

// describe returns the times and the state of a message. Its time to live is the shorter of its own and the policy's.
func (d describer) describe(m *queue.Message) wire.MessageInfo {
	delay, ttl := m.Remaining(d.now)
	if left := d.leftByPolicy(m); left != 0 && (ttl == 0 || left < ttl) {
		ttl = left
	}
	if m.Scheduled != nil && ttl != 0 { // it begins when the message arrives
		ttl += m.Published - min(m.Published, d.now)
	}
	return wire.MessageInfo{
		Offset: m.Offset, Delay: min(delay, wire.LongTimeMaxMS), TTL: min(ttl, wire.LongTimeMaxMS),
		Dead: m.Dead.String(),
	}
}

// forBackup keeps a message's own time to live apart from the policy's, which may change after a restore.
func (d describer) forBackup(m *queue.Message) *wire.BackupInfo {
	_, ttl := m.Remaining(d.now)
	info := &wire.BackupInfo{OwnTTL: min(ttl, wire.LongTimeMaxMS), UntrustedOrigin: !m.TrustedOrigin}
	if d.ttl > 0 {
		info.Age = max(d.age(m), 1)
		if m.SparedTTL != 0 {
			info.Age = wire.AgeSpared + d.leftByPolicy(m)
		}
	}
	return info
}

// informs reports whether a frame says more than the offset.
func informs(f *wire.MessageInfo) bool {
	return f.Attempt|f.Delay|f.TTL != 0 || f.Dead != "" || len(f.Headers) > 0 || (f.Backup != nil && f.Backup.Age != 0)
}
