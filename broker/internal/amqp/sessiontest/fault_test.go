package sessiontest

import (
	"fmt"
	"slices"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/internal/testbed/relay"
	"weida/internal/testbed/virtual"
)

// severity says what a fault excuses. A round has at most one fault, which lasts while the next steps are taken.
type severity int

const (
	none severity = iota
	// transfer is an orderly change of leader. Clients only notice a pause.
	transfer
	// restart also ends the connections of one node.
	restart
	// disruption may also keep a consumer from a new leader for longer than messages wait for it, which is a second.
	disruption
	// outage lasts beyond the timeouts of the nodes. Any connection may end, and any open delivery may return.
	outage
)

// recoveryTime is how long the nodes get to reach each other again, before they count as healthy.
const recoveryTime = 5 * time.Second

func (s *session) beginFault(level severity, format string, args ...any) {
	s.logf("FAULT: "+format, args...)
	s.round.fault = level
	for _, q := range s.queues {
		if q.owner != nil && level > transfer { // its queue may miss a message
			s.expectEnd(q.owner)
		}
		q.reordered = q.reordered || level == outage
	}
	if level == outage {
		for _, c := range s.connections {
			s.expectEnd(c)
		}
	}
}

func (s *session) heal() {
	s.logf("the network is whole")
	s.Network.Set(relay.Faults{Delay: s.delay})
}

// awaitNodes waits until every node reaches the others.
func (s *session) awaitNodes() {
	s.runFor(recoveryTime)
	for _, node := range s.Nodes {
		s.Until("the nodes reach each other", func() bool {
			return node.Registry().ClusterVersion == control.MaxClusterVersion && len(node.Others(s.Ctx)) == nodes-1
		})
	}
}

func (s *session) transferLeader() {
	q := s.anyQueue()
	name, to := q.name, fmt.Sprint("n", 1+s.random.IntN(nodes))
	if s.stream != nil && s.oneIn(3) {
		name = streamName
	}
	if s.round.fault != none || q.temporary() || s.Live(name).Leader == to {
		return
	}
	s.beginFault(transfer, "the lead of %s goes from %s to %s", name, s.Live(name).Leader, to)
	admin := s.Admin(0)
	var err error
	s.background(
		func() { _, err = admin.TransferLeader(s.Ctx, "queue/"+name, to, false) },
		func() { s.logf("the transfer has ended with the error %v", err) })
}

// cutNode separates a node from the others. Its AMQP clients still reach it.
func (s *session) cutNode() {
	if s.round.fault != none {
		return
	}
	node, length := s.random.IntN(nodes), oneOf(s, 300*time.Millisecond, 2*time.Second, 25*time.Second)
	level := disruption
	if length > recoveryTime {
		level = outage
	}
	s.beginFault(level, "n%d is cut off for %v", node+1, length)
	s.isolate(node)
	s.after(length, s.heal)
}

// isolate cuts a node off. A node forwards as a client, so the relay can stop that only for all nodes or for none.
func (s *session) isolate(node int) {
	isolated, forwarding := relay.Isolate(node, false), s.oneIn(2)
	s.logf("nodes can forward: %t", forwarding)
	s.Network.Set(relay.Faults{Delay: s.delay, Cut: func(from, to int) bool {
		return isolated(from, to) || (!forwarding && (from == relay.Client || to == relay.Client))
	}})
	if !forwarding {
		s.round.cutOff = true
		s.after(recoveryTime, func() {
			if s.Nodes[node] == nil {
				s.beginFault(outage, "n%d is still stopping", node+1)
			}
		})
	}
}

func (s *session) losePackets() {
	if s.round.fault != none {
		return
	}
	s.beginFault(disruption, "the network loses packets")
	s.Network.Set(relay.Faults{Delay: s.delay, Loss: 0.1})
	s.after(time.Second, s.heal)
}

func (s *session) restartNode() {
	if s.round.fault != none {
		return
	}
	node := s.random.IntN(nodes)
	s.beginFault(restart, "n%d stops", node+1)
	s.stopAndStart(node, func() {})
}

func (s *session) kill() {
	switch {
	case s.round.fault != none:
	case s.oneIn(4):
		s.killNode()
	default:
		s.killLeader()
	}
}

// killNode ends a node together with its host. The others notice only its silence.
func (s *session) killNode() {
	node := s.random.IntN(nodes)
	s.beginFault(disruption, "n%d is killed with its host", node+1)
	s.isolate(node)
	s.stopAndStart(node, s.heal)
	s.dropClientsOf(node)
}

// killLeader ends the process that leads a queue. Its host tells the others that the port is closed.
func (s *session) killLeader() {
	leader := s.Live(s.round.focus.name).Leader
	node := slices.IndexFunc(s.Configs, func(c broker.Config) bool { return c.Name == leader })
	if node < 0 {
		return
	}
	s.beginFault(restart, "%s is killed", leader)
	s.Check(s.Network.Kill(node))
	s.stopAndStart(node, func() {
		time.Sleep(2 * virtual.Latency) // its last datagrams have reached the relay
		s.Check(s.Network.Revive(node))
	})
	s.dropClientsOf(node)
}

func (s *session) dropClientsOf(node int) {
	for _, c := range s.connectionsTo(node) {
		s.connectionLost(c, "its node is killed")
	}
}

func (s *session) connectionsTo(node int) []*connection {
	return filter(s.connections, func(c *connection) bool { return c.node == node })
}

func (s *session) stopAndStart(i int, between func()) {
	for _, c := range s.connectionsTo(i) {
		s.expectEnd(c)
	}
	node := s.Nodes[i]
	s.Nodes[i] = nil
	var err error
	s.background(func() { err = node.Close() }, func() {
		s.Check(err)
		s.logf("n%d starts", i+1)
		between()
		s.Start(i)
	})
}
