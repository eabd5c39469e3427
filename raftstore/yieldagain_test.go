package raftstore

import "testing"

// A leader on a full disk whose first hand-over came to nothing tries again. It takes no messages, so its group is
// idle, and must not become quiet before that: no time passes for a quiet one (matrix 35).
func TestFullLeaderTriesAgain(t *testing.T) {
	c, lead := threeNodes(t, 62)
	c.publishes(1, "k", 3)
	c.tick(60)
	c.drop = func(p *packet) bool { return p.kind == "raft" && p.from == lead.id }
	lead.disk.SetCapacity(lead.disk.Used())
	c.until("it tries", c.group(lead, 1).raft.transferring)
	c.until("it gives up", func() bool { return !c.group(lead, 1).raft.transferring() })
	c.drop = nil
	c.tick(4 * ElectionTicksDefault)
	if now := c.leads(1); now == nil || now == lead {
		t.Error("nobody else leads")
	}
}
