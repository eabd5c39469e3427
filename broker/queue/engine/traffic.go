package engine

import (
	"weida/broker/queue"
	"weida/broker/queue/traffic"
	"weida/broker/wire"
)

// Traffic returns what this replica has counted beside the queue's state.
func (q *Queue) Traffic() traffic.Report { return q.traffic.Report(q.o.Clock.Now()) }

// CountTooLarge counts n publishes that a node has refused for their size, before they reached the queue.
func (q *Queue) CountTooLarge(n uint64) {
	q.traffic.Refused(q.o.Clock.Now(), traffic.TooLarge, n, false)
}

// countDeliveries adds the effects of one command to those of its entry.
func countDeliveries(entry *traffic.Entry, c *queue.Command, effects []queue.Effect) {
	for i := range effects {
		switch kind := effects[i].Kind; {
		case kind == queue.Assigned:
			entry.Assigned++
		case kind == queue.Settled && c.Verb == queue.Withdraw && !c.Redeliver:
			entry.Withdrawn++
		}
	}
}

// countRefusal counts a publish that a limit has refused. A mover keeps its message, so its attempts do not count.
func (p *Producer) countRefusal(m *Message, why *wire.Error, stored bool) {
	q, cause := p.q, p.q.causeOf(m, why.Code)
	if cause == traffic.BytesLimit || cause == traffic.LengthLimit {
		q.traffic.Unfit(uint64(m.stored), uint64(m.payload), q.Counts().In)
	}
	if cause != 0 && !queue.IsMover(p.id) {
		q.traffic.Refused(q.o.Clock.Now(), cause, 1, stored)
	}
}

// causeOf returns 0 for a refusal that is about the request, about an earlier message, or about a change of leader.
func (q *Queue) causeOf(m *Message, code wire.Code) traffic.Cause {
	switch {
	case code == wire.TooLarge:
		return traffic.TooLarge
	case code == wire.DiskFull:
		return traffic.DiskFull
	case code == wire.BadGroup:
		return traffic.BadGroup
	case code != wire.QueueFull:
		return 0
	}
	switch m.refusal {
	case queue.TooLong:
		return traffic.LengthLimit
	case queue.GroupFull:
		return traffic.GroupLimit
	case queue.TooManyGroups:
		return traffic.TooManyGroups
	case queue.Full:
		limits := q.spec.Load().Limits
		if limits.Bytes == 0 || (limits.Messages != 0 && q.Counts().Present() >= limits.Messages) {
			return traffic.MessagesLimit
		}
		return traffic.BytesLimit
	default:
		return 0
	}
}
