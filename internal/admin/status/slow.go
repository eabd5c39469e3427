package status

// ReasonSlow is the reason of the notice about a node that is much slower than its peers.
const ReasonSlow = "Slow"

// slowSigns explains the values of Facts.Slow.
var slowSigns = map[string]string{
	"pauses": "its process often waits for processor time or is paused, and its peers are not; other nodes lead where " +
		"they can; check its CPU limit, its host's load and swapping",
	"packet_loss": "its links lose many packets, and those between its peers do not; other nodes lead where they can; " +
		"check its network",
}

func (c *Cluster) slowNotices() (list []Notice) {
	for i := range c.Facts {
		if f := &c.Facts[i]; f.Slow != "" {
			list = append(list, Notice{
				Object: "node/" + c.nameOf(f), State: "slow", Reason: ReasonSlow, Message: slowSigns[f.Slow], Unhealthy: true,
			})
		}
	}
	return list
}
