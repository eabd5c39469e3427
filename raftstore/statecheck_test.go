package raftstore

import (
	"errors"
	"testing"
)

func comparingCluster(t *testing.T) (*cluster, *node) {
	t.Helper()
	c := newClusterWith(t, 3, 1, HostOptions{Shards: 1, CompareTicks: 10})
	c.openAll(1, 3)
	lead := c.leader(1)
	putEach(c, lead.kvs[1], 3)
	c.tick(12)
	return c, lead
}

// changeState gives a machine a state that its log does not explain.
func changeState(m *kv) { m.lastRef.Seq-- }

func TestChangedStateIsFound(t *testing.T) {
	for _, onLeader := range []bool{false, true} {
		c, lead := comparingCluster(t)
		changed := c.rest(lead)[0]
		if onLeader {
			changed = lead
		}
		changeState(changed.kvs[1])
		lead.kvs[1].must(note("compared"))
		c.tick(10)
		for _, n := range c.nodes {
			m := n.kvs[1]
			conflict := m.group.Status().Replication.Conflict
			if errors.Is(m.halted, ErrDiverged) != (n == changed) || (conflict != nil && conflict.State) != (n == changed) {
				t.Errorf("%s says %v, with the conflict %+v; node %d was changed", m.name, m.halted, conflict, changed.id)
			}
		}
		if changed.kvs[1].read("k2") != "confirmed" || c.leader(1) == changed {
			t.Error("the changed replica has lost a body, or leads")
		}
	}
}

// One against one closes neither. The third decides when it has caught up with the marked entry.
func TestStateMismatchWaitsForAMajority(t *testing.T) {
	c, lead := comparingCluster(t)
	changed, third := c.rest(lead)[0], c.rest(lead)[1]
	c.crash(third, false, 0)
	changeState(changed.kvs[1])
	lead.kvs[1].must(note("compared"))
	c.tick(10)
	for _, m := range []*kv{lead.kvs[1], changed.kvs[1]} {
		if conflict := m.group.Status().Replication.Conflict; m.halted != nil || conflict == nil {
			t.Errorf("%s says %v, with the conflict %+v", m.name, m.halted, conflict)
		}
	}
	c.reopen(third)
	if m := lead.kvs[1]; m.halted != nil || m.group.Status().Replication.Conflict != nil ||
		!errors.Is(changed.kvs[1].halted, ErrDiverged) {
		t.Errorf("the leader says %v, and the changed replica %v", m.halted, changed.kvs[1].halted)
	}
}

func TestIdleGroupComparesNothing(t *testing.T) {
	c, lead := comparingCluster(t)
	c.tick(40)
	last, packets := c.group(lead, 1).log.Last(), 0
	c.drop = func(p *packet) bool {
		if !isNodeBeat(p) {
			packets++
		}
		return false
	}
	c.tick(100)
	if now := c.group(lead, 1).log.Last(); now != last || packets != 0 {
		t.Errorf("the log has gone from %+v to %+v, and %d packets were sent", last, now, packets)
	}
}

// A comparison costs as much as a snapshot, so a deep group pays for it with as many appended bytes.
func TestComparisonIsPaidForByAppends(t *testing.T) {
	c, lead := comparingCluster(t)
	m, check := lead.kvs[1], &c.group(lead, 1).states
	putEach(c, m, 200)
	compared := func() Index { return check.hashOf(lead.self).Entry.Index }
	c.tick(12)
	m.must(note("paid for"))
	c.tick(12)
	first := compared()
	m.must(note("not paid for"))
	c.tick(12)
	if first != m.lastI-1 || compared() != first {
		t.Errorf("entries %d and %d were compared, and %d is the last", first, compared(), m.lastI)
	}
}
