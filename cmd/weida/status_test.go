package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
)

// oneNode is a healthy cluster of one node.
func oneNode() *status.Cluster {
	return &status.Cluster{
		Registry: status.Registry{Nodes: []control.Node{{Metadata: control.Metadata{UID: 1, Name: "n1"}}}},
		Facts:    []status.Facts{{Node: 1, Name: "n1", Groups: []status.Group{{ID: 1, Role: status.RoleOwner}}}},
	}
}

func TestStatusShowsTroubleWithItsReason(t *testing.T) {
	connector := func(c *status.Cluster, phase control.Phase) {
		c.Registry.Connectors = []control.Connector{{
			Metadata: control.Metadata{UID: 7, Name: "in"},
			Status: control.Status{Phase: phase, Conditions: []control.Condition{
				{Type: control.CondGroup, Reason: "FileChanged", Message: "stored text"},
			}},
		}}
	}
	for _, tc := range []struct {
		want    string
		healthy bool
		change  func(*status.Cluster)
	}{
		{"! connector/in is Degraded (FileChanged): stored text\n", false, func(c *status.Cluster) {
			connector(c, control.Degraded)
		}},
		{"1 of 1 nodes answer; connector/in is Degraded\n", false, func(c *status.Cluster) {
			connector(c, control.Degraded)
		}},
		{"1 of 1 nodes answer; connector/in is Degraded (and 1 more)\n", false, func(c *status.Cluster) {
			connector(c, control.Degraded)
			c.Registry.Connectors = append(c.Registry.Connectors, c.Registry.Connectors[0])
		}},
		{"1 of 1 nodes answer\n", true, func(c *status.Cluster) { connector(c, control.Pending) }},
		{"! connector/in is Degraded (FileChanged): current text\n", false, func(c *status.Cluster) {
			connector(c, control.Degraded)
			c.Facts[0].Failures = []status.Failure{{UID: 7, Reason: "FileChanged", Message: "current text"}}
		}},
		{"! connector/in is Pending (FileChanged): stored text\n", true, func(c *status.Cluster) {
			connector(c, control.Pending)
		}},
		{"! node/n1 is failing (Error): on n1: cannot remove\n", true, func(c *status.Cluster) {
			c.Facts[0].Failures = []status.Failure{{UID: 9, Reason: "Error", Message: "cannot remove"}}
		}},
		{"! control is still available: replica 1 on n1 has diverged", false, func(c *status.Cluster) {
			c.Facts[0].Diverged = []status.Divergence{{Group: 1, Replica: 1, Index: 70}}
		}},
		{fmt.Sprintf("cluster version 1; version %d is held back by n1 (supports only version 1)\n",
			control.MaxClusterVersion), true, func(*status.Cluster) {}},
	} {
		c := oneNode()
		tc.change(c)
		s := c.Status()
		if len(c.Registry.Connectors) > 0 && !s.InSync {
			t.Errorf("%q: a connector holds up maintenance", tc.want)
		}
		if text := string(statusText(&s, false)); !strings.Contains(text, tc.want) || s.Healthy != tc.healthy {
			t.Errorf("want %q and healthy %v:\n%s", tc.want, tc.healthy, text)
		}
	}
}

// TestRemarks checks that a shared problem is printed once, with its effect and the unreachable nodes.
func TestRemarks(t *testing.T) {
	member := func(number uint64, reached bool) status.Member {
		name := fmt.Sprintf("n%d", number)
		return status.Member{
			Node: control.Node{Metadata: control.Metadata{Name: name, UID: number}},
			Live: &status.MemberLive{Reached: reached},
		}
	}
	c := new(status.ClusterStatus)
	c.Nodes = []status.Member{member(1, true), member(2, false), member(3, true), member(4, false)}
	add := func(name string, health status.GroupHealth, why, remedy string, voters ...uint64) {
		c.Groups = append(c.Groups, status.GroupState{
			Group: name, Health: health, Why: why, Remedy: remedy, CurrentVoters: voters,
		})
	}
	add("queue/one", status.Unavailable, "its owner, n2, does not answer", "bring it back", 2)
	for i := range 7 {
		add(fmt.Sprintf("queue/q%d", i), status.Degraded, "2 of 3 voters are in sync", "wait", 1, 2, 3)
	}
	add("queue/both", status.Degraded, "3 of 5 voters are in sync", "wait", 1, 2, 3, 4)
	add("queue/here", status.Degraded, "2 of 3 voters are in sync", "wait", 1, 3)
	add("queue/fine", status.Healthy, "", "", 1, 2, 3)
	var b bytes.Buffer
	writeRemarks(&b, c)
	const want = `! queue/one is unavailable: its owner, n2, does not answer; bring it back
! queue/q0, queue/q1, queue/q2, queue/q3, queue/q4 and 2 more are still available: ` +
		`2 of 3 voters are in sync, n2 does not answer; wait
! queue/both is still available: 3 of 5 voters are in sync, n2 and n4 do not answer; wait
! queue/here is still available: 2 of 3 voters are in sync; wait
`
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
}

// A queue that asks for more nodes than there are fails no check, but the headline must not call it healthy.
func TestHeadlineNamesAQueueThatCannotBePlaced(t *testing.T) {
	c := oneNode()
	c.Registry.Nodes[0].Status.State = control.NodeMember
	c.Registry.Queues = []control.Queue{{
		Metadata: control.Metadata{UID: 7, Name: "jobs", Generation: 1}, Spec: control.QueueSpec{Replicas: 3},
	}}
	s := c.Status()
	if text := headline(&s); !s.Healthy || !strings.HasPrefix(text, "1 queue is unavailable: 1 of 2 groups") {
		t.Errorf("healthy is %t, and the headline is %q", s.Healthy, text)
	}
}

func TestWaitShowsTheProgressOfAStart(t *testing.T) {
	var out strings.Builder
	c, now := oneNode(), time.Now()
	p := waitProgress{out: &out, at: now}
	for _, c.Facts[0].Unopened = range []int{9, 8, 7, 8, 1} {
		now = now.Add(progressEvery / 2)
		p.show(new(c.Status()), now)
	}
	const head = "healthy: 1 of 1 groups are healthy, 1 of 1 nodes answer; n1 has "
	if want := head + "8 logs left to open\n" + head + "1 log left to open\n"; out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

func TestStatusAndDescribeNameADormantQueue(t *testing.T) {
	s := status.ClusterStatus{Groups: []status.GroupState{{Group: "queue/q", Health: status.Healthy, Dormant: true}}}
	if text := string(statusText(&s, false)); !strings.Contains(text, " (dormant)\n") {
		t.Errorf("the status is:\n%s", text)
	}
	var out bytes.Buffer
	it := &adminclient.Resource{Kind: control.KindQueue, Spec: []byte("{}"), Live: &status.Live{Dormant: true}}
	must(t, describe(&out, it, nil, time.Now()))
	if !strings.Contains(out.String(), "\n  dormant ") {
		t.Errorf("the description is:\n%s", &out)
	}
}
