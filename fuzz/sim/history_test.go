package main

import (
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
	"weida/raftstore"
)

func TestHistoryRunsHaveEveryCase(t *testing.T) {
	tier.Search(t)
	cover(t, historyOptions, historyCases)
}

// stageHistory plays a scenario on a queue whose history keeps its one message for 30 s. Rule S3 notices an early cut.
func stageHistory(t *testing.T, scenario func(s *scene)) {
	t.Helper()
	c := playScenario(t, 3, func(s *scene) {
		l := s.check.ledger(s.g.id)
		l.limits.Age = control.Duration(30 * second.duration())
		s.registry.change(s.g, func(spec *control.QueueSpec) { spec.History = l.limits })
		s.RunUntil("history is set", l.state.KeepsHistory)
		s.readClocks()
		sent := s.now
		s.PublishWith(func(*message) {})
		scenario(s)
		if s.RunUntil("the message is cut", func() bool { return l.state.History().First == 1 }); s.now > sent+31*second {
			s.fail("S3 the message of %v is cut late", sent)
		}
	}, func(o *options) { o.history = true })
	if len(c.problems) > 0 {
		t.Fatal(c.problems)
	}
}

func TestIdleHistoryExpiresWithOneEntry(t *testing.T) {
	stageHistory(t, func(s *scene) {
		s.Run(second)
		commits := s.stats.commits
		if s.Run(28 * second); s.stats.commits != commits {
			s.fail("Q10 the idle queue has written %d entries", s.stats.commits-commits)
		}
	})
}

func TestAgeOfHistoryOutlastsABlackout(t *testing.T) {
	stageHistory(t, func(s *scene) {
		for _, n := range s.nodes {
			s.PowerCut(n.id)
		}
		s.Run(15 * second)
		for _, n := range s.nodes {
			s.Boot(n.id)
		}
	})
}

func TestOneWrongClockCutsNoHistory(t *testing.T) {
	for _, wrong := range []raftstore.NodeID{2, 3} {
		stageHistory(t, func(s *scene) {
			s.wrongClock = s.node(wrong)
			s.wrongClock.stepWall(24 * hour)
			for _, id := range []raftstore.NodeID{2, 3} {
				s.Kill(id)
				s.Boot(id)
				s.Run(3 * second)
			}
			s.Kill(1)
		})
	}
}
