//go:build full

package sessiontest

import (
	"fmt"
	"slices"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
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
	// interruption lasts for up to 10 s. A publish may fail, but no connection ends and no open delivery returns.
	interruption
	// outage lasts beyond the timeouts of the nodes. Any connection may end, and any open delivery may return.
	outage
)

// recoveryTime is how long the nodes get to reach each other again, before they count as healthy.
const recoveryTime = 5 * time.Second

func (s *session) beginFault(level severity, format string, args ...any) {
	s.logf("FAULT: "+format, args...)
	s.round.fault = level
	s.faultBegan = time.Now()
	for _, q := range s.queues {
		q.round.replaced = q.singleActive && level >= interruption
		q.reordered = q.reordered || level >= interruption
	}
	if level == outage {
		for _, c := range s.connections {
			s.expectForcedEnd(c)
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
	if s.oneIn(6) {
		name = routing.DelayQueue(delayedExchange)
	}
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
	s.isolateFor(s.random.IntN(nodes), s.anyCutLength())
}

func (s *session) anyCutLength() time.Duration {
	return oneOf[time.Duration](s, 300, 2000, 6000, 6000, 10_000, 25_000) * time.Millisecond
}

func severityOf(cut time.Duration) severity {
	switch {
	case cut <= 2*time.Second:
		return disruption
	case cut <= 10*time.Second:
		return interruption
	}
	return outage
}

func (s *session) isolateFor(node int, length time.Duration) {
	s.beginFault(severityOf(length), "n%d is cut off for %v", node+1, length)
	s.isolate(node)
	s.after(length, s.heal)
}

func (s *session) otherNode(node int) int { return (node + 1 + s.random.IntN(nodes-1)) % nodes }

// cutLink separates two nodes, which both still reach the third.
func (s *session) cutLink() {
	if s.round.fault == none {
		node := s.random.IntN(nodes)
		s.separateFor(s.otherNode(node), node, s.anyCutLength())
	}
}

// separateFor cuts the link of two nodes. It may also keep all forwarded streams from the second one, because the relay
// cannot tell which node they come from.
func (s *session) separateFor(first, second int, length time.Duration) {
	forwarding := s.oneIn(3)
	s.beginFault(severityOf(length), "the link of n%d and n%d is cut for %v; nodes can forward to the second: %t",
		first+1, second+1, length, forwarding)
	isCut := func(a, b int) bool { return b == second && (a == first || (a == relay.Client && !forwarding)) }
	s.Network.Set(relay.Faults{Delay: s.delay, Cut: func(from, to int) bool { return isCut(from, to) || isCut(to, from) }})
	s.round.cutOff = true
	s.after(length, s.heal)
}

// isolate cuts a node off. A node forwards as a client, so the relay can stop that only for all nodes or for none.
func (s *session) isolate(node int) {
	isolated, forwarding := relay.Isolate(node, false), s.oneIn(2)
	s.logf("nodes can forward: %t", forwarding)
	s.Network.Set(relay.Faults{Delay: s.delay, Cut: func(from, to int) bool {
		return isolated(from, to) || (!forwarding && (from == relay.Client || to == relay.Client))
	}})
	s.round.cutOff = s.round.cutOff || !forwarding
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
	s.finishJobs(node)
	s.stopAndStart(node, func() {})
}

// finishJobs lets the clients of a node that begins to stop ack some of their deliveries. Those acks must count.
func (s *session) finishJobs(node int) {
	for _, c := range s.connectionsTo(node) {
		c.acksUntil = time.Now().Add(stopWait / 2)
		for _, ch := range s.channelsOf(c) {
			d := pick(s, ch.unsettled, (*delivery).settleable)
			if d != nil && ch.tx == nil {
				s.after(oneOf(s, 0, stopWait/20, stopWait/3), func() { s.ackIfOpen(d) })
			}
		}
	}
}

// restartAll stops all nodes at once, and starts them when the last has ended.
func (s *session) restartAll() {
	if s.round.fault != none {
		return
	}
	s.beginFault(disruption, "all nodes stop")
	running := nodes
	for i := range nodes {
		s.finishJobs(i)
		s.stop(i, func() {
			running--
			if running == 0 {
				s.logf("all nodes start")
				s.StartAll()
			}
		})
	}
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
	if s.round.cutOff {
		s.after(recoveryTime, func() {
			if s.Nodes[node] == nil {
				s.beginFault(outage, "n%d is still stopping", node+1)
			}
		})
	}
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
	s.killProcess(node, func() {})
}

func (s *session) killProcess(node int, beforeStart func()) {
	s.Check(s.Network.Kill(node))
	s.stopAndStart(node, func() {
		time.Sleep(2 * virtual.Latency) // its last datagrams have reached the relay
		s.Check(s.Network.Revive(node))
		beforeStart()
	})
	s.dropClientsOf(node)
}

// dropClientsOf ends the connections of a killed node. That node really stops in order, and would blame a client that
// closed its socket first.
func (s *session) dropClientsOf(node int) {
	for _, c := range s.connectionsTo(node) {
		s.logf("%s ends: its node is killed", c.name)
		s.forget(c)
		s.round.unreached = s.round.unreached || !s.round.cutOff // the node can still forward
	}
}

func (s *session) connectionsTo(node int) []*connection {
	return filter(s.connections, func(c *connection) bool { return c.node == node })
}

func (s *session) stopAndStart(i int, between func()) {
	s.stop(i, func() {
		s.logf("n%d starts", i+1)
		between()
		s.Start(i)
	})
}

func (s *session) stop(i int, then func()) {
	for _, c := range s.connectionsTo(i) {
		s.expectForcedEnd(c)
	}
	node := s.Nodes[i]
	s.Nodes[i] = nil
	var err error
	s.background(func() { err = node.Close() }, func() {
		s.Check(err)
		then()
	})
}
