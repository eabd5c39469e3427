package status

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/control/placement"
	"weida/internal/text/duration"
)

// Placement is the answer of GET /v1/cluster/placement.
type Placement struct {
	// RepairAfter is how long a node must be unreachable before its replicas are replaced, or "off".
	RepairAfter string `json:"repairAfter"`
	Rebalancing bool   `json:"rebalancing"`
	Moving      int    `json:"moving"` // queues whose replicas are being changed
}

// PlacementRequest is the body of PUT /v1/cluster/placement.
type PlacementRequest struct {
	RepairAfter string `json:"repairAfter"`
}

const repairOff = "off"

// ParseRepairAfter reads Placement.RepairAfter. Off is 0.
func ParseRepairAfter(text string) (control.Duration, error) {
	if text == repairOff {
		return 0, nil
	}
	d, err := duration.Parse(text)
	if err != nil || d <= 0 {
		return 0, fmt.Errorf("%q is neither off nor a time such as 15m", Clip(text))
	}
	return control.Duration(d), nil
}

// PlacementOf summarizes a registry.
func PlacementOf(reg *Registry) Placement {
	p := Placement{RepairAfter: repairOff, Rebalancing: reg.Placement.Rebalancing}
	if d := reg.Placement.RepairAfter; d > 0 {
		p.RepairAfter = time.Duration(d).String()
	}
	for i := range reg.Queues {
		if reg.Queues[i].Status.Step != control.Steady {
			p.Moving++
		}
	}
	return p
}

// RebalancePlan is the answer of POST /v1/cluster/rebalance. The cluster plans again as it goes on.
type RebalancePlan struct {
	DryRun  bool          `json:"dryRun"`
	Moves   []PlannedMove `json:"moves"`
	Bytes   int64         `json:"bytes"` // that the moves copy
	Blocked []BlockedMove `json:"blocked"`
	// Unused are the nodes that the plan gives no replicas, apart from those that are drained.
	Unused []UnusedNode `json:"unused,omitempty"`
}

// UnusedNode is a node that takes no replicas in a rebalance now.
type UnusedNode struct {
	Node string `json:"node"`
	Why  string `json:"why"`
}

// UnusedNodes lists the nodes that are joining, and the members that are not Suitable.
func (c *Cluster) UnusedNodes() (list []UnusedNode) {
	for i := range c.Registry.Nodes {
		n, why := &c.Registry.Nodes[i], ""
		switch joining := n.Status.State == control.NodeJoining; {
		case !joining && (n.Status.State != control.NodeMember || c.Suitable(n.Number())):
			continue
		case joining && c.lacksThirdNode():
			why = whySecondNodeWaits
		case joining:
			why = "it is still joining; the rebalance waits for it as long as it is reachable"
		case !c.answers(n.Number()):
			why = "it does not answer"
		default:
			why = "it is slow, or short of disk space"
		}
		list = append(list, UnusedNode{n.Metadata.Name, why})
	}
	return list
}

// PlannedMove is one replica that changes its node.
type PlannedMove struct {
	Queue  string `json:"queue"`
	From   string `json:"from"`
	To     string `json:"to"`
	Reason string `json:"reason"` // drain, zones or counts
	Bytes  int64  `json:"bytes"`
}

// BlockedMove is a replica that should move and cannot.
type BlockedMove struct {
	Queue  string `json:"queue"`
	From   string `json:"from"`
	Reason string `json:"reason"`
	Why    string `json:"why"`
}

// RebalancePlanOf converts a plan to its API form.
func RebalancePlanOf(plan placement.Plan) RebalancePlan {
	p := RebalancePlan{Moves: []PlannedMove{}, Blocked: []BlockedMove{}}
	for _, m := range plan.Moves {
		p.Moves = append(p.Moves, PlannedMove{m.Queue.Name, m.From.Name, m.To.Name, string(m.Reason), m.Queue.Bytes})
		p.Bytes += m.Queue.Bytes
	}
	for _, b := range plan.Blocked {
		p.Blocked = append(p.Blocked, BlockedMove{b.Queue.Name, b.From.Name, string(b.Reason), b.Why})
	}
	return p
}

// Usage returns what the planning of moves needs of the facts.
func (c *Cluster) Usage() *placement.Usage { return c.census().usage() }

func (c *census) usage() *placement.Usage {
	u := &placement.Usage{
		Disks: make(map[uint64]placement.Disk), Reserves: make(map[uint64]int64),
		Queues: make(map[uint64]placement.QueueUsage),
	}
	for i := range c.Facts {
		if d := c.Facts[i].Disk; d != nil {
			u.Disks[c.Facts[i].Node] = placement.Disk{Free: d.FreeBytes, Total: d.TotalBytes}
			u.Reserves[c.Facts[i].Node] = d.ReserveBytes
		}
	}
	for at := range c.entries {
		v := c.entries[at].view
		l, known := c.liveAt(at)
		if !known || !c.Registry.Queues[at].HasGroup() { // a new leader does not know the size yet
			continue
		}
		q := placement.QueueUsage{
			Bytes:      int64(l.Bytes + control.MessageOverhead*l.Present()),
			Recovering: len(v.recovering) > 0,
		}
		if l.History != nil { // it usually has the backlog's bodies too
			q.Bytes = max(q.Bytes, int64(l.History.Bytes))
		}
		if v.leader.Dormant {
			q.Dormant = true
			q.Heard = v.node.Reached
		} else if r := v.leader.Replication; r != nil {
			for _, f := range r.Followers {
				if heardLately(v.leader, f) {
					q.Heard = append(q.Heard, f.Node)
				}
			}
		}
		u.Queues[c.Registry.Queues[at].Metadata.UID] = q
	}
	return u
}

// Suitable reports whether a node answers, and is neither slow nor short of space.
func (c *Cluster) Suitable(node uint64) bool {
	if !c.answers(node) {
		return false
	}
	what, _ := c.factsOf(node).Disk.problem()
	return what == "" && c.factsOf(node).Slow == ""
}

// The reasons of the notices about placement. None of them makes the cluster unhealthy.
const (
	ReasonOneZone = "OneZone"
	ReasonRepair  = "Repair"
)

// zoneNotices lists the groups that have a majority in one zone, if the cluster has several.
func (c *census) zoneNotices() (list []Notice) {
	zones, distinct, named := make(map[uint64]string), make(map[string]bool), false
	for i := range c.Registry.Nodes {
		n := &c.Registry.Nodes[i]
		zones[n.Number()], named = n.Status.Zone, named || n.Status.Zone != ""
		if n.Status.State == control.NodeMember && n.Status.Zone == "" {
			distinct[n.Spec.Fingerprint] = true
		} else if n.Status.State == control.NodeMember {
			distinct[n.Status.Zone] = true
		}
	}
	if !named || len(distinct) < 2 {
		return nil
	}
	remedy := "`weida rebalance` spreads it"
	if len(distinct) == 2 {
		remedy = "add a node in a third zone"
	}
	c.visit(func(v *view) bool {
		voters, counts, before := c.plannedVoters(v), make(map[string]int), len(list)
		for _, n := range voters {
			if counts[zones[n]]++; zones[n] != "" && len(voters) > 1 && counts[zones[n]] == len(voters)/2+1 {
				list = append(list, Notice{
					Object: v.name, State: "concentrated", Reason: ReasonOneZone,
					Message: fmt.Sprintf("it has a majority in the zone %s, and stops with that zone; %s", zones[n], remedy),
				})
			}
		}
		return len(list) > before
	})
	return list
}

// plannedVoters returns the nodes that vote in a group once its present change has ended.
func (c *Cluster) plannedVoters(v *view) (nodes []uint64) {
	if v.queue != nil {
		for _, r := range control.Members(control.Switching, v.queue.Status.Placement) {
			nodes = append(nodes, r.Number)
		}
		return nodes
	}
	for i := range c.Registry.Nodes {
		if n := &c.Registry.Nodes[i]; n.Status.Voter {
			nodes = append(nodes, n.Number())
		}
	}
	return nodes
}

// repairNotices says what becomes of the replicas on each member that does not answer, if another could take some.
func (c *census) repairNotices() (list []Notice) {
	message := "repair is off, so its replicas are not replaced; `weida cluster set --repair-after 15m` turns it on"
	if after := PlacementOf(&c.Registry).RepairAfter; after != repairOff {
		message = fmt.Sprintf("its replicas are replaced once it has been unreachable for %s, unless they are pinned, "+
			"their zone has no other node with room, or more than a third of the nodes need a repair", after)
	}
	for i := range c.Registry.Nodes {
		n := &c.Registry.Nodes[i]
		replaceable := func(q control.Queue) bool {
			rows := q.Status.Placement
			return len(rows) > 1 && len(rows) < len(c.Registry.Nodes) &&
				slices.ContainsFunc(rows, func(r control.Replica) bool { return r.Number == n.Number() })
		}
		if n.Status.State == control.NodeMember &&
			!c.answers(n.Number()) && slices.ContainsFunc(c.Registry.Queues, replaceable) {
			list = append(list, Notice{
				Object: "node/" + n.Metadata.Name, State: "down", Reason: ReasonRepair, Message: message + c.lackOfRoom(n),
			})
		}
	}
	return list
}

// lackOfRoom names a queue of a node for which every node that could take its replica lacks room. Otherwise it is "".
func (c *census) lackOfRoom(down *control.Node) string {
	usage := c.usage()
	for i := range c.Registry.Queues {
		q := &c.Registry.Queues[i]
		holds := func(n *control.Node) bool {
			return slices.ContainsFunc(q.Status.Placement, func(r control.Replica) bool { return r.Number == n.Number() })
		}
		if !holds(down) || len(q.Status.Placement) == 1 || q.Status.Step != control.Steady {
			continue
		}
		full, room := "", false
		for j := range c.Registry.Nodes {
			if n := &c.Registry.Nodes[j]; !holds(n) && n.Status.State == control.NodeMember && c.answers(n.Number()) {
				to := placement.Node{Number: n.Number()}
				placement.SetDisk(&to, usage)
				full, room = n.Metadata.Name, room || placement.RoomForRepair(&to, usage.Queues[q.Metadata.UID].Bytes)
			}
		}
		if full != "" && !room {
			return fmt.Sprintf("; no node has room for %s %q: free disk space on %s, or add a node with `weida node add`",
				q.Noun(), q.OwnName(), full)
		}
	}
	return ""
}
