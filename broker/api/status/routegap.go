package status

import (
	"fmt"
	"time"
)

// ReasonRouteGap is the reason of the notices about a RouteGap. They do not make the cluster unhealthy.
const ReasonRouteGap = "RouteGap"

// RouteGap names a queue that was bound while a node was cut off, and went on routing by its old bindings.
type RouteGap struct {
	Queue    string `json:"queue"`
	Exchange string `json:"exchange"` // to which the messages were published
	Until    int64  `json:"until"`    // the time of the last message, in milliseconds since 1970
}

// routeGapNotices lists the gaps of all nodes.
func (c *Cluster) routeGapNotices() (list []Notice) {
	for i := range c.Facts {
		for _, gap := range c.Facts[i].RouteGaps {
			list = append(list, Notice{
				Object: QueueGroup(gap.Queue), State: "incomplete", Reason: ReasonRouteGap,
				Message: fmt.Sprintf("it was bound while node %s was cut off, and may lack messages that were published "+
					"there to the exchange %q until %s", c.nameOf(&c.Facts[i]), gap.Exchange,
					time.UnixMilli(gap.Until).UTC().Format(time.RFC3339)),
			})
		}
	}
	return list
}
