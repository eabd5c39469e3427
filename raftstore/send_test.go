package raftstore

import (
	"fmt"
	"testing"
)

// A member whose appends wait for bodies still receives heartbeats.
func TestWaitingMemberHearsHeartbeats(t *testing.T) {
	c, lead := threeNodes(t, 62)
	waits := c.rest(lead)[0]
	c.drop = func(p *packet) bool { return p.kind == "payload" && p.to == waits.id }
	for i := range 80 {
		lead.kvs[1].must(put(fmt.Sprint(i), "x"))
		c.tick(1)
		if m := waits.kvs[1]; m.role != Follower || m.leader.Node != lead.id {
			t.Fatalf("tick %d: the member is %v, of leader %d", i, m.role, m.leader.Node)
		}
	}
	c.drop = nil
	c.tick(40)
	c.same(1, true)
}

// Followers of a prompt group apply the last entry without a tick; those of another one wait for the next heartbeat.
func TestPromptCommit(t *testing.T) {
	for _, prompt := range []bool{false, true} {
		c := newCluster(t, 3, 9)
		c.prompt = prompt
		c.openAll(1, 3)
		lead := c.leader(1)
		for _, text := range []string{"one", "two"} {
			lead.kvs[1].must(note(text))
			c.settle()
		}
		for _, n := range c.rest(lead) {
			if got := n.kvs[1].lastI; (got == lead.kvs[1].lastI) != prompt {
				t.Errorf("prompt %v: node %d has applied entry %d of %d", prompt, n.id, got, lead.kvs[1].lastI)
			}
		}
	}
}
