package main

import (
	"strings"
	"testing"

	"weida/broker/admin"
	"weida/broker/control"
)

// oneNode is a healthy cluster of one node.
func oneNode() *admin.Cluster {
	return &admin.Cluster{
		Registry: admin.Registry{Nodes: []control.Node{{Metadata: control.Metadata{UID: 1, Name: "n1"}}}},
		Facts:    []admin.Facts{{Node: 1, Name: "n1", Groups: []admin.Group{{ID: 1, Role: admin.RoleOwner}}}},
	}
}

func TestStatusShowsTroubleWithItsReason(t *testing.T) {
	connector := func(c *admin.Cluster, phase control.Phase) {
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
		change  func(*admin.Cluster)
	}{
		{"! connector/in is Degraded (FileChanged): stored text\n", false, func(c *admin.Cluster) {
			connector(c, control.Degraded)
		}},
		{"1 of 1 nodes answer; connector/in is Degraded\n", false, func(c *admin.Cluster) {
			connector(c, control.Degraded)
		}},
		{"1 of 1 nodes answer; connector/in is Degraded (and 1 more)\n", false, func(c *admin.Cluster) {
			connector(c, control.Degraded)
			c.Registry.Connectors = append(c.Registry.Connectors, c.Registry.Connectors[0])
		}},
		{"1 of 1 nodes answer\n", true, func(c *admin.Cluster) { connector(c, control.Pending) }},
		{"! connector/in is Degraded (FileChanged): current text\n", false, func(c *admin.Cluster) {
			connector(c, control.Degraded)
			c.Facts[0].Failures = []admin.Failure{{UID: 7, Reason: "FileChanged", Message: "current text"}}
		}},
		{"! connector/in is Pending (FileChanged): stored text\n", true, func(c *admin.Cluster) {
			connector(c, control.Pending)
		}},
		{"! node/n1 is failing (Error): on n1: cannot remove\n", true, func(c *admin.Cluster) {
			c.Facts[0].Failures = []admin.Failure{{UID: 9, Reason: "Error", Message: "cannot remove"}}
		}},
		{"! control goes on: replica 1 on n1 has diverged", false, func(c *admin.Cluster) {
			c.Facts[0].Diverged = []admin.Divergence{{Group: 1, Replica: 1, Index: 70}}
		}},
		{"cluster version 1; version 2 is held back by n1 (supports only version 1)\n", true, func(*admin.Cluster) {}},
	} {
		c := oneNode()
		tc.change(c)
		s := c.Status()
		if text := string(statusText(&s, false)); !strings.Contains(text, tc.want) || s.Healthy != tc.healthy {
			t.Errorf("want %q and healthy %v:\n%s", tc.want, tc.healthy, text)
		}
	}
}
