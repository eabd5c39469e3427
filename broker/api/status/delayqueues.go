package status

import (
	"fmt"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// ReasonNoDelayQueue is the reason of the notice about a delayed exchange whose queue cannot be created.
const ReasonNoDelayQueue = "NoDelayQueue"

// delayQueueNotices lists the delayed exchanges for whose queue there is no name. Only the resources of an earlier
// release can cause that.
func (c *Cluster) delayQueueNotices() (list []Notice) {
	taken := make(map[string]bool)
	for i := range c.Registry.Queues {
		if q := &c.Registry.Queues[i]; routing.IsDelayQueue(q.Metadata.Name) && !q.Spec.Delays {
			taken[q.Metadata.Name] = true
		}
	}
	for i := range c.Registry.Exchanges {
		e := &c.Registry.Exchanges[i]
		var why string
		switch name := e.Metadata.Name; {
		case !e.Spec.Delayed:
			continue
		case len(name) > control.DelayedNameMax:
			why = fmt.Sprintf("its name has more than %d bytes; use an exchange with a shorter name", control.DelayedNameMax)
		case taken[routing.DelayQueue(name)]:
			why = fmt.Sprintf("it needs the name of the queue %q; move that queue's messages, and delete it",
				routing.DelayQueue(name))
		default:
			continue
		}
		list = append(list, Notice{
			Object: "exchange/" + e.Metadata.Name, State: "blocked", Reason: ReasonNoDelayQueue,
			Message: "it refuses delayed messages, because " + why, Unhealthy: true,
		})
	}
	return list
}
