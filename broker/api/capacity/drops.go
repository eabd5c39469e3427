package capacity

import (
	"fmt"

	"weida/broker/api/status"
	"weida/broker/wire"
)

// Check reserves no room. Other publishers can therefore take a target beyond its maximum length, also after the last
// added message. A command compares the target's drops before and after its messages.

// Drops counts the messages that a queue's maximum length has dropped.
type Drops = status.Drops

// WatchesDrops reports whether a drop at the queue's maximum length is possible, and fails the command.
func (t Target) WatchesDrops() bool {
	return !t.AllowDrops && t.Queue.Spec.Delivery.HasMaxLength() && !t.refusesAtLength()
}

// CheckDropped returns an error if the queue has dropped messages between two counts.
func (t Target) CheckDropped(before, after Drops) *wire.Error {
	p := &t.Queue.Spec.Delivery
	var n uint64
	if before.Term != 0 && before.Term == after.Term {
		n = after.All - min(before.All, after.All)
	} else if !p.KeepsDeadLetters() { // otherwise Deleted also counts dead letters without a route
		n = after.Deleted - min(before.Deleted, after.Deleted)
	}
	if n == 0 {
		return nil
	}
	return &wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf("The queue %q has dropped %d of its messages at its "+
		"maximum length meanwhile, because others have used its room too; dropped messages %s; stop its publishers, or "+
		"raise that length", t.Queue.Metadata.Name, n, FateOfDead(p))}
}
