package engine

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// Selected is what a queue.Selection would take now.
type Selected struct {
	Messages   []queue.Message
	Gone, Held uint64 // left out
}

// Select finds the messages of a selection, and sets its Groups. The error names the first message that refuses it.
func (q *Queue) Select(x *queue.Selection) (s Selected, _ *wire.Error) {
	v, hasGroups := q.View(), q.Delivery().GroupConcurrency > 0
	x.Groups = nil
	for _, offset := range x.Offsets {
		switch obstacle := v.Obstacle(offset, x.Term); {
		case obstacle == 0:
			m := v.Peek(offset, 1)[0]
			s.Messages = append(s.Messages, m)
			// A message that was never delivered can become blocked before the command is applied, as at the end of a delay.
			if m.Blocked || (hasGroups && m.Attempt == 0) {
				if hash := q.groupOf(m); hash != 0 || m.Blocked {
					x.Groups = append(x.Groups, hash)
				}
			}
		case !x.Skips(obstacle):
			return Selected{}, q.SelectionError(queue.Effect{Reason: obstacle, Offset: offset})
		case obstacle == queue.Gone:
			s.Gone++
		default:
			s.Held++
		}
	}
	slices.Sort(x.Groups)
	x.Groups = slices.Compact(x.Groups)
	return s, nil
}

// groupOf returns the hash of a message's group, or 0 if the message cannot be read.
func (q *Queue) groupOf(m queue.Message) uint64 {
	headers, payload, err := q.OpenStored(m)
	if err != nil {
		return 0
	}
	_ = payload.Close() // it was only read
	return GroupHash(wire.GroupOf(headers))
}

// SelectionError explains the effect with which the queue has refused a selection.
func (q *Queue) SelectionError(e queue.Effect) *wire.Error {
	why := "is not in the queue"
	switch e.Reason {
	case queue.UnderDelivery:
		why = "is held by a consumer"
		for h := range q.Held(e.Offset, e.Offset) {
			why = fmt.Sprintf("has been held for %v by the consumer %.80q", h.For.Round(time.Second), h.Subscription)
			if h.From != "" {
				why += " from " + h.From
			}
		}
		why += "; pause the queue, and wait for that consumer or close it"
	case queue.InMove:
		why = "is being moved to another queue"
	case queue.Reused:
		why = "may be another one than you saw, because a data-loss event has reused offsets; peek at it, and state its term"
	default:
	}
	return &wire.Error{Code: wire.MessageUnavailable, Detail: fmt.Sprintf("The message at offset %d %s", e.Offset, why)}
}
