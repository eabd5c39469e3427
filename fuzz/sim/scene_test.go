package main

import (
	"errors"
	"slices"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fsync/memfs"
	"weida/raftstore"
	"weida/wal"
)

// scene is a cluster with one queue, which a test drives step by step.
type scene struct {
	*cluster
	t     *testing.T
	g     *group
	atEnd []func() // run after the scenario
}

// stage plays a scenario, and fails the test if a rule is broken.
func stage(t *testing.T, nodes int, scenario func(s *scene)) {
	t.Helper()
	if c := playScenario(t, nodes, scenario); len(c.problems) > 0 || t.Failed() {
		out := outcome{seed: 1, problems: c.problems, lines: c.lines}
		t.Error(out.report(false))
	}
}

// errEnded ends a scenario in which a rule is broken.
var errEnded = errors.New("a rule is broken")

// playScenario runs a scenario on a queue with a replica on every node and node 1 as its leader. Afterwards a consumer
// empties the queue, and the run ends as a random one does.
func playScenario(t *testing.T, nodes int, scenario func(s *scene), changes ...func(*options)) (c *cluster) {
	t.Helper()
	seeded(1, func() {
		o := options{
			seed: 1, nodes: nodes, snapshotBytes: 1 << 20, transferBytes: 8 << 20, pace: 50 * millisecond, heldEvery: 5,
		}
		for _, change := range changes {
			change(&o)
		}
		c = newCluster(o)
		defer c.stop()
		all := []raftstore.NodeID{1, 2, 3, 4, 5}[:nodes]
		s := &scene{cluster: c, t: t, g: c.addQueue(pinned(control.QueueSpec{}, all...))}
		c.start()
		c.guard(func() {
			defer func() {
				if p := recover(); p != nil && p != errEnded { //nolint:errorlint // panicked with, never wrapped
					panic(p)
				}
			}()
			s.RunUntil("node 1 leads", func() bool { return s.leader(s.g) != nil && s.leader(s.g).n.id == 1 })
			c.keepLeaders = true
			scenario(s)
		})
		for _, end := range s.atEnd {
			end()
		}
		s.consume()
		c.conclude()
	})
	return c
}

// Run lets time pass.
func (s *scene) Run(d micros) { s.runUntil(s.now+d, nil) }

// RunUntil lets time pass until a condition holds, for at most a minute.
func (s *scene) RunUntil(what string, is func() bool) {
	s.t.Helper()
	if s.runUntil(s.now+60*second, is); len(s.problems) == 0 && !is() {
		s.fail("Q10 waited for a minute until %s", what)
	}
	if len(s.problems) > 0 {
		panic(errEnded)
	}
}

// Leads waits until a node other than the given ones leads, and returns it.
func (s *scene) Leads(except ...raftstore.NodeID) raftstore.NodeID {
	s.t.Helper()
	s.RunUntil("another node leads", func() bool {
		r := s.leader(s.g)
		return r != nil && r.queue.Ready() && !slices.Contains(except, r.n.id)
	})
	return s.leader(s.g).n.id
}

// Publish sends a message to a node, once.
func (s *scene) Publish(to raftstore.NodeID, w wire.Want) *message { return s.PublishBytes(to, 100, w) }

// PublishBytes is Publish with a body of the given size.
func (s *scene) PublishBytes(to raftstore.NodeID, size int, w wire.Want) *message {
	p := s.newProducer(s.g, "")
	p.target = to
	m := p.add(size, w)
	p.connect()
	s.after(clientTimeout, p.stop)
	return m
}

// Acked waits until a message is confirmed.
func (s *scene) Acked(m *message) {
	s.t.Helper()
	s.RunUntil(m.String()+" is confirmed", func() bool { return !m.evidence.IsZero() })
}

// NotAcked fails the run if a message was confirmed.
func (s *scene) NotAcked(m *message) {
	if !m.evidence.IsZero() {
		s.fail("Q2 %v was confirmed as %v", m, m.evidence)
	}
}

// Move waits until the reconcilers have moved the queue to the nodes, with the first as its leader.
func (s *scene) Move(nodes ...raftstore.NodeID) {
	s.t.Helper()
	s.keepLeaders = false
	s.registry.move(s.g, nodes...)
	s.RunUntil("the queue has moved", func() bool {
		r := s.leader(s.g)
		return r != nil && r.n.id == nodes[0] && s.registry.converged(s.g)
	})
}

// Cut cuts two nodes off from each other, both ways.
func (s *scene) Cut(a, b raftstore.NodeID) {
	s.net.setCut(a, b, true)
	s.net.setCut(b, a, true)
}

// Reconnect undoes Cut.
func (s *scene) Reconnect(a, b raftstore.NodeID) {
	s.net.setCut(a, b, false)
	s.net.setCut(b, a, false)
}

// Isolate cuts a node off from all others.
func (s *scene) Isolate(id raftstore.NodeID) {
	for _, n := range s.nodes {
		if n.id != id {
			s.Cut(id, n.id)
		}
	}
}

// Kill ends a process.
func (s *scene) Kill(id raftstore.NodeID) { s.node(id).kill("killed") }

// PowerCut loses what is not flushed.
func (s *scene) PowerCut(id raftstore.NodeID) { s.node(id).cutPower(memfs.KeepNone) }

// Boot starts a node again.
func (s *scene) Boot(id raftstore.NodeID) { s.node(id).boot() }

// Pause stops a node for a while.
func (s *scene) Pause(id raftstore.NodeID, d micros) { s.node(id).pauseUntil(s.now + d) }

// FlushedLog returns the queue's log on a node, as a power cut would leave it.
func (s *scene) FlushedLog(n *node) *wal.Log {
	return s.oracle.logOf(s.oracle.imageOf(n, true), s.g.id)
}

func (s *scene) consume() { s.startConsumer(s.g, "") }

var (
	flushed = wire.Stored(wire.Flushed)
	onTwo   = wire.Replicated(2, wire.Flushed)
	onThree = wire.Replicated(3, wire.Flushed)
)
