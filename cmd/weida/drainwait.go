package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"weida/broker/admin"
	"weida/broker/control"
)

// drainStall is how long a drain may move nothing before the groups of the node are asked for the reason.
const drainStall = 3 * time.Second

// drainWait waits until a node has no replica of a queue, and says what blocks that whenever the reason changes.
type drainWait struct {
	api  *api
	name string
	talk io.Writer

	replicas int
	lookedAt time.Time // when the replicas last changed, or the groups were last asked
	told     string
}

func (w *drainWait) run(ctx context.Context) error {
	w.lookedAt = time.Now()
	return poll(ctx, func() (bool, error) {
		n, err := w.api.node(ctx, w.name)
		if err != nil {
			return false, err
		}
		if n.Live != nil && n.Live.Reached && n.Live.Replicas == 0 {
			return true, nil
		}
		if why := w.obstacle(ctx, n); why != "" && why != w.told {
			w.told = why
			fmt.Fprintf(w.talk, "node/%s: the drain is blocked: %s; still waiting\n", w.name, why)
		}
		return false, nil
	})
}

// obstacle is why the drain does not go on, "" if no reason is known now.
func (w *drainWait) obstacle(ctx context.Context, n *nodeItem) string {
	if n.Status.State == control.NodeMember {
		return "the node was undrained"
	}
	for _, c := range n.Status.Conditions {
		if c.Reason == control.ReasonBlocked {
			return c.Message
		}
	}
	switch {
	case n.Live == nil:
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
	_, c, err := (&statusCommand{api: w.api}).ask(ctx)
	if err != nil {
		return "" // the next request for the node reports it
	}
	return stalledGroup(c, n.Spec.Fingerprint)
}

// stalledGroup names the worst group that is in trouble and has a voter on the node with that key, or else a node that
// does not answer and so cannot take a replica over.
func stalledGroup(c *admin.ClusterStatus, key string) string {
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
		if g.Health != admin.Healthy && g.Health != admin.Changing && slices.Contains(g.CurrentVoters, number) {
			return fmt.Sprintf("%s is %s: %s%s", g.Group, g.Health, g.Why, awayOf(g, c))
		}
	}
	return away
}
