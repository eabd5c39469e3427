package status

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// ReasonNameTaken is the reason of the notice about a delayed exchange whose queue cannot be created.
const ReasonNameTaken = "NameTaken"

// delayQueueNotices lists the delayed exchanges whose queue's name belongs to a queue of a user. Only a queue that was
// made before those names were reserved can have one.
func (c *Cluster) delayQueueNotices() (list []Notice) {
	for i := range c.Registry.Queues {
		q := &c.Registry.Queues[i]
		exchange, reserved := strings.CutPrefix(q.Metadata.Name, routing.DelayQueuePrefix)
		isBlocked := func(e control.Exchange) bool { return e.Metadata.Name == exchange && e.Spec.Delayed }
		if reserved && !q.Spec.Delays && slices.ContainsFunc(c.Registry.Exchanges, isBlocked) {
			list = append(list, Notice{
				Object: "exchange/" + exchange, State: "blocked", Reason: ReasonNameTaken,
				Message: fmt.Sprintf("from cluster version %d on it refuses delayed messages while the queue %q exists, "+
					"because it needs that name; move the queue's messages, and delete it", feature.DelayQueues,
					q.Metadata.Name),
				Unhealthy: c.Registry.ClusterVersion >= feature.DelayQueues,
			})
		}
	}
	return list
}
