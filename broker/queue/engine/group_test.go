package engine

import (
	"testing"

	"weida/raftstore"
)

// A node that restarts quickly still counts as caught up. It lags until the leader streams to it and it is up to date.
func TestRestartedMemberLags(t *testing.T) {
	for _, c := range []struct {
		state  string
		behind int64
		lags   bool
	}{{"probe", 1, true}, {"replicate", caughtUpTicks, true}, {"replicate", 1, false}} {
		member := raftstore.Member{Replica: 2, Node: 2}
		g := GroupOf(raftstore.Status{Replication: &raftstore.Replication{
			Self: 1, Committed: []raftstore.Member{member},
			Progress: []raftstore.Progress{{Member: member, State: c.state, CaughtUpTicks: c.behind}},
		}})
		if m := g.Members[0]; !m.CaughtUp || m.Lags != c.lags {
			t.Errorf("%+v gives %+v", c, m)
		}
	}
}
