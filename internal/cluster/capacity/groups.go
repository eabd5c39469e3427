package capacity

import (
	"fmt"

	"weida/broker/wire"
	"weida/internal/admin/status"
)

// GroupTally sums what the parts of a move or a redrive add to each message group.
type GroupTally map[groupKey]uint64

type groupKey struct{ queue, group string }

// Add counts some loads. It returns an error at the first one for which its group has no room.
func (t GroupTally) Add(loads ...status.GroupLoad) *wire.Error {
	for _, load := range loads {
		key := groupKey{load.Queue, load.Group}
		t[key] += load.Added
		if t[key] > load.Room {
			return &wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf("A message group of the queue %q has no room for "+
				"all within limits.groupMessages; consume its messages, raise that limit, or take fewer", load.Queue)}
		}
	}
	return nil
}
