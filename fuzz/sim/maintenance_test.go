package main

import (
	"slices"
	"testing"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
)

func TestMaintenanceRunsHaveEveryCase(t *testing.T) {
	tier.Search(t)
	cover(t, maintenanceOptions, maintenanceCases)
}

// A maintenance run of a random seed breaks no rule, and is the same when it is repeated.
func TestSameMaintenanceSeed(t *testing.T) {
	for _, seed := range testseed.Range(t, 1) {
		a, b := runSeed(seed, maintenanceOptions), runSeed(seed, maintenanceOptions)
		if len(a.problems) > 0 {
			t.Fatal(a.report(false))
		}
		if !slices.Equal(a.lines, b.lines) || a.stats.events != b.stats.events {
			t.Fatalf("seed %d: two runs differ, with %d and %d events", seed, a.stats.events, b.stats.events)
		}
	}
}

// A consumer keeps its delivery if it returns within the grace, which counts from when the queue is served again.
func TestGraceOfAConsumer(t *testing.T) {
	for name, interrupt := range map[string]func(*scene, *consumer){
		"the forwarder stops": func(_ *scene, c *consumer) { c.leave(forwarderLeft) },
		"the leader dies":     func(s *scene, _ *consumer) { s.Kill(1); s.Leads(1) },
		"the owner restarts":  func(s *scene, _ *consumer) { s.Kill(1); s.Run(minute); s.Boot(1); s.Leads() },
	} {
		for late, attempts := range map[micros]int{-second: 1, second: 2} {
			t.Run(name, func(t *testing.T) {
				stage(t, 3, func(s *scene) {
					if s.PublishWith(func(*message) {}); name == "the owner restarts" {
						s.Move(1)
					}
					handlers := 0
					c := s.Receives("s", func(*consumer, queue.Effect) { handlers++ })
					s.RunUntil("a handler has the message", func() bool { return handlers == 1 })
					c.awayUntil = hour
					interrupt(s, c)
					c.awayUntil = s.now + microsOf(engine.ReattachGrace) + late
					if s.Run(2 * microsOf(engine.ReattachGrace)); handlers != attempts ||
						len(c.held) != 1 || s.stats.rules[notResumed] != uint64(attempts-1) {
						s.fail("H3 %v after the grace, the consumer has had %d handlers", late.duration(), handlers)
					}
				})
			})
		}
	}
}

// A delivery and a lease whose deadlines pass without a leader time out later, when their clients have had some time.
func TestDeadlinesWaitForTheNextLeader(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.SetPolicy(control.DeliveryPolicy{MaxAttempts: 1, AckTimeout: control.Duration(second.duration())})
		s.Receives("s", func(*consumer, queue.Effect) {})
		s.PublishWith(func(*message) {})
		s.RunUntil("the consumer has a message", func() bool { return s.stats.deliveries == 1 })
		s.PublishWith(func(*message) {})
		p := s.newPoller(s.g, 0)
		p.released = false
		leased := false
		p.receive(second, func(lease) bool { leased = true; return true })
		s.RunUntil("the poller has a message", func() bool { return leased })
		s.Kill(1)
		s.Kill(2)
		s.Run(20 * second)
		s.Boot(2)
		s.RunUntil("both time out", func() bool { return s.stats.rules[restAfterResume]*s.stats.rules[restOfLease] == 1 })
	})
}

// An owner delivers before it flushes. A power cut undoes the second delivery, and leaves the first with its handler.
func TestConsumerKeepsWhatSurvivesAPowerCut(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.PublishWith(func(*message) {})
		s.Move(1)
		handlers := 0
		c := s.Receives("s", func(*consumer, queue.Effect) { handlers++ })
		c.credit = 2
		c.handlers = 2
		s.RunUntil("a handler has the first message", func() bool { return handlers == 1 })
		s.Run(second)
		owner := s.node(1)
		owner.flushTakes = minute
		s.Run(second)
		s.Publish(1, wire.Stored(wire.Written))
		s.RunUntil("a handler has the second message", func() bool { return handlers == 2 })
		s.PowerCut(1)
		owner.flushTakes = quickFlush
		s.Boot(1)
		s.RunUntil("the consumer resumes", func() bool { return s.stats.rules[keptAfterCut] == 1 })
		if s.Run(second); handlers != 2 || len(c.held) != 1 || c.held[0].Offset != 0 {
			s.fail("H3 the consumer has had %d handlers, and holds %v", handlers, c.held)
		}
	})
}
