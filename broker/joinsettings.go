package broker

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"weida/broker/api/status"
	"weida/broker/control"
)

// JoinSettings describes the cluster to a new node.
func (n *Node) JoinSettings() status.JoinSettings {
	s := status.JoinSettings{Trust: []status.TrustedKey{}, FileKeys: n.c.FileKeys}
	if n.cluster.Peers != nil {
		s.Cluster = n.cluster.Peers.ClusterID()
	}
	for key, role := range n.c.Trust.All() {
		s.Trust = append(s.Trust, status.TrustedKey{Fingerprint: key.String(), Role: string(role)})
	}
	slices.SortFunc(s.Trust, func(a, b status.TrustedKey) int { return cmp.Compare(a.Fingerprint, b.Fingerprint) })
	if n.c.MessageMax != messageMaxDefault {
		s.MessageMax = n.c.MessageMax
	}
	if usual, err := (Consensus{}).withDefaults(); err != nil || n.c.Consensus != usual {
		c := n.c.Consensus
		s.Election, s.Heartbeat, s.Streams = control.Duration(c.Election), control.Duration(c.Heartbeat), c.Streams
	}
	s.AMQP = joinAMQP(&n.c)
	return s
}

// joinAMQP returns nil unless the node has a listener that another node can copy. One on loopback is copied only from a
// node that is on loopback itself.
func joinAMQP(c *Config) *status.JoinAMQP {
	portOf := func(address string) int {
		_, digits, _ := net.SplitHostPort(address) // a malformed address has no port
		port, _ := strconv.Atoi(digits)
		return port
	}
	a := c.AMQP
	if portOf(a.Listen) == 0 || portOf(c.Listen) == 0 || a.Guest || a.loopback() != isLoopback(c.Listen) {
		return nil
	}
	j := &status.JoinAMQP{
		PortOffset: portOf(a.Listen) - portOf(c.Listen), Declare: a.Declare, Plaintext: a.Plaintext,
		DeliveryCount: a.DeliveryCount, TemporaryQueues: a.TemporaryQueues,
		TemporaryQueuesPerSecond: a.TemporaryQueuesPerSecond, AutoDelete: a.AutoDelete, Priorities: a.Priorities,
		GlobalPrefetch: a.GlobalPrefetch, Handover: a.Handover,
	}
	if a.StopWait != 0 {
		j.StopWait = new(control.Duration(a.StopWait))
	}
	return j
}
