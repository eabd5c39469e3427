package doctor

import (
	"fmt"
	"time"
)

func kernel(k *Kernel) Check {
	if k.Bad != "" {
		return fail("use Linux 5.8 or later", "%s: before 5.8 a lost write can go unreported, so the node does not start",
			k.Release)
	}
	return ok("Linux %s reports every lost write", k.Release)
}

// A node opens some files for itself and a few for each busy queue. An idle queue needs none.
const (
	filesOfNode  = 256
	filesOfQueue = 4
	queuesWanted = 1000
	filesLeast   = 1024
)

func openFiles(n *Files) Check {
	whose := "a node started from here"
	if n.OfNode {
		whose = "the running node"
	}
	const do = "raise it: `LimitNOFILE=65536` in its systemd unit, `ulimit -Hn 65536` in a shell, " +
		"`--ulimit nofile=65536` for a container"
	busy := (max(n.Max, filesOfNode) - filesOfNode) / filesOfQueue
	found := fmt.Sprintf("%s may have %d files open: enough for %d busy queues", whose, n.Max, busy)
	switch {
	case n.Max < filesLeast:
		return fail(do, "%s; %d is the minimum", found, filesLeast)
	case busy < queuesWanted:
		return warn(do, "%s", found)
	}
	return ok("%s", found)
}

const (
	memoryLeast = 256 << 20
	memoryGood  = 1 << 30
)

func memory(m *Memory) Check {
	have, found := m.Machine, fmt.Sprintf("%s, the whole machine", size(m.Machine))
	if m.Limit > 0 && m.Limit < m.Machine {
		have, found = m.Limit, fmt.Sprintf("%s by the limit of the control group, of %s", size(m.Limit), size(m.Machine))
	}
	switch {
	case have < memoryLeast:
		return fail("add memory: the kernel kills a node that runs out",
			"%s; %s is the minimum", found, size(memoryLeast))
	case have < memoryGood:
		return warn("give it 1 GiB or more if you expect many queues or large messages", "%s", found)
	}
	return ok("%s", found)
}

func udpBuffers(u *UDP) Check {
	found := fmt.Sprintf("a socket gets %s to read and %s to write, %s are wanted", size(uint64(u.Read)),
		size(uint64(u.Write)), size(uint64(u.Wanted)))
	if u.Read < u.Wanted || u.Write < u.Wanted {
		return warn(fmt.Sprintf("sysctl -w net.core.rmem_max=%d net.core.wmem_max=%d, and the same in /etc/sysctl.d",
			u.Wanted, u.Wanted), "%s: packets are lost under load, and sent again", found)
	}
	return ok("%s", found)
}

func clock(c *Clock) Check {
	if !c.Synced {
		return warn("run chrony or systemd-timesyncd; ignore this in a virtual machine whose host sets the clock",
			"the kernel reports that the clock is not synchronised; no guarantee depends on it, but log timestamps, drain "+
				"deadlines and comparisons between nodes do")
	}
	return ok("synchronised, at most %s off", span(c.MaxError))
}

// jumpMax is how far a clock that is being corrected may move while it is watched.
const jumpMax = 50 * time.Millisecond

func clockJumps(c *Clock) Check {
	watched := c.Watched.Round(time.Millisecond)
	if c.Jump.Abs() > jumpMax {
		return warn("check for two time services running at once, or a hypervisor that adjusts the clock",
			"the clock jumped by %s within %v", span(c.Jump), watched)
	}
	return ok("none within %v", watched)
}
