package status

import (
	"cmp"
	"fmt"

	"weida/broker/control"
)

// ReasonExited is the reason of the notice about a node that has exited on purpose.
const ReasonExited = "Exited"

// Exit is what a node has asked its peers to report while it is down.
type Exit struct {
	Node uint64 `json:"node"`           // its number
	Disk string `json:"disk,omitempty"` // the id of its data directory, if that is known
	Why  string `json:"why"`            // the reason of an exit on purpose, or ""
	// Diverged are its replicas that have what the others have lost.
	Diverged []Divergence `json:"diverged,omitempty"`
}

const whyLastCopies = "the others have lost data that only the node's data directory has, as `weida status` shows"

// exitOf combines what the peers report of a node that does not answer.
func (c *Cluster) exitOf(n *control.Node) (found Exit) {
	for i := range c.Facts {
		for _, e := range c.Facts[i].Exits {
			sameDisk := e.Disk == "" || e.Disk == n.Status.Disk
			if e.Node != n.Number() || !sameDisk || c.answers(e.Node) {
				continue
			}
			found.Why = cmp.Or(found.Why, e.Why)
			if len(e.Diverged) > len(found.Diverged) {
				found.Why = cmp.Or(e.Why, found.Why)
				found.Diverged = e.Diverged
			}
		}
	}
	return found
}

// hasLastCopies reports whether a node with diverged replicas is down.
func (c *Cluster) hasLastCopies(n *control.Node) bool { return len(c.exitOf(n).Diverged) > 0 }

// exitNotices lists the nodes that have exited on purpose, and the data that only a node which is down has.
func (c *census) exitNotices() (list []Notice) {
	for i := range c.Registry.Nodes {
		name, e := c.Registry.Nodes[i].Metadata.Name, c.exitOf(&c.Registry.Nodes[i])
		if e.Why != "" {
			list = append(list, Notice{
				Object: "node/" + name, State: "down", Reason: ReasonExited, Message: "it has exited: " + e.Why,
				Unhealthy: true,
			})
		}
		for _, d := range e.Diverged {
			v := &view{name: ControlName}
			if d.Group != ControlID {
				v = c.viewOfUID(d.Group)
			}
			if v != nil {
				list = append(list, Notice{
					Object: v.name, State: "incomplete", Reason: ReasonDiverged, Unhealthy: true,
					Message: fmt.Sprintf("%s; its files are in %s on that node", d.Why(name, v.leader), d.Dir),
				})
			}
		}
	}
	return list
}
