package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"weida/bench/internal/load"
	"weida/internal/admin/status"
)

// lostReplica is a follower of the first queue whose node is down.
type lostReplica struct {
	leader, node int
	id           uint64 // 0 while it has its files
}

// destroy kills the node of a replica, and removes the replica's files.
func (t *trial) destroy(lost *lostReplica) {
	g := get(t, func() (status.Group, error) { return t.n.queueOn(t.ctx, lost.node) })
	t.kill(lost.node)
	t.do(func() error {
		lost.id = g.Replication.Self
		return os.RemoveAll(filepath.Join(t.n.Nodes[lost.node].Dir, "groups", fmt.Sprint(g.ID)))
	})
}

// queueOn returns a node's view of its replica of the first queue.
func (n *cluster) queueOn(ctx context.Context, node int) (status.Group, error) {
	facts, err := n.admins[node].LocalGroups(ctx)
	if err != nil {
		return status.Group{}, err
	}
	for _, g := range facts.Groups {
		if g.Queue == queueName(0) && g.Replication != nil {
			return g, nil
		}
	}
	return status.Group{}, fmt.Errorf("node %s has no replica of the queue", n.Nodes[node].Name)
}

// timeCatchUp starts the absent node, and returns the seconds until awaitFollowers ends. Meanwhile a producer sends
// rate messages a second.
func (t *trial) timeCatchUp(lost lostReplica, rate float64) float64 {
	loading, stop := context.WithCancel(t.ctx)
	produced := make(chan error, 1)
	go func() { produced <- t.n.fill(t.ctx, pacedMessages(loading, rate)) }()
	seconds := t.elapsed(t.n.Nodes[lost.node].Start)
	seconds += t.elapsed(func() error { return t.n.awaitFollowers(t.ctx, lost) })
	stop()
	t.err = errors.Join(t.err, <-produced)
	return seconds
}

// awaitFollowers waits until three replicas other than lost hold what was committed at the poll before.
func (n *cluster) awaitFollowers(ctx context.Context, lost lostReplica) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for committed := uint64(math.MaxUint64); ; {
		g, err := n.queueOn(ctx, lost.leader)
		if err != nil {
			return err
		}
		lags := func(f status.Follower) bool { return f.Match < committed || f.Replica.Replica == lost.id }
		if len(slices.DeleteFunc(g.Replication.Followers, lags)) == len(n.Nodes) {
			return nil
		}
		committed = g.Committed
		if err := load.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}
