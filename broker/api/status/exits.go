package status

import (
	"fmt"

	"weida/broker/control"
)

// ReasonExited is the reason of the notice about a node that has exited on purpose.
const ReasonExited = "Exited"

// Exit says why a node has exited on purpose.
type Exit struct {
	Node uint64 `json:"node"`           // its number
	Disk string `json:"disk,omitempty"` // the id of its data directory, if that is known
	Why  string `json:"why"`
	// Diverged are its replicas that have what the others have lost.
	Diverged []Divergence `json:"diverged,omitempty"`
}

const whyLastCopies = "the others have lost data that only the node's data directory has, as `weida status` shows"

// exitOf returns why a node that does not answer has exited, or nil. It prefers a report with diverged replicas.
func (c *Cluster) exitOf(n *control.Node) (found *Exit) {
	for i := range c.Facts {
		for j := range c.Facts[i].Exits {
			e := &c.Facts[i].Exits[j]
			sameDisk := e.Disk == "" || e.Disk == n.Status.Disk
			if e.Node == n.Number() && sameDisk && !c.answers(e.Node) && (found == nil || len(e.Diverged) > 0) {
				found = e
			}
		}
	}
	return found
}

// hasLastCopies reports whether a node has exited with diverged replicas.
func (c *Cluster) hasLastCopies(n *control.Node) bool {
	e := c.exitOf(n)
	return e != nil && len(e.Diverged) > 0
}

// exitNotices lists the nodes that have exited on purpose, and the messages that only they have.
func (c *census) exitNotices() (list []Notice) {
	for i := range c.Registry.Nodes {
		name, e := c.Registry.Nodes[i].Metadata.Name, c.exitOf(&c.Registry.Nodes[i])
		if e == nil {
			continue
		}
		list = append(list, Notice{
			Object: "node/" + name, State: "down", Reason: ReasonExited, Message: "it has exited: " + e.Why, Unhealthy: true,
		})
		for _, d := range e.Diverged {
			if v := c.viewOfUID(d.Group); v != nil && d.Group != ControlID {
				list = append(list, Notice{
					Object: v.name, State: "incomplete", Reason: ReasonDiverged, Unhealthy: true,
					Message: fmt.Sprintf("%s; its files are in %s on that node", d.Why(name, v.leader), d.Dir),
				})
			}
		}
	}
	return list
}
