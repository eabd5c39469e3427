package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"weida/internal/lists"
)

// kind is a kind of fault.
type kind string

// The kinds. Each is a word of --faults.
const (
	// kill sends SIGKILL to one node, a majority or all nodes.
	kill kind = "kill"
	// pause stops processes with SIGSTOP, and continues them when it is over.
	pause kind = "pause"
	// restart shuts nodes down cleanly, and starts them again.
	restart kind = "restart"
	// powerOff cuts the power of one node, a majority or all nodes. None, some or all of the unflushed sectors survive.
	// On xfs the unit is a 4 KiB block, because xfs does not always mount with a torn block. Half of the cuts also
	// remove the node's watermark file, as a reboot does. It needs root, FUSE, loop devices, and --fs ext4 or xfs.
	powerOff kind = "powercut"
	// bitflip flips one bit in one file of the fragile node. If that node is stopped, a file may also lose its end or
	// all of its contents.
	bitflip kind = "bitflip"
	// diskfull leaves a disk without free space for a while. It needs root, and --fs tmpfs, ext4 or xfs.
	diskfull kind = "diskfull"
	// rollback temporarily replaces the fragile node's data directory by a copy that is one start older. The cluster
	// must not accept that process as the node: the registration must not change, and the process must wait or exit
	// with the status displaced.
	rollback kind = "rollback"
	// emptied is rollback with an empty directory, which has the node's key or not.
	emptied kind = "emptied"
	// limits temporarily leaves a node few spare file descriptors, or little memory through GOMEMLIMIT.
	limits kind = "limits"
	// partition cuts nodes off from others, with or without their clients, in one or both directions, or with one node
	// that both sides reach. It may instead lose up to 30 % of the packets. It needs root, ip and iptables.
	partition kind = "partition"
)

// kinds are all of them, in the order in which they are shown.
var kinds = []kind{kill, powerOff, restart, pause, partition, diskfull, bitflip, rollback, emptied, limits}

// fault is one row of a schedule.
type fault struct {
	At, For time.Duration // from the beginning of the load
	Kind    kind
	How     string // a variant of the kind
	Nodes   []int  // the affected nodes
	Roll    uint64 // seeds the remaining choices
	Percent int    // of packets that are lost
}

func (f fault) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%8.3fs  %-9s", f.At.Seconds(), f.Kind)
	if f.How != "" {
		fmt.Fprintf(&b, " %s", f.How)
	}
	for _, i := range f.Nodes {
		fmt.Fprintf(&b, " n%d", i+1)
	}
	if f.Percent > 0 {
		fmt.Fprintf(&b, " %d %%", f.Percent)
	}
	fmt.Fprintf(&b, ", for %.3fs", f.For.Seconds())
	return b.String()
}

// The times of faults.
const (
	warmUp   = 4 * time.Second // load without faults, at the beginning
	coolDown = 3 * time.Second // and at the end
	shortest = 50 * time.Millisecond
	longest  = 8 * time.Second
)

// lane is a sequence of faults that do not overlap. Faults of different lanes may: a node can be killed during a
// partition while its disk is full.
type lane struct {
	kinds  []kind
	gapMax time.Duration // the longest time between two faults
}

// lanes lists all lanes. The first is the process lane, which starts and stops nodes.
var lanes = []lane{
	{[]kind{kill, pause, restart, powerOff, bitflip, rollback, emptied, limits}, 6 * time.Second},
	{[]kind{partition}, 12 * time.Second},
	{[]kind{diskfull}, 15 * time.Second},
}

// schedule returns the faults of a run, sorted by time. It is a pure function of its arguments.
func schedule(seed uint64, nodes int, duration time.Duration, chosen []kind) (list []fault) {
	fragile := fragileOf(seed, nodes)
	for i, l := range lanes {
		possible := lists.Filter(l.kinds, func(k kind) bool { return slices.Contains(chosen, k) })
		if len(possible) == 0 {
			continue
		}
		d := &drawer{rng: rand.New(rand.NewPCG(seed, 100+uint64(i))), nodes: nodes, fragile: fragile}
		for at := warmUp + d.span(0, l.gapMax); ; {
			f := d.draw(possible[d.rng.IntN(len(possible))])
			if f.At = at; f.At+f.For > duration-coolDown {
				break
			}
			list = append(list, f)
			at += f.For + d.span(0, l.gapMax)
		}
	}
	slices.SortStableFunc(list, func(a, b fault) int { return int(a.At - b.At) })
	return list
}

// fragileOf returns the only node whose files may be damaged or swapped.
func fragileOf(seed uint64, nodes int) int { return rand.New(rand.NewPCG(seed, 99)).IntN(nodes) }

// drawer draws faults.
type drawer struct {
	rng   *rand.Rand
	nodes int
	// fragile is the only node whose files are damaged or swapped. A queue with three replicas must keep an intact
	// majority, and it may be on any three nodes. Queues with one replica are placed on other nodes, because they cannot
	// survive damage.
	fragile int
}

// span returns a random duration between two bounds, biased towards the lower.
func (d *drawer) span(low, high time.Duration) time.Duration {
	x := d.rng.Float64()
	return low + time.Duration(x*x*float64(high-low))
}

// some returns n random nodes.
func (d *drawer) some(n int) []int {
	list := d.rng.Perm(d.nodes)[:n]
	slices.Sort(list)
	return list
}

func (d *drawer) draw(k kind) fault {
	f := fault{Kind: k, For: d.span(shortest, longest), Roll: d.rng.Uint64()}
	minority, majority := (d.nodes-1)/2, d.nodes/2+1
	switch k {
	case kill, powerOff:
		switch v := d.rng.IntN(10); {
		case v < 5:
			f.Nodes = d.some(1)
		case v < 7:
			f.Nodes = d.some(majority)
		default:
			f.Nodes = d.some(d.nodes)
		}
		if k == powerOff {
			f.How = [...]string{"none", "some", "some", "all"}[d.rng.IntN(4)] // which unflushed writes survive
		}
	case pause:
		f.Nodes = d.some(1 + d.rng.IntN(majority))
	case rollback, emptied:
		f.For, f.Nodes = max(f.For, 3*time.Second), []int{d.fragile}
		if k == emptied {
			f.How = [...]string{withKey, withoutKey}[d.rng.IntN(2)]
		}
	case limits:
		f.For, f.Nodes = max(f.For, 3*time.Second), d.some(1)
		f.How = [...]string{descriptors, memory}[d.rng.IntN(2)]
	case restart, diskfull:
		f.Nodes = d.some(1 + d.rng.IntN(max(minority, 1)))
	case bitflip:
		f.Nodes = []int{d.fragile}
		f.How = [...]string{flipLive, flipStopped, flipLive, flipStopped, flipCut, flipGone}[d.rng.IntN(6)]
	case partition:
		d.split(&f)
	}
	return f
}

// split draws a partition. f.Nodes are the nodes that are cut off, or all nodes in random order for a bridge.
func (d *drawer) split(f *fault) {
	f.For = max(f.For, time.Second)
	part := 1 + d.rng.IntN(max(d.nodes/2, 1))
	switch v := d.rng.IntN(10); {
	case v < 4:
		// With their clients: those of the others do not reach them, or only they are reached.
		f.How, f.Nodes = [...]string{"split", "split-with-clients", "split-from-clients"}[d.rng.IntN(3)], d.some(part)
	case v < 6:
		f.How, f.Nodes = [...]string{"deaf", "mute"}[d.rng.IntN(2)], d.some(part)
	case v < 8 && d.nodes > 2:
		f.How, f.Nodes = "bridge", d.rng.Perm(d.nodes) // the first of them is reached by both halves of the rest
	default:
		f.How, f.Percent = "loss", 1+d.rng.IntN(30)
	}
}
