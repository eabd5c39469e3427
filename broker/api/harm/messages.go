package harm

import (
	"strings"

	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/control"
)

// Transfer is a move, a redrive or a replay into a queue that the user has named.
type Transfer struct {
	Target *control.Queue
	// Source is the durability that the messages have so far.
	Source control.Durability
	// Replicas is the number of their copies so far. It is 0 if they stay in their source too, or if a weaker target
	// refuses them anyway.
	Replicas int
	// AllowDrops says that the user lets the target drop messages for lack of room.
	AllowDrops bool
}

func (j *judge) transfer(t *Transfer) {
	for _, text := range (capacity.Target{Queue: t.Target, AllowDrops: t.AllowDrops}).Deletions() {
		j.harm(status.HarmMessages, "%s", text)
	}
	if t.Source != control.Written && t.Target.Spec.Durability == control.Written {
		j.harm(status.HarmCopies, capacity.WrittenNote)
	}
	if t.Target.Spec.Replicas < t.Replicas {
		j.harm(status.HarmCopies, "the replicas of these messages go from %d to %d", t.Replicas, t.Target.Spec.Replicas)
	}
}

// Return takes messages from their consumers, and gives them back to their queue.
type Return struct {
	Policy      control.DeliveryPolicy
	Count       uint64
	UsesAttempt bool // their deliveries count as failed; otherwise a maximum length spares them too
	// Temporary and Unreached are as in status.CloseResponse.
	Temporary, Unreached []string
}

// ReturnOf returns the close that a dry run has described. policy is that of a consumer's queue, or zero.
func ReturnOf(dry *status.CloseResponse, policy control.DeliveryPolicy) *Return {
	return &Return{Policy: policy, Count: dry.Returned, Temporary: dry.TemporaryQueues, Unreached: dry.UnreachedQueues}
}

func (j *judge) returns(r *Return) {
	for _, name := range r.Temporary {
		j.harm(status.HarmMessages, "queue/%s is temporary, and is deleted with its messages", name)
	}
	for _, name := range r.Unreached {
		j.harm(status.HarmMessages, "queue/%s does not answer; its maximum length may drop the messages that return later",
			name)
	}
	p := &r.Policy
	var limits []string
	if r.UsesAttempt && p.MaxAttempts != 0 {
		limits = append(limits, "maxAttempts")
	}
	if p.TTL != 0 || p.TTLZero {
		limits = append(limits, "ttl")
	}
	if r.UsesAttempt && p.HasMaxLength() && !p.RejectPublish && !p.RejectPublishDLX {
		limits = append(limits, "maximum length")
	}
	const text = "this returns up to %s; messages that are then beyond the queue's %s %s"
	switch args := []any{countOfMessages(r.Count), strings.Join(limits, " or "), capacity.FateOfDead(p)}; {
	case r.Count == 0 || len(limits) == 0:
	case p.KeepsDeadLetters():
		j.warn(text, args...)
	default:
		j.harm(status.HarmMessages, text, args...)
	}
}
