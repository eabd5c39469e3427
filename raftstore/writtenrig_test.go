package raftstore

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/raftstore/internal/codec"
)

// never is a number of ticks that no test reaches.
const never = 1 << 20

// scenario is a history of written entries that a test directs. Every applied entry and every data-loss event is
// checked as in a random history, and so is that no term has two leaders.
type scenario struct {
	*history
	paused  map[*node]bool
	leaders map[Term]NodeID
	// lose, if not nil, says which Raft messages the network loses.
	lose func(from, to *node, m *raftpb.Message) bool
	// hold, if not nil, says which packets are kept in held instead of being delivered.
	hold func(*packet) bool
	held []packet
}

// newScenario returns a group of voters that flush no written entry by themselves, with node 1 as the leader.
func newScenario(t *testing.T, voters int) *scenario {
	return newScenarioWith(t, voters, 0, HostOptions{FlushTicks: never, ParkTicks: never})
}

// newScenarioWith is newScenario with learners on further nodes, and with options.
func newScenarioWith(t *testing.T, voters, learners int, o HostOptions) *scenario {
	t.Helper()
	o.Shards = 1
	s := &scenario{
		history: newHistory(newClusterWith(t, voters+learners, 1, o), voters),
		paused:  map[*node]bool{}, leaders: map[Term]NodeID{},
	}
	s.written, s.drop = true, s.filter
	s.serveAll()
	if lead := s.leader(1); lead.id != 1 {
		t.Fatalf("node %d leads the new group", lead.id)
	}
	if learners > 0 {
		list := members(voters + learners)
		for i := range learners {
			list[voters+i].Learner = true
		}
		s.reconfigure(s.node(1), list)
		s.until("the learners have caught up", s.atRest)
	}
	s.confirm(s.node(1), "first") // the replicas set their unflushed flags
	s.tick(2)
	return s
}

// filter is the cluster's drop.
func (s *scenario) filter(p *packet) bool {
	if p.kind == "raft" {
		p.frames = slices.DeleteFunc(p.frames, func(f Frame) bool {
			if withoutHistory(f)[0] != codec.MessageFrame {
				return false
			}
			m, err := codec.ParseMessage(withoutHistory(f))
			if err != nil {
				s.t.Fatalf("node %d sends what can't be read: %v", p.from, err)
			}
			if term := Term(m.GetTerm()); m.GetType() == raftpb.MsgApp {
				if other, ok := s.leaders[term]; ok && other != p.from {
					s.t.Errorf("nodes %d and %d both lead term %d", other, p.from, term)
				}
				s.leaders[term] = p.from
			}
			return s.lose != nil && s.lose(s.node(p.from), s.node(p.to), m)
		})
	}
	if s.hold != nil && s.hold(p) {
		s.held = append(s.held, *p)
		return true
	}
	return false
}

// three returns the first three nodes, and five the first five.
func (s *scenario) three() (a, b, c *node) { return s.node(1), s.node(2), s.node(3) }

func (s *scenario) five() (a, b, c, d, e *node) {
	return s.node(1), s.node(2), s.node(3), s.node(4), s.node(5)
}

// offer proposes one entry that puts a key, and returns its index once the cluster is at rest.
func (s *scenario) offer(lead *node, key string) Index {
	s.t.Helper()
	m := lead.kvs[1]
	tag, err := s.propose(m, put(key, "body of "+key))
	if err != nil {
		s.t.Fatalf("node %d: %v", lead.id, err)
	}
	s.settle()
	return m.appended(tag)
}

// confirm commits one entry for each key, and returns the index of the last.
func (s *scenario) confirm(lead *node, keys ...string) (last Index) {
	s.t.Helper()
	for _, key := range keys {
		if last = s.offer(lead, key); lead.kvs[1].now().Applied < last {
			s.t.Fatalf("entry %d is not applied: %+v", last, lead.kvs[1].now())
		}
	}
	return last
}

// cutPower cuts the power of nodes, whose disks keep only what was flushed.
func (s *scenario) cutPower(nodes ...*node) {
	for _, nd := range nodes {
		s.down(nd, true, memfs.KeepNone)
	}
}

func (s *scenario) restart(nodes ...*node) {
	s.t.Helper()
	for _, nd := range nodes {
		s.start(nd)
		s.serve(nd)
	}
}

// lacks fails unless the log of a node ends before an entry. It shows that a scenario has lost what it meant to.
func (s *scenario) lacks(nd *node, i Index) {
	s.t.Helper()
	if last := s.group(nd, 1).log.Last(); last.Index >= i {
		s.t.Fatalf("node %d was to lack entry %d, and its log ends at %+v", nd.id, i, last)
	}
}

// pause stops the clocks of nodes, and drops their packets.
func (s *scenario) pause(nodes ...*node) {
	for _, nd := range nodes {
		s.paused[nd] = true
		s.isolate(nd, true)
	}
}

func (s *scenario) resume(nodes ...*node) {
	for _, nd := range nodes {
		delete(s.paused, nd)
		s.isolate(nd, false)
	}
	for nd := range s.paused {
		s.isolate(nd, true)
	}
}

// run lets ticks pass on the nodes that are not paused.
func (s *scenario) run(ticks int) {
	s.t.Helper()
	for range ticks {
		for _, nd := range s.nodes {
			if nd.up && !s.paused[nd] {
				nd.host.Tick()
			}
		}
		s.settle()
	}
}

// await is until, without ticks for the paused nodes.
func (s *scenario) await(what string, holds func() bool) {
	s.t.Helper()
	for range 200 {
		if s.settle(); holds() {
			return
		}
		s.run(1)
	}
	s.t.Fatalf("it never comes true: %s", what)
}

func (s *scenario) awaitRecovery(nodes ...*node) {
	s.t.Helper()
	s.await("the replicas recover", func() bool { return !slices.ContainsFunc(nodes, s.recovering) })
}

// awaitLeader waits until one of the nodes leads.
func (s *scenario) awaitLeader(nodes ...*node) (lead *node) {
	s.t.Helper()
	s.await("one of the nodes leads", func() bool {
		lead = s.leads(1)
		return slices.Contains(nodes, lead)
	})
	return lead
}

// campaign makes a replica ask for votes in its next term, as in a leadership transfer. The test then steps the nodes.
func (s *scenario) campaign(nd *node) {
	r := s.group(nd, 1)
	r.quiescer.wake()
	r.raft.step(newMessage(raftpb.MsgTimeoutNow, replicaOn(1), r.rid, r.raft.term))
	r.handle.enqueue()
}

// finish ends all faults. No voter may have halted, and the group must continue with the given number of data-loss
// events.
func (s *scenario) finish(events int) {
	s.t.Helper()
	s.lose, s.hold = nil, nil
	s.resume(s.nodes...)
	s.run(2 * HeartbeatTicksDefault)
	for _, nd := range s.nodes {
		if nd.up && nd.kvs[1].halted != nil && int(nd.id) <= s.n {
			s.t.Fatalf("node %d halted: %v", nd.id, nd.kvs[1].halted)
		}
	}
	s.heal()
	if got := s.leader(1).kvs[1].losses; len(got) != events {
		s.t.Errorf("the data-loss events are %v, want %d", got, events)
	}
}

// has fails unless every replica has these keys with their bodies.
func (s *scenario) has(keys ...string) {
	s.t.Helper()
	for _, nd := range s.nodes {
		for _, key := range keys {
			if got := nd.kvs[1].read(key); got != "body of "+key {
				s.t.Errorf("node %d has %q for %s", nd.id, got, key)
			}
		}
	}
}

// numbered returns n keys with a prefix.
func numbered(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// stride returns how many steps lie between two crashes that a test tries: n, or 1 with WEIDA_TIER=long.
func stride(n int) int {
	if tier.IsLong() {
		return 1
	}
	return n
}

// stepUntil runs single steps in a fixed order, with a tick whenever the cluster is at rest. A step is one delivery,
// round, job, write or flush; a round's jobs overtake its writes. It stops after the given number of steps or when done
// holds, and returns whether done holds.
func (s *scenario) stepUntil(steps int, done func() bool) bool {
	s.t.Helper()
	parts := []func() bool{func() bool {
		some := len(s.net) > 0
		if some {
			s.deliver(0)
		}
		return some
	}}
	for _, nd := range s.nodes {
		if h := nd.host; nd.up {
			one := h.shards[0]
			parts = append(parts, one.round, h.pool.RunInline, one.writer.Step, h.transfers.Pool.RunInline, nd.fl.Step)
		}
	}
	for ticks := 0; ticks < 200; {
		worked := false
		for _, part := range parts {
			if steps == 0 || done() {
				return done()
			}
			if part() {
				worked = true
				steps--
			}
		}
		if !worked {
			s.tickAll()
			ticks++
		}
	}
	s.t.Fatal("the cluster makes no progress")
	return false
}
