package status

import (
	"fmt"
	"time"
)

// ClockTolerance is the largest difference between two clocks that counts as agreement.
const ClockTolerance = 5 * time.Second

// ReasonClock is the reason of the notice about a node whose wall clock differs from those of its peers.
const ReasonClock = "ClockDiffers"

func (c *Cluster) clockNotices() (list []Notice) {
	for i := range c.Facts {
		f := &c.Facts[i]
		offset, direction := time.Duration(f.ClockOffsetMS)*time.Millisecond, "ahead of"
		if offset < 0 {
			direction = "behind"
		}
		if offset.Abs() > ClockTolerance {
			list = append(list, Notice{
				Object: "node/" + c.nameOf(f), State: "wrong clock", Reason: ReasonClock, Unhealthy: true,
				Message: fmt.Sprintf("its clock is %v %s its peers'; check its time synchronisation with `weida doctor`",
					offset.Abs().Round(time.Second), direction),
			})
		}
	}
	return list
}
