package admin

import (
	"net/http"
	"slices"

	"weida/broker/control"
	"weida/broker/wire"
)

// QueueOverview is the answer of GET /v1/overview/queues/NAME. Its cost does not depend on the number of queues.
type QueueOverview struct {
	Queue    Queue        `json:"queue"`
	Group    GroupState   `json:"group"`
	Replicas []ReplicaRow `json:"replicas"`
}

// ReplicaRow is the state of one replica of a queue.
type ReplicaRow struct {
	Node    string `json:"node"`
	Number  uint64 `json:"number"`  // of the node
	Reached bool   `json:"reached"` // the node answered
	Role    string `json:"role"`    // as the replica sees it; "" if its node does not report it
	InSync  bool   `json:"inSync"`  // it keeps up with the leader
	Flushed uint64 `json:"flushed"` // log index
	Applied uint64 `json:"applied"`
	Trouble string `json:"trouble"` // why it is lost or takes no proposals, or ""
	// Recovering says that it may have lost unflushed entries, and neither votes nor counts yet.
	Recovering bool `json:"recovering,omitempty"`
}

func (h *handler) queueOverview(w http.ResponseWriter, c *call) error {
	reg := h.node.Registry()
	i, ok := queues.find(&reg, c.name)
	if !ok {
		return refuse(http.StatusNotFound, wire.NoSuchResource, "%s %q", control.KindQueue, clip(c.name))
	}
	reg.Queues = reg.Queues[i : i+1]
	q := &reg.Queues[0]
	k := &Cluster{Registry: reg, Facts: h.groupFacts(c, q.Metadata.UID)}
	k.Now = k.Facts[0].At
	v := k.views()[1]
	seen := presenter{node: h.node, reg: reg, k: k, led: map[uint64]*view{v.id: v}}
	o := QueueOverview{Queue: *seen.queue(q, answerOf{}), Group: k.state(v), Replicas: []ReplicaRow{}}
	k.judgeDiverged(v, &o.Group)
	for _, p := range q.Status.Placement {
		o.Replicas = append(o.Replicas, k.replicaRow(v, p))
	}
	writeJSON(w, http.StatusOK, o)
	return nil
}

func (c *Cluster) replicaRow(v *view, p control.Replica) ReplicaRow {
	row := ReplicaRow{Node: c.nameOfKey(p.Node), Number: p.Number, Trouble: p.Lost}
	if n := c.nodeNamed(p.Node); n != nil {
		row.Number = n.Number()
	}
	if row.Reached = c.answers(row.Number); !row.Reached || p.Lost != "" {
		return row
	}
	groups := c.factsOf(row.Number).Groups
	i := slices.IndexFunc(groups, func(g Group) bool { return g.ID == v.id })
	if i < 0 {
		return row
	}
	g := &groups[i]
	row.Role, row.Flushed, row.Applied, row.Trouble = string(g.Role), g.Flushed, g.Applied, g.Trouble
	row.InSync, row.Recovering = g == v.leader, g.recovering()
	if v.leader != nil && v.leader.Replication != nil {
		row.InSync = slices.ContainsFunc(v.leader.Replication.Followers, func(f Follower) bool {
			return f.Node == row.Number && c.inStep(v, f)
		})
	}
	return row
}
