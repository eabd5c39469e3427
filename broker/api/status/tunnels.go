package status

import (
	"fmt"
	"slices"
)

// ReasonLinkCut is the reason of the notice about two nodes that reach each other only through a third.
const ReasonLinkCut = "LinkCut"

// Tunnel is a link to a node that another node passes on. Both are named by their numbers.
type Tunnel struct {
	Node uint64 `json:"node"`
	Via  uint64 `json:"via"`
}

// tunnelNotices names each cut link once.
func (c *Cluster) tunnelNotices() (list []Notice) {
	for i := range c.Facts {
		f := &c.Facts[i]
		for _, t := range f.Tunnels {
			if own, other := c.nameOf(f), c.nameOfNode(t.Node); own < other {
				list = append(list, Notice{
					Object: "node/" + own, State: "cut off from " + other, Reason: ReasonLinkCut, Unhealthy: true,
					Message: fmt.Sprintf("their traffic passes through %s, and all queues work; check the network and the "+
						"firewalls between %s and %s", c.nameOfNode(t.Via), own, other),
				})
			}
		}
	}
	return list
}

// findTunnelsThrough fails a check for each link that needs one of the nodes that stop.
func (c *Cluster) findTunnelsThrough(v *Verdict, nodes []uint64) {
	for i := range c.Facts {
		f := &c.Facts[i]
		for _, t := range f.Tunnels {
			stays := !slices.Contains(nodes, f.Node) && !slices.Contains(nodes, t.Node)
			if stays && f.Node < t.Node && slices.Contains(nodes, t.Via) {
				v.find("links", "repair the network between them", "%s reaches %s only through %s", c.nameOf(f),
					c.nameOfNode(t.Node), c.nameOfNode(t.Via))
			}
		}
	}
}
