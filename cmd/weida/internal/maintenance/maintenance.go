// Package maintenance runs the operations that take several requests: drains, leader transfers, redrives and the
// recovery of a cluster.
package maintenance

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
)

// WaitLeader waits until a node leads a group.
func WaitLeader(ctx context.Context, a *adminclient.Client, group, node string, limit time.Duration) error {
	began := time.Now()
	return adminclient.Poll(ctx, func() (bool, error) {
		c, err := a.Cluster(ctx)
		if err != nil {
			return false, err
		}
		for i := range c.Groups {
			switch g := &c.Groups[i]; {
			case g.Group != group:
			case g.Leader == node || time.Since(began) < limit:
				return g.Leader == node, nil
			default:
				return false, exit.Errorf(exit.Indeterminate, "%s does not lead %s after %v: the transfer "+
					"failed, or the cluster moved the leadership on to balance its nodes; a queue's "+
					"spec.placement.preferredLeader keeps it on one node", node, group, limit)
			}
		}
		return false, fmt.Errorf("%s is gone", group)
	})
}

// drainStall is how long a drain may make no progress before the node's groups are checked for a cause.
const drainStall = 3 * time.Second

// drainWait is the state of WaitDrained.
type drainWait struct {
	api      *adminclient.Client
	replicas int
	lookedAt time.Time // when the replicas last changed, or the groups were last asked
}

// WaitDrained waits until a node has no queue replicas. It calls blocked with each new obstacle.
func WaitDrained(ctx context.Context, a *adminclient.Client, name string, blocked func(why string)) error {
	return followDrain(ctx, a, name, blocked, func(n *status.Member) bool {
		// A registry that does not have the drain yet may also lack the node's latest replicas.
		return n.Status.State != control.NodeMember && n.Live != nil && n.Live.Reached && n.Live.Replicas == 0
	})
}

// WaitRemoved is WaitDrained for a node that is being removed. It waits until the node has left the registry.
func WaitRemoved(ctx context.Context, a *adminclient.Client, name string, blocked func(why string)) error {
	err := followDrain(ctx, a, name, blocked, func(*status.Member) bool { return false })
	if adminclient.HasCode(err, wire.NoSuchResource) {
		return nil
	}
	return err
}

func followDrain(ctx context.Context, a *adminclient.Client, name string, blocked func(why string),
	done func(*status.Member) bool,
) error {
	w, told := &drainWait{api: a, lookedAt: time.Now()}, ""
	return adminclient.Poll(ctx, func() (bool, error) {
		n, err := a.Node(ctx, name)
		if err != nil {
			return false, err
		}
		if done(n) {
			return true, nil
		}
		if why := w.obstacle(ctx, n); why != "" && why != told {
			told = why
			blocked(why)
		}
		return false, nil
	})
}

// obstacle returns what blocks the drain, or "" if nothing is known to.
func (w *drainWait) obstacle(ctx context.Context, n *status.Member) string {
	if n.Status.State == control.NodeMember {
		return "the node was undrained"
	}
	for _, c := range n.Status.Conditions {
		if c.Reason == control.ReasonBlocked {
			return c.Message
		}
	}
	switch {
	case n.Live == nil, !n.Live.Reached && n.Status.State == control.NodeRemoving: // a removal needs no answer
		return ""
	case !n.Live.Reached:
		return "the node does not answer: " + n.Live.Why
	case n.Live.Replicas != w.replicas:
		w.replicas, w.lookedAt = n.Live.Replicas, time.Now()
		return ""
	case time.Since(w.lookedAt) < drainStall:
		return ""
	}
	w.lookedAt = time.Now()
	c, err := w.api.BriefCluster(ctx)
	if err != nil {
		return "" // the next request for the node reports it
	}
	return stalledGroup(&c.ClusterStatus, n.Spec.Fingerprint)
}

// stalledGroup describes the least healthy group with a voter on the node with that key. Failing that, it names an
// unreachable node, which cannot take over a replica.
func stalledGroup(c *status.ClusterStatus, key string) string {
	var number uint64
	away := ""
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Spec.Fingerprint == key {
			number = n.Metadata.UID
		} else if n.Live != nil && !n.Live.Reached && n.Status.State == control.NodeMember {
			away = n.Metadata.Name + " does not answer, so no replica can move to it"
		}
	}
	for i := range c.Groups {
		g := &c.Groups[i]
		if g.Health != status.Healthy && g.Health != status.Changing && slices.Contains(g.CurrentVoters, number) {
			return fmt.Sprintf("%s is %s: %s", g.Group, g.Health, wording.GroupReason(g, c))
		}
	}
	return away
}
