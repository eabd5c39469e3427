package main

import (
	"slices"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/raftstore"
)

// coveringSeeds is how many runs of a kind, from seed 1 on, must have all its cases. The rarest case is in about
// one run of five.
const coveringSeeds = 30

// cover runs seeds until every case has happened.
func cover(t *testing.T, change func(*options), cases []rule) {
	t.Helper()
	if ranSample(t, change) {
		return
	}
	total := newStats()
	for seed := uint64(1); seed <= coveringSeeds && len(total.unchecked(cases)) > 0; seed++ {
		out := runSeed(seed, change)
		if len(out.problems) > 0 {
			t.Fatal(out.report(false))
		}
		total.add(&out.stats)
	}
	if list := total.unchecked(cases); len(list) > 0 {
		t.Errorf("%d seeds never had %q", coveringSeeds, list)
	}
}

func TestWorkRunsCheckEveryRule(t *testing.T) {
	tier.Search(t)
	cover(t, workOptions, workCases)
}

func TestClosingRunsCheckEveryRule(t *testing.T) {
	tier.Search(t)
	cover(t, closingOptions, closingCases)
}

func TestPoolRunsCheckEveryRule(t *testing.T) {
	tier.Search(t)
	cover(t, poolOptions, poolCases)
}

func TestLeverRunsCheckEveryRule(t *testing.T) {
	tier.Search(t)
	cover(t, leverOptions, leverCases)
}

func TestCycleRunsCheckEveryRule(t *testing.T) {
	tier.Search(t)
	cover(t, cycleOptions, cycleCases)
}

func TestFanOutRunsCheckEveryRule(t *testing.T) {
	tier.Search(t)
	cover(t, fanOutOptions, fanOutCases)
}

func TestDueRunsCheckEveryRule(t *testing.T) {
	tier.Search(t)
	cover(t, dueOptions, dueCases)
}

func TestHandOverRunsCheckEveryRule(t *testing.T) {
	tier.Search(t)
	cover(t, handOverOptions, handOverCases)
}

// A work run of a random seed breaks no rule, and is the same when it is repeated.
func TestSameWorkSeed(t *testing.T) {
	tier.Search(t)
	for _, seed := range testseed.Range(t, 1) {
		a, b := runSeed(seed, sized(t, workOptions)), runSeed(seed, sized(t, workOptions))
		if len(a.problems) > 0 {
			t.Fatal(a.report(false))
		}
		if !slices.Equal(a.lines, b.lines) || a.stats.events != b.stats.events || a.stats.packets != b.stats.packets {
			t.Fatalf("seed %d: two runs differ, with %d and %d events", seed, a.stats.events, b.stats.events)
		}
	}
}

// SetPolicy waits until the queue has a policy.
func (s *scene) SetPolicy(p control.DeliveryPolicy) {
	s.t.Helper()
	s.registry.change(s.g, func(spec *control.QueueSpec) { spec.Delivery = p })
	s.RunUntil("the policy is in effect", func() bool { return s.registry.converged(s.g) })
}

// PublishWith sends a message with options to the leader, and waits until every replica has it.
func (s *scene) PublishWith(edit func(*message)) *message {
	s.t.Helper()
	p := s.newProducer(s.g, "")
	p.target = s.Leads()
	m := p.add(100, onThree, edit)
	p.connect()
	s.Acked(m)
	p.stop()
	return m
}

// Receives starts a consumer that calls each for its deliveries and settles none, until the faults end.
func (s *scene) Receives(subscription string, each func(*consumer, queue.Effect)) *consumer {
	c := s.startConsumer(s.g, subscription)
	c.credit, c.steady, c.released = 1, true, false
	c.handle = func(a *assignment) {
		if s.calm {
			c.workOn(a)
		} else {
			each(c, a.Effect)
		}
	}
	s.atEnd = append(s.atEnd, func() { c.restart(streamReset) })
	return c
}

// expectDelivery waits for the first delivery of the only message. It must come within a range of true time.
func (s *scene) expectDelivery(earliest, latest micros) {
	s.t.Helper()
	s.RunUntil("the message is delivered", func() bool { return s.stats.deliveries > 0 })
	if s.now < earliest || s.now > latest {
		s.fail("W2 the message is delivered at %v, and not from %v to %v", s.now, earliest, latest)
	}
}

// Wall clocks that step by a day, in either direction and under two leaders, make a delay neither shorter nor longer.
// The queue writes nothing while it waits.
func TestDelayIgnoresWallClocks(t *testing.T) {
	for _, step := range []micros{24 * hour, -24 * hour} {
		stage(t, 3, func(s *scene) {
			s.Receives("s", func(*consumer, queue.Effect) {})
			s.Run(2 * second)
			sent := s.now
			s.PublishWith(func(m *message) { m.delay = 30 * second })
			s.Run(second)
			commits := s.stats.commits
			s.node(1).stepWall(step)
			s.Run(10 * second)
			if s.stats.commits != commits {
				s.fail("Q10 the queue has written %d entries while it waited", s.stats.commits-commits)
			}
			s.node(2).stepWall(step)
			s.node(3).stepWall(2 * step)
			s.Kill(1)
			s.Leads(1)
			s.expectDelivery(sent+30*second, sent+31*second) // a follower may apply an entry a heartbeat late
		})
	}
}

// A delay goes on while all nodes are down. If their wall clocks were set back meanwhile, it only takes longer.
func TestDelayAcrossBlackout(t *testing.T) {
	for step, latest := range map[micros]micros{0: 31 * second, -24 * hour: 51 * second} {
		stage(t, 3, func(s *scene) {
			s.Receives("s", func(*consumer, queue.Effect) {})
			s.Run(2 * second)
			sent := s.now
			s.PublishWith(func(m *message) { m.delay = 30 * second })
			for _, n := range s.nodes {
				s.PowerCut(n.id)
				n.wallError = step
			}
			s.Run(15 * second)
			for _, n := range s.nodes {
				s.Boot(n.id)
			}
			s.expectDelivery(sent+30*second, sent+latest)
		})
	}
}

// delayWithWrongClock makes one clock wrong by a large step, and restarts the followers before the leader dies. The
// delay must end on time.
func delayWithWrongClock(wrong raftstore.NodeID, step micros) func(*scene) {
	return func(s *scene) {
		s.wrongClock = s.node(wrong)
		s.wrongClock.stepWall(step)
		s.Receives("s", func(*consumer, queue.Effect) {})
		s.Run(2 * second)
		s.readClocks()
		sent := s.now
		s.PublishWith(func(m *message) { m.delay = 30 * second })
		for _, id := range []raftstore.NodeID{2, 3} {
			s.Kill(id)
			s.Boot(id)
			s.Run(3 * second)
		}
		s.Kill(1)
		s.expectDelivery(sent+30*second, sent+31*second)
	}
}

func TestDelayWithOneWrongClock(t *testing.T) {
	for _, wrong := range []raftstore.NodeID{1, 2} {
		for _, step := range []micros{-15 * minute, 2 * hour} {
			stage(t, 3, delayWithWrongClock(wrong, step))
		}
	}
}

// Either follower may become the leader. If it trusts a clock that is ahead, the delay ends early.
func TestOwnWallClockIsNoticed(t *testing.T) {
	var problems []string
	for _, wrong := range []raftstore.NodeID{2, 3} {
		c := playScenario(t, 3, delayWithWrongClock(wrong, 2*hour), func(o *options) { o.bug = "ownWallClock" })
		problems = append(problems, c.problems...)
	}
	if len(problems) == 0 || !strings.HasPrefix(problems[0], "W2") {
		t.Errorf("W2 is to notice it, and the problems are %q", problems)
	}
}

// The clock of the node that takes the request is behind. The drain lasts for its whole length.
func TestDrainWithOneWrongClock(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.wrongClock = s.node(2)
		s.wrongClock.stepWall(-15 * minute)
		s.registry.change(s.g, func(spec *control.QueueSpec) {
			spec.DrainDeadline = control.Duration(10 * second.duration())
		})
		s.PublishWith(func(*message) {})
		s.deleteQueue(s.g)
		s.Run(5 * second)
		if s.registry.queue(s.g).Status.Destroying || s.leader(s.g) == nil {
			s.fail("W2 the drain has ended after 5 s")
		}
		s.RunUntil("the queue is gone", func() bool {
			return !slices.ContainsFunc(s.nodes, func(n *node) bool { return n.logs[s.g.id] })
		})
		s.groups = nil
	})
}

// A hung consumer with credit to spare does not get a message back while a healthy one is attached.
func TestHungConsumerLosesItsMessage(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.SetPolicy(control.DeliveryPolicy{MaxAttempts: 2, AckTimeout: control.Duration(second.duration())})
		s.Receives("hung", func(c *consumer, _ queue.Effect) { c.grant(c.limit + 10) })
		s.PublishWith(func(*message) {})
		s.RunUntil("the hung consumer has the message", func() bool { return s.stats.deliveries == 1 })
		var attempt uint64
		s.Receives("healthy", func(_ *consumer, e queue.Effect) { attempt = e.Attempt })
		s.RunUntil("the healthy consumer has the message", func() bool { return attempt == 2 })
	})
}

// A lease outlives the leader that gave it, and its holder settles it with the next one.
func TestLeaseOutlivesItsLeader(t *testing.T) {
	stage(t, 3, func(s *scene) {
		s.PublishWith(func(*message) {})
		p := s.newPoller(s.g, 0)
		var leased []lease
		p.receive(second, func(l lease) bool { leased = append(leased, l); return true })
		s.RunUntil("the message is leased", func() bool { return len(leased) > 0 })
		s.Kill(1)
		p.target = s.Leads(1)
		s.consume()
		s.Run(20 * second) // longer than a consumer keeps its deliveries
		p.settle(leased[0], queue.Accept, 0, nil)
		s.RunUntil("the lease is settled", func() bool { return s.stats.rules[leaseSettled] == 1 })
	})
}

// A move to a dead-letter queue that is deleted goes to the next queue of that name.
func TestDeadLetterQueueIsReplaced(t *testing.T) {
	stage(t, 3, func(s *scene) {
		all, source := []raftstore.NodeID{2, 3, 1}, s.g
		first := s.addQueue(pinned(control.QueueSpec{
			Limits: control.QueueLimits{Messages: 1}, DrainDeadline: control.Duration(second.duration()),
		}, all...))
		name := s.registry.queue(first).Metadata.Name
		s.SetPolicy(control.DeliveryPolicy{DeadLetterQueue: name})
		for range 2 {
			s.PublishWith(func(m *message) { m.ttl = millisecond })
		}
		s.RunUntil("the second dead letter is refused", func() bool { return s.stats.rules[targetFull] > 0 })
		s.deleteQueue(first)
		s.RunUntil("the dead-letter queue is gone", func() bool {
			return !slices.ContainsFunc(s.nodes, func(n *node) bool { return n.logs[first.id] }) &&
				s.registry.queue(first).Metadata.UID == 0
		})
		s.groups = s.groups[:1]
		next := s.addQueue(pinned(control.QueueSpec{}, all...))
		s.RunUntil("the second dead letter is moved", func() bool {
			return s.leader(source).queue.Counts().DeadLettered == 2
		})
		if n := len(s.check.ledger(next.id).stored); n != 1 {
			s.fail("W6 the new dead-letter queue has stored %d messages, and not 1", n)
		}
		s.startConsumer(next, "")
	})
}

func TestKeysRunsHaveEveryCase(t *testing.T) {
	tier.Search(t)
	cover(t, keysOptions, keysCases)
}

func TestExchangeRunsHaveEveryCase(t *testing.T) {
	tier.Search(t)
	cover(t, exchangeOptions, exchangeCases)
}

// sized returns change, which may be nil. For a sample, it also shortens the run.
func sized(t *testing.T, change func(*options)) func(*options) {
	return func(o *options) {
		if change != nil {
			change(o)
		}
		if tier.Sampled(t) {
			o.faultTime, o.pace = 2*second, 4*o.pace
		}
	}
}

// ranSample runs one short seed if the test is a sample, and reports whether it is.
func ranSample(t *testing.T, change func(*options)) bool {
	t.Helper()
	if !tier.Sampled(t) {
		return false
	}
	if out := runSeed(2, sized(t, change)); len(out.problems) > 0 {
		t.Fatal(out.report(false))
	}
	return true
}
