package engine

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// GroupHash returns what a queue knows of the name of a message group. It is 0 only for the empty name. Names with
// the same hash are one group, which breaks no order.
func GroupHash(name []byte) uint64 {
	if len(name) == 0 {
		return 0
	}
	sum := sha256.Sum256(name)
	return max(binary.BigEndian.Uint64(sum[:]), 1)
}

// checkGroup refuses a group that is stated but has no effect, and a name that is too long. A message that another
// queue has stored keeps any name.
func (p *Producer) checkGroup(f *wire.Publish) *wire.Error {
	switch hasGroups := p.q.spec.Load().Delivery.GroupConcurrency != 0; {
	case f.Grouped && !hasGroups && !p.q.spec.Load().Stream:
		return &wire.Error{Code: wire.BadGroup, Detail: "The queue has no delivery.groupConcurrency"}
	case !hasGroups || f.Restored != nil || queue.IsMover(p.id):
		return nil
	}
	return wire.CheckGroupLength(len(wire.GroupOf(f.Headers)))
}

// checkGroupCapacity returns why the group of a message has no room for it, or 0.
func (p *Producer) checkGroupCapacity(f *wire.Publish) queue.Reason {
	q := p.q
	if q.spec.Load().Delivery.GroupConcurrency == 0 {
		return 0
	}
	var reason queue.Reason
	hash := GroupHash(wire.GroupOf(f.Headers))
	q.Read(func(s *queue.State) { reason = s.GroupRefusal(hash, f.Restored != nil || queue.IsMover(p.id)) })
	return reason
}

// groupRefusal returns nil unless the reason concerns message groups.
func (q *Queue) groupRefusal(reason queue.Reason) *wire.Error {
	switch reason {
	case queue.GroupFull:
		return &wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf(
			"The message's group has reached the queue's limits.groupMessages of %d",
			q.spec.Load().Limits.GroupMessages)}
	case queue.TooManyGroups:
		return &wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf(
			"The message's group is new, and the queue has the limit of %d message groups", queue.MessageGroupsMax)}
	default:
		return nil
	}
}

// MessageGroup is a message group, as the queue's leader sees it.
type MessageGroup struct {
	queue.MessageGroup
	Name    string        // "" if no message of the group could be read
	Age     time.Duration // of Oldest
	DueIn   time.Duration // until the delay or backoff of Oldest ends
	Longest Held          // the open delivery that has lasted longest, if there is one
}

// MessageGroups returns the chosen message groups, and the number of all. It reads one message of each for its name.
func (q *Queue) MessageGroups(choice queue.GroupSelection) (list []MessageGroup, total int) {
	groups, total := q.View().MessageGroups(choice)
	now := q.Time()
	for i := range groups {
		g := MessageGroup{MessageGroup: groups[i]}
		g.Age, g.DueIn = elapsed(g.Oldest.Published, now+g.Oldest.Age), elapsed(now, g.Oldest.Due)
		if headers, payload, err := q.OpenStored(g.Last); err == nil {
			name := wire.GroupOf(headers)
			g.Name = string(name[:min(len(name), wire.GroupMax)])
			_ = payload.Close() // it was only read
		}
		for _, open := range g.Held {
			if h := q.describeHeld(open, now); h.For >= g.Longest.For {
				g.Longest = h
			}
		}
		list = append(list, g)
	}
	return list, total
}
