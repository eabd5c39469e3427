package verify

import (
	"fmt"
	"maps"
	"slices"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/lists"
	"weida/workload/checker"
)

// Fault is something that has happened to a node.
type Fault struct {
	Kind FaultKind `json:"kind"`
	Node string    `json:"node"`

	// It has happened after the poll with the number after, and before the one with the number before.
	after, before int
}

// FaultKind is what the polls show of a fault.
type FaultKind string

// The kinds of fault.
const (
	PowerCut FaultKind = "power cut" // the process did not stop in order, and the page cache is gone
	// PossibleCut is several starts between two polls, after which the page cache is gone.
	PossibleCut FaultKind = "possible power cut"
	Kill        FaultKind = "kill" // the process did not stop in order
	Restart     FaultKind = "restart"
	Silence     FaultKind = "silence" // the node did not answer for a while, as after a cut link or a pause
)

var faultKinds = []FaultKind{PowerCut, PossibleCut, Kill, Restart, Silence}

func (f Fault) String() string { return fmt.Sprintf("%s of %s", f.Kind, f.Node) }

// faultFinder finds the faults in a series of polls, and the nodes that have lost what they had flushed.
type faultFinder struct {
	plan   *plan
	report func(Fault) // is called for each fault; may be nil

	polls     int
	last      *poll
	nodes     map[string]*nodeState
	faults    []Fault
	recovered []int             // the numbers of the polls in which every replica served
	forgetful map[string]string // by node: what it has lost first
	diverged  []string          // queues and pools
}

// nodeState is what the polls so far say about a node.
type nodeState struct {
	start     status.Start
	earlier   map[string]bool // the ids of its other starts
	seenAt    int             // the last poll in which it answered
	restarted bool
	flushed   map[int]status.NodeReplica // the last report of each flushed queue, by its index in the plan
}

// lacksFlushed reports whether a node has found that files or entries of its replica are gone or damaged.
func lacksFlushed(x status.NodeReplica) bool {
	return slices.Contains([]string{"Missing", "Corrupt", "Forgot"}, x.Trouble)
}

func (f *faultFinder) add(p *poll) {
	if f.polls == 0 {
		f.nodes = make(map[string]*nodeState)
		f.forgetful = make(map[string]string)
	}
	f.polls++
	f.last = p
	allServe := len(p.Queues) > 0
	for i, replicas := range p.Queues {
		for _, x := range replicas {
			allServe = allServe && x.Serves
			if x.Answers {
				f.addReplica(i, x)
			}
			if lacksFlushed(x) {
				f.forgot(x.Node, "it reports its replica of %s as %s", f.plan.Queues[i].group(), x.Trouble)
			}
			if q := f.plan.Queues[i]; x.Damaged > 0 && q.Durability == control.Flushed {
				f.forgot(x.Node, "it has found damage in its replica of %s", q.group())
			}
			if x.Trouble == status.ReasonPutBack {
				f.forgot(x.Node, "it has left the cluster, because its data directory has gone back in time")
			}
			if x.Trouble == status.ReasonDiverged {
				f.diverged = lists.AppendNew(f.diverged, f.plan.Queues[i].group())
			}
		}
	}
	if allServe {
		f.recovered = append(f.recovered, f.polls)
	}
}

// addReplica takes a node's report on the queue number i.
func (f *faultFinder) addReplica(i int, x status.NodeReplica) {
	n := f.nodes[x.Node]
	if n == nil {
		n = &nodeState{start: x.Start, earlier: make(map[string]bool), flushed: make(map[int]status.NodeReplica)}
		n.seenAt = f.polls
		f.nodes[x.Node] = n
	}
	switch {
	case n.earlier[x.Start.ID]: // the requests of one poll are answered in any order
		return
	case x.Start.ID != n.start.ID:
		f.started(x.Node, n, x.Start)
	case n.seenAt < f.polls-1:
		f.found(Fault{Kind: Silence, Node: x.Node}, n)
	}
	n.seenAt = f.polls
	q := f.plan.Queues[i]
	if q.Durability != control.Flushed || x.Opened == 0 {
		return
	}
	if was := n.flushed[i]; was.Start != x.Start && was.Replica == x.Replica && x.Opened < was.Flushed {
		f.forgot(x.Node, "its log of %s ends at entry %d, and had been flushed up to entry %d", q.group(), x.Opened,
			was.Flushed)
	}
	n.flushed[i] = x
}

// started takes a new start of a node. If polls have missed starts, any of the processes may have crashed. That excuses
// losses as a power cut does, and does not count as one.
func (f *faultFinder) started(name string, n *nodeState, start status.Start) {
	missed, newCache := start.Incarnation > n.start.Incarnation+1, start.Cache != n.start.Cache
	crashed := start.AfterCrash || start.Incarnation <= n.start.Incarnation
	fault := Fault{Kind: Restart, Node: name}
	switch {
	case newCache && missed:
		fault.Kind = PossibleCut
	case newCache && crashed:
		fault.Kind = PowerCut
	case start.AfterCrash:
		fault.Kind = Kill
	}
	f.found(fault, n)
	if start.Incarnation <= n.start.Incarnation {
		f.forgot(name, "its data directory counts %d starts, and had counted %d", start.Incarnation-1, n.start.Incarnation)
	}
	n.earlier[n.start.ID] = true
	n.start = start
	n.restarted = true
}

// found adds a fault. It may precede the poll in which the node answered last, because a poll waits for all nodes.
func (f *faultFinder) found(fault Fault, n *nodeState) {
	fault.after = max(n.seenAt-1, 1)
	fault.before = f.polls
	f.faults = append(f.faults, fault)
	if f.report != nil {
		f.report(fault)
	}
}

func (f *faultFinder) forgot(node, format string, args ...any) {
	if f.forgetful[node] == "" {
		f.forgetful[node] = fmt.Sprintf(format, args...)
	}
}

// missing returns the nodes that did not answer in the last poll.
func (f *faultFinder) missing() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.nodes)), func(name string) bool {
		return f.nodes[name].seenAt == f.polls
	})
}

// awaited reports whether the last poll lacks an answer that the node may still give.
func (f *faultFinder) awaited(node string) bool {
	return f.last.Queues == nil || slices.ContainsFunc(f.last.replicas(), func(x status.NodeReplica) bool {
		return x.Node == node && !x.Answers && !hasLeft(x)
	})
}

// events returns the events for package checker, by the number of the poll that they follow. A node that is missing may
// have lost power.
func (f *faultFinder) events() map[int][]checker.Event {
	cuts := lists.Filter(f.faults, func(x Fault) bool { return x.Kind == PowerCut || x.Kind == PossibleCut })
	for _, name := range f.missing() {
		cuts = append(cuts, Fault{Node: name, after: max(f.nodes[name].seenAt-1, 1), before: f.polls + 1})
	}
	byPoll := make(map[int][]checker.Event)
	for i, cut := range cuts {
		ref := uint64(i)
		byPoll[cut.after] = append(byPoll[cut.after], &checker.Fault{
			Ref: ref, Fault: checker.PowerCut, Nodes: []string{cut.Node},
		})
		byPoll[cut.before] = append(byPoll[cut.before], &checker.FaultDone{Ref: ref})
	}
	for _, number := range f.recovered {
		byPoll[number] = append(byPoll[number], &checker.Recovered{})
	}
	return byPoll
}
