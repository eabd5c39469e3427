package closer

import (
	"context"
	"testing"
	"time"

	"weida/fuzz/testbed/virtual"
)

func TestComparisonDoesNotOutlastAPause(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const node, epoch = 2, 1
		c := comparedNodes{during: make(map[uint64]contact)}
		before := c.contactNow(epoch)
		c.record(node, before)
		running, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.stayAwake(running)
		if !c.holds(node, epoch) || c.holds(node, epoch+1) {
			t.Fatal("on an idle node, a comparison must hold exactly as long as its link")
		}

		time.Sleep(pauseMin) // nothing of the node runs
		if c.holds(node, epoch) {
			t.Error("the comparison holds for the first request after a pause")
		}
		c.record(node, before)
		if c.holds(node, epoch) {
			t.Error("a comparison holds that has begun before the pause")
		}
		c.record(node, c.contactNow(epoch))
		if !c.holds(node, epoch) {
			t.Error("the next comparison does not hold")
		}
	})
}
