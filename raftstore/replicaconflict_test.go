package raftstore

import (
	"errors"
	"fmt"
	"testing"

	"weida/fsync/memfs"
)

// reusedTerm is a group of three in which one term had two leaders.
type reusedTerm struct {
	*cluster
	alone    *node // has the first leadership's entries, and is down or paused
	restored *node // voted in both
	third    *node // was down during the first
}

// reuseTerm lets two nodes elect and confirm lost entries. One of them is then put back to a copy from before that
// election. It elects with the third node in the same term, and they confirm kept entries. If paused is set, the node
// that is left alone is a leader that neither runs nor learns anything meanwhile.
func reuseTerm(t *testing.T, o HostOptions, lost, kept int, paused bool) *reusedTerm {
	t.Helper()
	o.Shards, o.SnapshotBytes = 1, 300_000
	c := newClusterWith(t, 3, 2, o)
	c.openAll(1, 3)
	s := &reusedTerm{cluster: c, third: c.leader(1)}
	c.tick(4)
	copies := map[*node]*memfs.FS{}
	for _, n := range c.rest(s.third) {
		copies[n] = n.disk.Clone()
	}
	c.crash(s.third, false, 0)
	s.alone = c.leader(1)
	for _, n := range c.rest(s.third) {
		if n != s.alone {
			s.restored = n
		}
	}
	term := s.alone.kvs[1].term
	putEach(c, s.alone.kvs[1], lost)
	c.tick(2)
	if paused {
		s.alone.up = false
	} else {
		c.crash(s.alone, false, 0)
	}
	c.crash(s.restored, false, 0)
	s.restored.disk = copies[s.restored]
	s.restored.disk.Kill()
	for _, n := range []*node{s.restored, s.third} {
		c.start(n)
		c.open(n, 1, nil)
	}
	next := c.leader(1).kvs[1]
	if next.term != term {
		t.Fatalf("the terms are %d and %d", term, next.term)
	}
	for i := range kept {
		next.must(put(fmt.Sprint("kept", i), "confirmed"))
		c.settle()
	}
	return s
}

// checkOutcome verifies that only the node that was left alone has halted, with its entries, and that it counts for no
// evidence.
func (s *reusedTerm) checkOutcome() {
	s.t.Helper()
	s.tick(80)
	m := s.alone.kvs[1]
	if !errors.Is(m.halted, ErrDiverged) || m.read("k0") != "confirmed" || m.group.Status().Replication.Conflict == nil {
		s.t.Fatalf("the replica with the lost entries says %v", m.halted)
	}
	leader := s.leader(1).kvs[1]
	tag := leader.must(put("later", "confirmed"))
	s.tick(4)
	if at, now := leader.appended(tag), leader.now(); now.Held[1] < at || now.Held[2] != 0 {
		s.t.Errorf("entry %d is on two disks: %+v", at, now)
	}
	for _, n := range s.rest(s.alone) {
		m := n.kvs[1]
		if c := m.group.Status().Replication.Conflict; m.halted != nil || c != nil || m.read("kept0") != "confirmed" {
			s.t.Errorf("%s says %v, and has the conflict %+v", m.name, m.halted, c)
		}
	}
}

func TestReusedTermIsNoticed(t *testing.T) {
	for _, lost := range []int{5, 70, 100} {
		for _, how := range []string{"killed", "paused", "compacted", "all restart"} {
			t.Run(fmt.Sprintf("%d lost, %s", lost, how), func(t *testing.T) {
				s := reuseTerm(t, HostOptions{}, lost, 70, how == "paused")
				if leader := s.leader(1); how == "compacted" {
					s.trimmed(leader, leader.kvs[1].lastI+1)
				}
				if how == "compacted" || how == "all restart" { // the IDs come from the disks, and every replica campaigns
					for _, n := range s.rest(s.alone) {
						s.crash(n, false, 0)
					}
					for _, n := range s.nodes {
						s.start(n)
						s.open(n, 1, nil)
					}
				} else if s.alone.up = how == "paused"; s.alone.up {
					s.meet(s.alone, s.restored)
					s.meet(s.alone, s.third)
				} else {
					s.reopen(s.alone)
				}
				s.checkOutcome()
			})
		}
	}
}

// Two replicas that contradict each other are no majority. Neither is closed, both report the other, and the third
// decides when it returns.
func TestConflictWaitsForAMajority(t *testing.T) {
	s := reuseTerm(t, HostOptions{}, 100, 70, false)
	s.crash(s.restored, false, 0)
	s.reopen(s.alone)
	s.tick(80)
	for n, other := range map[*node]*node{s.alone: s.third, s.third: s.alone} {
		m := n.kvs[1]
		if c := m.group.Status().Replication.Conflict; m.halted != nil || m.role == LeaderRole || c == nil ||
			c.Node != other.id {
			t.Errorf("%s has the role %v and the conflict %+v, and says %v", m.name, m.role, c, m.halted)
		}
	}
	s.reopen(s.restored)
	s.checkOutcome()
}

// The replica that was left alone has the highest term. Raft alone would elect it, and both others would halt.
func TestMinorityWithLaterTermIsNotElected(t *testing.T) {
	c, lead := threeNodes(t, 7)
	restored, third := c.rest(lead)[0], c.rest(lead)[1]
	c.tick(4)
	old := restored.disk.Clone()
	c.crash(third, false, 0)
	for range 3 {
		c.crash(lead, false, 0)
		c.reopen(lead)
	}
	putEach(c, c.leader(1).kvs[1], 3)
	c.tick(4)
	c.crash(lead, false, 0)
	c.crash(restored, false, 0)
	restored.disk = old
	restored.disk.Kill()
	c.reopen(restored)
	c.reopen(third)
	c.leader(1).kvs[1].must(put("kept0", "confirmed"))
	c.tick(4)
	c.reopen(lead)
	(&reusedTerm{cluster: c, alone: lead}).checkOutcome()
}

// Terms without IDs: the leader has the proof, because the replica acknowledges entries that the leader never had.
func TestAcknowledgementBeyondTheLogIsReported(t *testing.T) {
	s := reuseTerm(t, HostOptions{Compare: func() bool { return false }}, 100, 70, false)
	leader := s.leader(1)
	s.tick(2)
	s.reopen(s.alone)
	s.checkOutcome()
	if leader.told(ReplicasDiffer) == 0 {
		t.Errorf("the leader's events are %+v", leader.events)
	}
}

// A follower goes back to a state with an uncommitted suffix that is longer than what its leader has counted since.
func TestHeartbeatCommitsNoSuffixOfAnOlderDisk(t *testing.T) {
	c, old := threeNodes(t, 3)
	c.isolate(old, true)
	for range 10 {
		old.kvs[1].must(put("never", "committed"))
		c.settle()
	}
	suffix := old.disk.Clone()
	c.until("another leads", func() bool { return c.leads(1) != nil && c.leads(1) != old })
	c.reconnect(old)
	putEach(c, c.leads(1).kvs[1], 2)
	c.tick(10)
	c.crash(old, false, 0)
	old.disk = suffix
	old.disk.Kill()
	m := c.reopen(old)
	if _, applied := m.state["never"]; applied || !errors.Is(m.halted, ErrForgot) {
		t.Errorf("the replica has applied its suffix: %v, and says %v", applied, m.halted)
	}
}
