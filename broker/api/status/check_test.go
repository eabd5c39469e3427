package status_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	. "weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/control"
)

// Whether a node may stop is judged by the committed voters, and refused while they are not the current ones.
func TestCanStop(t *testing.T) {
	for _, row := range []struct {
		name   string
		nodes  int
		break_ func(*fixture)
		node   uint64
		ok     bool
		why    string
	}{
		{"one of three", 3, func(*fixture) {}, 3, true, ""},
		{"the leader of three", 3, func(*fixture) {}, 1, true, ""},
		{"the second of three", 3, func(c *fixture) {
			c.Down(2)
		}, 3, false, "1 of its 3 committed voters are in sync, a majority is 2"},
		{"the one that is down already", 3, func(c *fixture) { c.Down(2) }, 2, true, ""},
		{"another has unread logs", 3, func(c *fixture) { c.Facts[1].Unchecked = 7 }, 3, false, "n2 has yet to read"},
		{"the one with unread logs", 3, func(c *fixture) { c.Facts[1].Unchecked = 7 }, 2, true, ""},
		{"the second of five", 5, func(c *fixture) { c.Down(2) }, 3, true, ""},
		{"the third of five", 5, func(c *fixture) { c.Down(2); c.Down(4) }, 3, false, "2 of its 5"},
		{"a follower that is brought up counts for nothing", 3, func(c *fixture) {
			c.QueueOn(1).Replication.Followers[1].State = "snapshot"
		}, 3, false, "1 of its 3"},
		{"a follower that streams an old part of the log", 3, func(c *fixture) {
			f := &c.QueueOn(1).Replication.Followers[1]
			f.Match, f.CaughtUpMS = 3, 14_000
		}, 3, false, "1 of its 3"},
		{"a follower that has never caught up with this leader", 3, func(c *fixture) {
			f := &c.QueueOn(1).Replication.Followers[1]
			f.Match, f.CaughtUpMS = 3, -1
		}, 3, false, "1 of its 3"},
		{"a follower that is a moment behind", 3, func(c *fixture) {
			c.QueueOn(1).Replication.Followers[1].Match = 3
		}, 3, true, ""},
		{"a follower that is only probed", 3, func(c *fixture) {
			c.QueueOn(1).Replication.Followers[1].State = "probe"
		}, 3, false, "1 of its 3"},
		{"a change that is not committed", 3, func(c *fixture) {
			r := c.QueueOn(1).Replication
			r.CurrentMembers = []Replica{{Replica: 11, Node: 1}}
		}, 3, false, "committed voters are [n1 n2 n3], current ones [n1]"},
		{"a change to this node", 3, func(c *fixture) {
			r := c.QueueOn(1).Replication
			r.CommittedMembers = []Replica{{Replica: 11, Node: 1}, {Replica: 12, Node: 2}, {Replica: 14, Node: 4}}
		}, 3, false, "current ones [n1 n2 n3]"},
		{"joint", 3, func(c *fixture) { c.QueueOn(1).Replication.Joint = true }, 3, false, "under way"},
		{"a learner", 3, func(c *fixture) {
			r := c.QueueOn(1).Replication
			r.CommittedMembers = slices.Clone(r.CommittedMembers)
			r.CommittedMembers[2].Learner = true
			r.CurrentMembers = r.CommittedMembers
			r.Followers[2].Learner = true
		}, 3, true, ""},
		{"a group that it is no member of", 5, func(c *fixture) {
			r := c.QueueOn(1).Replication
			r.CommittedMembers, r.CurrentMembers = r.CommittedMembers[:3], r.CommittedMembers[:3]
			r.Followers = r.Followers[:3]
			r.Followers[1].HeardMS = -1
			r.Joint = true
		}, 5, true, ""},
		{"no leader answers", 3, func(c *fixture) { c.Down(1) }, 3, false, "which did not answer"},
	} {
		c := statustest.New(row.nodes)
		row.break_(c)
		v := c.CanStop(row.node)
		if v.OK != row.ok {
			t.Errorf("%s: %+v", row.name, v)
		}
		if !row.ok && (len(v.Findings) == 0 || v.Findings[0].Needed == "" ||
			!strings.Contains(fmt.Sprint(v.Findings), row.why)) {
			t.Errorf("%s: found %+v", row.name, v.Findings)
		}
	}
}

// A one-replica queue has no majority to lose. It is listed as a pause, not as a finding.
func TestCanStopPauses(t *testing.T) {
	c := statustest.New(3)
	c.Registry.Queues[0].Spec.Replicas = 1
	for n := 1; n <= 3; n++ {
		c.Facts[n-1].Groups = c.Facts[n-1].Groups[:1]
	}
	c.Facts[1].Groups = append(c.Facts[1].Groups, Group{ID: 7, Queue: "a", Role: RoleOwner, Term: 2})
	if v := c.CanStop(2); !v.OK || !slices.Equal(v.Pauses, []string{"a"}) {
		t.Errorf("%+v", v)
	}
	if v := c.CanStop(3); !v.OK || len(v.Pauses) != 0 {
		t.Errorf("%+v", v)
	}
	if g := c.Group("queue/a"); g.Health != Healthy || g.Leader != "n2" || g.InStep != 1 {
		t.Errorf("%+v", g)
	}
	// If its owner is gone, only that queue is unavailable, and other nodes may still stop.
	c.Registry.Queues[0].Status.Placement = []control.Replica{{Node: "f2", Owner: true}}
	c.Down(2)
	if g := c.Group("queue/a"); g.Health != Unavailable || !strings.Contains(g.Why, "its owner, n2") {
		t.Errorf("%+v", g)
	}
	if v := c.Leaderless(); v.OK || v.Findings[0].Group != "queue/a" {
		t.Errorf("%+v", v)
	}
}

func TestUnderReplicated(t *testing.T) {
	c := statustest.New(3)
	if v := c.UnderReplicated(); !v.OK {
		t.Errorf("%+v", v)
	}
	c.Down(3)
	if v := c.UnderReplicated(); v.OK || len(v.Findings) != 2 || v.Findings[1].Group != "queue/a" {
		t.Errorf("%+v", v)
	}
	if v := c.Leaderless(); !v.OK {
		t.Errorf("%+v", v)
	}
}
