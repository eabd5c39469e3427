package main

import (
	"context"
	"fmt"
	"time"

	"weida/broker"
	"weida/broker/admin"
)

// awaitLeaders returns when every queue is led where it is meant to be. A producer without an id ends when a
// leadership moves, and some do right after many queues were made.
func (n *nodeProcess) awaitLeaders(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, p := range n.processes() {
		for {
			var left int
			if err := p.ask(&left, "unled"); err != nil {
				return err
			}
			if left == 0 {
				break
			}
			if err := pause(ctx, 200*time.Millisecond); err != nil {
				return fmt.Errorf("%s not led by the node that is meant to: %w", plural(left, "queue"), err)
			}
		}
	}
	return nil
}

// unled counts the replicated queues that a node is meant to lead and does not.
func unled(node *broker.Node) (n int) {
	leads := make(map[uint64]bool)
	for _, g := range node.Local().Groups {
		leads[g.ID] = g.Role == admin.RoleLeader
	}
	self := node.Fingerprint().String()
	for _, q := range node.Registry().Queues {
		for _, p := range q.Status.Placement {
			if p.Lead && !p.Owner && p.Node == self && !leads[q.Metadata.UID] {
				n++
			}
		}
	}
	return n
}
