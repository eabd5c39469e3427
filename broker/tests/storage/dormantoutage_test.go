//go:build full

package storage_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/virtual"
)

// These tests check what the nodes report of dormant queues while other nodes are down.

func TestDormantQueuesWithoutAMajorityAreUnavailable(t *testing.T) {
	t.Parallel()
	for left, role := range []string{"leader", "follower"} {
		virtual.Run(t, fmt.Sprintf("the %s is left", role), func(t *testing.T) {
			c := newClosingCluster(t)
			c.wantClosed("other", "q")
			c.Stop(2, 1-left)
			c.wantDormant("other", "q")
			if s := c.StatusOf(left); s.Counts[status.Unavailable] != 3 {
				t.Errorf("the groups are %v", s.Counts)
			}
			verdict := rig.GetFrom[status.Verdict](c.Cluster.Cluster, left, "/v1/check/"+status.CheckLeaderless)
			if len(verdict.Findings) != 3 {
				t.Errorf("the groups without a leader are %+v", verdict.Findings)
			}
			for _, f := range verdict.Findings {
				if !strings.Contains(f.Why, "1 of 3 voters answer, a majority is 2") || !strings.Contains(f.Needed, "recover") {
					t.Errorf("the finding is %+v", f)
				}
			}
			if problems := c.Nodes[left].Health().Queues; len(problems) != 1 || !strings.Contains(problems[0].What, "of 2 ") {
				t.Errorf("the queues have the problems %+v", problems)
			}
			c.Start(2)
			time.Sleep(5 * time.Second)
			if s := c.StatusOf(left); s.Counts[status.Degraded] != 3 || len(c.Nodes[left].Health().Queues) > 0 {
				t.Errorf("with a majority, the groups are %v", s.Counts)
			}
		})
	}
}
