package main

import (
	"testing"

	"weida/broker/wire"
	"weida/raftstore"
	"weida/wal"
)

// A follower that loses power keeps everything that it acknowledged.
func TestFollowerLosesPower(t *testing.T) {
	stage(t, 3, func(s *scene) {
		one := s.Publish(1, onThree)
		s.Acked(one)
		s.PowerCut(3)
		s.Acked(s.Publish(1, onTwo))
		s.Boot(3)
		s.Acked(s.Publish(1, onThree))
	})
}

// Confirmed messages survive when two nodes are paused and the third loses power (nats-server 7567).
func TestPausesAndPowerCut(t *testing.T) {
	stage(t, 3, func(s *scene) {
		for range 20 {
			s.Acked(s.Publish(1, onTwo))
		}
		s.Pause(2, 4*second)
		s.Pause(1, 2*second)
		s.PowerCut(3)
		s.Run(second)
		s.Boot(3)
		s.Run(5 * second)
		s.Acked(s.Publish(s.Leads(), onTwo))
	})
}

// When all nodes lose power at once, every message that was confirmed as flushed survives.
func TestBlackout(t *testing.T) {
	stage(t, 3, func(s *scene) {
		for range 20 {
			s.Acked(s.Publish(1, onTwo))
		}
		for _, n := range s.nodes {
			s.PowerCut(n.id)
		}
		for _, n := range s.nodes {
			s.Boot(n.id)
		}
		s.Acked(s.Publish(s.Leads(), onThree))
	})
}

// An isolated leader confirms nothing, and the other nodes continue without it.
func TestIsolatedLeader(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.Isolate(1)
		var lost []*message
		for range 10 {
			lost = append(lost, s.Publish(1, flushed))
			s.Run(100 * millisecond)
		}
		next := s.Leads(1)
		s.Acked(s.Publish(next, onTwo))
		for _, one := range lost {
			s.NotAcked(one)
		}
		s.net.heal()
		s.Run(5 * second)
		for _, one := range lost {
			s.NotAcked(one)
		}
	})
}

// A leader is replaced both when it cannot receive and when it cannot send.
func TestOneWay(t *testing.T) {
	for _, deaf := range []bool{true, false} {
		stage(t, 3, func(s *scene) {
			for _, id := range []raftstore.NodeID{2, 3} {
				if deaf {
					s.net.setCut(id, 1, true)
				} else {
					s.net.setCut(1, id, true)
				}
			}
			s.Acked(s.Publish(s.Leads(1), onTwo))
		})
	}
}

// The group continues when nodes 2 and 3 reach only node 1.
func TestBridge(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.Cut(2, 3)
		s.Run(10 * second)
		s.Acked(s.Publish(s.Leads(), onTwo))
	})
}

// A follower catches up after it has missed messages that are settled and whose bodies are gone.
func TestFollowerMissesSettledBodies(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.Kill(3)
		s.consume()
		for range 40 {
			s.Acked(s.PublishBytes(1, 30_000, onTwo))
		}
		s.RunUntil("all is settled", func() bool { return s.leader(s.g).queue.Counts().Ready == 0 })
		s.Run(2 * second)
		s.Boot(3)
		s.Acked(s.Publish(s.Leads(), onThree))
	})
}

// If the leader dies while both followers wait for a body, one of them takes over and the message is never confirmed.
func TestTwoWaitForBody(t *testing.T) { stage(t, 3, twoWait) }

func twoWait(s *scene) {
	s.net.lose = func(_, _ *node, kind string) bool { return kind == "payload" }
	one := s.Publish(1, flushed)
	s.Run(2 * second)
	s.NotAcked(one)
	s.PowerCut(1)
	s.net.lose = nil
	s.Acked(s.Publish(s.Leads(1), onTwo))
	s.Boot(1)
	s.Acked(s.Publish(s.Leads(), onThree))
	s.NotAcked(one)
}

// An isolated leader proposes a membership change while the others elect a new leader. One configuration survives, and
// no confirmed message is lost (JetStream 7545).
func TestMembershipInPartition(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.Acked(s.Publish(1, onThree))
		s.Isolate(1)
		group := s.leader(s.g).queue.Group()
		self := raftstore.Member{Replica: group.Status().Replication.Self, Node: 1}
		if err := group.Reconfigure(raftstore.Change{Members: []raftstore.Member{self}}); err != nil {
			t.Error(err)
		}
		old := s.Publish(1, onTwo)
		next := s.Leads(1)
		s.Acked(s.Publish(next, onTwo))
		s.Kill(1)
		s.net.heal()
		s.Boot(1)
		s.Run(3 * second)
		s.NotAcked(old)
		lead := s.leader(s.g)
		if rep := lead.queue.Group().Status().Replication; len(rep.Committed) != 3 || rep.Joint {
			t.Errorf("the members are %+v", rep)
		}
		s.Move(lead.n.id)
		s.Acked(s.Publish(s.Leads(), flushed))
	})
}

// twoVotes cuts the power of a node while it votes.
func twoVotes(s *scene) {
	voter := s.node(3)
	s.Run(10 * second) // after the idle writes, the voter's next write is its vote
	voter.speed = 0.2  // node 2 calls the election
	s.Cut(1, 3)        // a node that is the last to lose its leader wins at once
	s.RunUntil("the voter has lost its leader", func() bool { return !voter.peers[1] })
	s.Run(100 * millisecond)
	s.Isolate(1)
	s.RunUntil("node 2 is a candidate", func() bool {
		return s.node(2).replicas[s.g.id].role == raftstore.Candidate
	})
	voter.fs.DieBefore(voter.fs.Ops() + 1) // before the vote is on the disk
	s.RunUntil("the voter is dead", func() bool { return !voter.up })
	s.Run(20 * millisecond)
	s.PowerCut(3)
	s.Cut(2, 3)
	// Only node 3 can have voted for node 2. If node 2 won, that vote must be on the disk. Otherwise node 3 could vote
	// again and elect a second leader for the term.
	won, vote := s.FlushedLog(s.node(2)).Last().Term, s.FlushedLog(voter).HardState()
	if vote.Term < won {
		s.fail("L1 node 2 was elected in term %d, by a vote of which the disk says %+v", won, vote)
		return
	}
	voter.speed = 1
	s.Reconnect(1, 3)
	s.Boot(3)
	s.Run(10 * second)
	if r := s.leader(s.g); r != nil {
		s.Publish(r.n.id, onTwo)
	}
	s.Run(2 * second)
	s.net.heal()
	s.Run(5 * second)
}

// A vote is sent only after it is flushed.
func TestVoteIsForgotten(t *testing.T) { stage(t, 3, twoVotes) }

// replaced lets a new leader overwrite the end of the old leader's log, and then cuts the power of every node.
func replaced(s *scene) {
	s.Isolate(1)
	for range 5 {
		s.Publish(1, flushed)
	}
	s.Run(300 * millisecond)
	next := s.Leads(1)
	for range 5 {
		s.Acked(s.Publish(next, onTwo))
	}
	s.net.heal()
	s.Run(3 * second)
	s.Acked(s.Publish(s.Leads(), onThree))
	for _, n := range s.nodes {
		s.PowerCut(n.id)
		s.Boot(n.id)
	}
	s.Run(5 * second)
	s.Acked(s.Publish(s.Leads(), onThree))
}

// Overwritten entries do not return after a power cut.
func TestReplacedSuffix(t *testing.T) { stage(t, 3, replaced) }

// goneNotCounted takes a follower down after it has acknowledged an entry.
func goneNotCounted(s *scene) {
	one := s.Publish(1, onThree)
	s.Acked(one)
	index := s.check.ledger(s.g.id).stored[one.offset].entry.Index
	s.PowerCut(3)
	s.Run(3 * second) // its leader has noticed
	s.Acked(s.Publish(1, onTwo))
	if n := s.leader(s.g).marks.HeldBy(index); n != 2 {
		s.fail("Q8 node 3 is gone, and entry %d is held by %d", index, n)
	}
	s.Boot(3)
	s.Run(5 * second)
	if n := s.leader(s.g).marks.HeldBy(index); n != 3 {
		s.t.Errorf("node 3 is back, and entry %d is held by %d", index, n)
	}
}

// A replica that went down does not count as evidence until it reports its log again.
func TestGoneIsNotCounted(t *testing.T) { stage(t, 3, goneNotCounted) }

// wrongBytes corrupts every body that the leader sends for a second.
func wrongBytes(s *scene) {
	s.net.corrupt = 1000
	one := s.Publish(1, onTwo)
	s.Run(second)
	s.net.corrupt = 0
	s.Acked(one)
}

// A follower rejects a body with the wrong digest and asks for it again (fault 47).
func TestWrongBytes(t *testing.T) { stage(t, 3, wrongBytes) }

// lateResponses slows a follower's disk so much that its entries are overwritten before it can acknowledge them.
func lateResponses(s *scene) {
	for _, id := range []raftstore.NodeID{3, 4, 5} {
		s.Cut(1, id)
	}
	victim := s.node(2)
	victim.flushTakes = 20 * second
	for range 5 {
		s.Publish(1, flushed)
		s.Run(100 * millisecond)
	}
	s.Cut(1, 2)
	next := s.Leads(1, 2)
	s.Acked(s.Publish(next, onThree))
	s.Run(3 * second)
	victim.flushTakes = 2 * millisecond
	s.net.heal()
	s.Run(30 * second)
	one := s.Publish(s.Leads(), wire.Replicated(5, wire.Flushed))
	s.Acked(one)
	if one.evidence.Replicas != 5 {
		s.fail("Q10 the faults have ended, and %v reaches only %v", one, one.evidence)
	}
}

// A follower keeps acknowledging after its pending responses have become obsolete.
func TestLateResponses(t *testing.T) { stage(t, 5, lateResponses) }

// removedLeader shrinks the queue to one of its followers.
func removedLeader(s *scene) {
	s.Move(3)
	s.Acked(s.Publish(s.Leads(), flushed))
	s.PowerCut(3)
	s.Run(second)
	s.Boot(3)
	s.Acked(s.Publish(s.Leads(), flushed))
}

// A queue shrinks from three replicas to one that was not the leader.
func TestLeaderIsRemoved(t *testing.T) { stage(t, 3, removedLeader) }

// A queue shrinks, grows and moves while a producer keeps publishing.
func TestOneThreeOne(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.startProducer(s.g, "p")
		s.consume()
		for _, nodes := range [][]raftstore.NodeID{{1}, {1, 2, 3}, {3}, {1}} {
			s.Move(nodes...)
			s.Run(2 * second)
		}
	})
}

// Each of these scenarios fails when the safety rule that it tests is disabled.
func TestScenariosNoticeDisabledRules(t *testing.T) {
	for _, x := range []struct {
		name     string
		off      func() func()
		scenario func(*scene)
	}{
		{"hard state", func() func() { return raftstore.SwitchOff("hardWait") }, twoVotes},
		{"incarnation", func() func() { return raftstore.SwitchOff("incarnation") }, goneNotCounted},
		{"digest", func() func() { return raftstore.SwitchOff("bodyProof") }, wrongBytes},
		{"gate", func() func() { return raftstore.SwitchOff("gate") }, twoWait},
		{"truncation", func() func() { return wal.SwitchOff("truncateRecord") }, replaced},
	} {
		t.Run(x.name, func(t *testing.T) {
			defer x.off()()
			if c := playScenario(t, 3, x.scenario); len(c.problems) == 0 {
				t.Error("no rule was broken")
			} else {
				t.Logf("%.300s", c.problems[0])
			}
		})
	}
}
