package status

import "fmt"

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

// ReasonDiskSaturated is the reason of the notice about a node whose disk is its limit.
const ReasonDiskSaturated = "DiskSaturated"

// saturationNotices lists the nodes whose flushes are long and follow each other without a pause.
func (c *Cluster) saturationNotices() (list []Notice) {
	for i := range c.Facts {
		f := &c.Facts[i]
		if f.Disk == nil || f.Disk.SaturatedFlushMS == 0 {
			continue
		}
		remedy := "give the volume more requests or bytes a second, or keep fewer queues busy at once"
		if RedoWouldHelp(f.Disk) {
			remedy = RedoAdvice + "; or " + remedy
		}
		list = append(list, Notice{
			Object: "node/" + c.nameOf(f), State: "saturated", Reason: ReasonDiskSaturated, Message: fmt.Sprintf(
				"its disk is the limit: it flushes without a pause, and each flush takes %d ms; %s",
				f.Disk.SaturatedFlushMS, remedy),
		})
	}
	return list
}
