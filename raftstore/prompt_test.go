package raftstore

import "testing"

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
