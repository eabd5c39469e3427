package failover

import (
	"weida/bench/internal/cluster"
	"weida/bench/internal/runner"
	"weida/fuzz/testbed/relay"
)

// The faults of a leader's node.
const (
	faultKill      = "kill"      // kill -9
	faultPartition = "partition" // it reaches nobody
	faultSplit     = "split"     // it reaches only the clients
	faultOutbound  = "outbound"  // its packets to the other nodes are lost
	faultInbound   = "inbound"   // their packets to it are lost
	faultPause     = "pause"     // SIGSTOP
	faultStall     = "stall"     // its disk does not answer; only this fault needs root
)

var failoverFaults = []string{
	faultKill, faultPartition, faultSplit, faultOutbound, faultInbound, faultPause, faultStall,
}

// cutOf returns the packets that a fault of a node drops, or nil if it is no fault of the network.
func cutOf(fault string, node int) func(from, to int) bool {
	switch fault {
	case faultPartition, faultSplit:
		return relay.Isolate(node, fault == faultSplit)
	case faultOutbound:
		return func(from, to int) bool { return from == node && to != relay.Client }
	case faultInbound:
		return func(from, to int) bool { return to == node && from != relay.Client }
	}
	return nil
}

// switchesOf returns the functions that begin and end a fault of a node. Only a stall needs disks.
func switchesOf(fault string, n *cluster.Cluster, disks runner.EmulatedDisks, node int) (begin, end func() error) {
	x := n.Nodes[node]
	infallible := func(f func()) func() error {
		return func() error {
			f()
			return nil
		}
	}
	switch fault {
	case faultKill:
		return x.Kill, x.Launch
	case faultPause:
		return x.Freeze, x.Thaw
	case faultStall:
		return infallible(disks.List[node].Stall), infallible(disks.List[node].Heal)
	}
	set := func(f relay.Faults) func() error { return infallible(func() { n.Seeds.Network.Set(f) }) }
	return set(relay.Faults{Cut: cutOf(fault, node)}), set(relay.Faults{})
}
