package raftstore

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync/memfs"
)

func TestNewGroupElectsWithoutATickInAnyOrderOfOpening(t *testing.T) {
	for _, order := range [][]int{{0, 1}, {1, 0}, {0, 2, 1}, {2, 1, 0}} {
		c := newCluster(t, 3, 50)
		for _, i := range order {
			c.open(c.nodes[i], 1, genesis(3))
			c.settle()
		}
		if n := c.leads(1); n != c.nodes[0] || n.kvs[1].term != genesis(3).Term+1 {
			t.Errorf("opened in the order %v, the first member does not lead the first term", order)
		}
	}
}

// returnOfANode restarts the last node, which is then opening its groups. The first node leads them all. The pre-votes
// of the returned replicas are lost, so they wake no leader.
func returnOfANode(t *testing.T) (c *crowd, endOpening func()) {
	c = newCrowd(t, 3, 12, false)
	c.nodes[0].host.catchUps.free = testSlots
	back := c.nodes[2]
	c.crash(back, false, memfs.KeepNone)
	for g := range c.groups {
		c.nodes[0].kvs[g+1].must(note("missed"))
	}
	c.tick(60)
	c.lose = func(_, _ NodeID, _ GroupID, m *raftpb.Message) bool { return m.GetType() == raftpb.MsgPreVote }
	c.start(back)
	endOpening = back.host.BeginOpening(func(GroupID) {})
	c.tick(10)
	for g := range c.groups {
		c.open(back, g+1, nil)
	}
	return c, endOpening
}

func (c *crowd) caughtUp(g GroupID) bool {
	return c.group(c.nodes[2], g).last == c.group(c.nodes[0], g).last
}

func TestLeadersWakeInTurnsForAReturnedNode(t *testing.T) {
	c, endOpening := returnOfANode(t)
	endOpening()
	for range 100 {
		c.tick(1)
		awake := 0
		for g := range c.groups {
			if q := &c.group(c.nodes[0], g+1).quiescer; !q.quiescent && !q.draining {
				awake++
			}
		}
		if awake > testSlots {
			t.Fatalf("%d leaders send heartbeats", awake)
		}
	}
	for g := range c.groups {
		if !c.caughtUp(g + 1) {
			t.Errorf("group %d has not caught up", g+1)
		}
	}
	if free := c.nodes[0].host.catchUps.free; free != testSlots {
		t.Errorf("%d slots are free", free)
	}
}

func TestMemberThatNeverCatchesUpKeepsNoSlot(t *testing.T) {
	c, endOpening := returnOfANode(t)
	c.lose = func(from, _ NodeID, g GroupID, m *raftpb.Message) bool {
		return m.GetType() == raftpb.MsgPreVote || from == 3 && g < c.groups
	}
	endOpening()
	if c.tick(int(c.groups) * catchUpTimeouts * testTimeout); !c.caughtUp(c.groups) {
		t.Error("the last group has not caught up")
	}
}

func TestProposalWaitsForNoCatchUpSlot(t *testing.T) {
	c, endOpening := returnOfANode(t)
	c.nodes[0].host.catchUps.free = 0
	endOpening()
	c.settle()
	c.nodes[0].kvs[1].must(note("now"))
	if c.tick(testTimeout); !c.caughtUp(1) || c.caughtUp(2) {
		t.Errorf("caught up with a proposal: %t; without: %t", c.caughtUp(1), c.caughtUp(2))
	}
}

func TestCheckpointYieldsToElectionsForALimitedTime(t *testing.T) {
	c := newCluster(t, 3, 50)
	c.openAll(1, 3)
	busy := c.leader(1)
	busy.host.elections.free = 0
	busy.kvs[1].must(note("first"))
	due := func(n *node) bool { return c.group(n, 1).log.CheckpointDue() }
	if c.tick(100); !due(busy) || due(c.nodes[1]) {
		t.Errorf("a checkpoint waits on the busy node: %t; on another: %t", due(busy), due(c.nodes[1]))
	}
	if c.tick(checkpointTicks); due(busy) {
		t.Error("the checkpoint still waits")
	}
}

// tickWithDelay passes ticks in which every packet takes three ticks, as between overloaded nodes.
func (c *crowd) tickWithDelay(ticks int) {
	var delayed [3][]packet
	for tick := range ticks {
		slot := &delayed[tick%len(delayed)]
		c.net, *slot = append(c.net, *slot...), nil
		c.drop = func(p *packet) bool {
			*slot = append(*slot, *p)
			return true
		}
		c.tick(1)
	}
}

func TestColdStartEndsAlthoughResponsesAreLate(t *testing.T) {
	c := newCrowd(t, 3, 60, false)
	c.crashAll(false)
	c.boot(c.nodes...)
	c.tickWithDelay(400)
	for g := range c.groups {
		if n := c.leads(g + 1); n == nil {
			t.Errorf("group %d has no leader", g+1)
		} else if !c.group(n, g+1).quiescer.quiescent {
			t.Errorf("the leader of group %d is awake", g+1)
		}
	}
}

// openWithoutSegment opens an owner on an empty log as earlier releases have created it. Its first append needs a job.
func (r *rig) openWithoutSegment(g GroupID, m *kv) Group {
	log, err := r.host.o.Store.OpenLog(g)
	if err == nil {
		err = log.Close()
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return r.open(g, m)
}

func TestFirstEpochOfAnOwnerIsDurableWithItsLog(t *testing.T) {
	r, first, second := newRig(t), newKV(t, "first"), newKV(t, "second")
	r.open(1, first)
	r.powerCut(memfs.KeepNone, nil)
	if r.open(1, second); first.term != 1 || second.term != 2 {
		t.Errorf("the epochs are %d and %d", first.term, second.term)
	}
}

// A group in use brings its member up to date while that node is still opening others, however quickly it commits.
func TestGroupInUseReachesAnOpeningNode(t *testing.T) {
	c, _ := returnOfANode(t)
	for range testTimeout {
		c.nodes[0].kvs[1].must(note("now"))
		c.tick(1)
	}
	if c.tick(quiesceTicks); !c.caughtUp(1) || c.caughtUp(2) {
		t.Errorf("caught up with proposals: %t; without: %t", c.caughtUp(1), c.caughtUp(2))
	}
}
