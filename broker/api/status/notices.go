package status

import (
	"slices"
	"strings"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// Notice is something in the cluster's status that is neither a group's health nor a node's disk.
type Notice struct {
	Object  string `json:"object"` // control, or KIND/NAME of a client, connector, exchange, node, queue or quota
	State   string `json:"state"`  // the phase of a connector, the state of a node, or "failing"
	Reason  string `json:"reason"`
	Message string `json:"message"`
	// Unhealthy says that it makes the cluster not healthy.
	Unhealthy bool `json:"unhealthy"`
}

// ReasonDeadLetters is the reason of the notice about a queue whose messages cannot be moved to another queue.
const ReasonDeadLetters = "DeadLetters"

// reasonDueMessages takes its place for the queue of a delayed exchange.
const reasonDueMessages = "DueMessages"

// ReasonDataLoss is the reason of the notice about a data-loss event that is not acknowledged. The queue works, so the
// notice does not make the cluster unhealthy.
const ReasonDataLoss = "DataLoss"

// notices lists the connectors that do not run, the nodes that cannot be emptied, the nodes' other lasting errors,
// the queues whose dead letters wait or whose spec cannot be met, those that have had a data-loss event, the
// stopped bindings, and the certificates that need attention.
func (c *census) notices() []Notice {
	list := append(append([]Notice{}, c.restoreNotices()...), c.issuerNotices()...)
	connectors := make(map[uint64]bool) // by uid
	for i := range c.Registry.Connectors {
		k := &c.Registry.Connectors[i]
		connectors[k.Metadata.UID] = true
		for _, x := range c.connectorConditions(k) {
			state := string(k.Status.Phase)
			if x.Type == NotServed { // the stored phase is what its node reported last
				state = "Paused"
			}
			list = append(list, Notice{
				Object: "connector/" + k.Metadata.Name, State: state, Reason: x.Reason, Message: x.Message,
				Unhealthy: k.Status.Phase == control.Degraded,
			})
		}
	}
	list = append(list, c.nodeWaitNotices()...)
	for i := range c.Facts {
		node := c.nameOf(&c.Facts[i])
		for _, f := range c.Facts[i].Failures {
			object, changing := "node/"+node, false // it cannot clean up after a resource that is gone
			if f.UID == ControlID {
				object, changing = ControlName, true
			} else if v := c.viewOfUID(f.UID); v != nil {
				object, changing = v.name, v.queue.Status.Step != control.Steady
			}
			if !connectors[f.UID] && f.Reason != ReasonDiverged {
				list = append(list, failureNotice(object, node, f, changing || c.isEmptied(c.Facts[i].Node)))
			}
		}
	}
	views := slices.Concat(c.views, c.noticed)
	return append(list, slices.Concat(deadLetterNotices(views), unmetNotices(views), lossNotices(views),
		c.stoppedNotices(), c.certificateNotices(),
		c.memoryNotices(), c.slowNotices(), c.tunnelNotices(), c.exitNotices(),
		c.repairNotices(), c.zoneNotices(), c.learnerNotices(c.views),
		c.clockNotices(), c.historyNotices(), c.saturationNotices(), c.redoNotices(), pauseNotices(views),
		leaderNotices(views),
		c.quotaNotices(), c.overrunNotices(), c.routeGapNotices(),
		c.tokenNotices(), c.holdNotices(), c.delayQueueNotices(), c.oneReplicaNotices())...)
}

// deadLetterNotices lists the queues whose messages cannot be moved.
func deadLetterNotices(views []*view) (list []Notice) {
	for _, v := range views {
		if g := v.leader; g != nil && g.Live != nil && g.Live.DeadLetterTrouble != "" {
			reason := ReasonDeadLetters
			if strings.HasPrefix(v.name, QueueGroup(routing.DelayQueuePrefix)) {
				reason = reasonDueMessages
			}
			list = append(list, Notice{Object: v.name, State: "waiting", Reason: reason, Message: g.Live.DeadLetterTrouble})
		}
	}
	return list
}

// unmetNotices lists the queues that keep their replicas because their latest spec cannot be met.
func unmetNotices(views []*view) (list []Notice) {
	for _, v := range views {
		if v.unmet != nil && !v.unplaceable() {
			list = append(list, Notice{Object: v.name, State: "unchanged", Reason: v.unmet.Reason, Message: v.unmet.Message})
		}
	}
	return list
}

// lossNotices lists the queues that have a data-loss event which is not acknowledged.
func lossNotices(views []*view) (list []Notice) {
	for _, v := range views {
		if g := v.leader; g != nil && g.Live != nil && g.Live.DataLoss.unacknowledged() > 0 {
			list = append(list, Notice{
				Object: v.name, State: "recovered", Reason: ReasonDataLoss, Message: g.Live.DataLoss.Summary(),
			})
		}
	}
	return list
}
