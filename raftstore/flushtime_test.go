package raftstore

import (
	"testing"

	"weida/fsync/memfs"
)

func TestSingleSlowFlushIsForgotten(t *testing.T) {
	var f flushMonitor
	f.addSlowFlush(60, 100)
	f.addSlowFlush(10, 200)
	if got := f.slowFlush(219); got != 60 {
		t.Errorf("%d ticks within twice the time of the flush", got)
	}
	if got := f.slowFlush(220); got != 0 {
		t.Errorf("%d ticks after that", got)
	}
}

// One flush takes six election timeouts. That counts as hung only on a node whose other flushes are quicker.
func TestFlushIsNotHungAmongSlowOnes(t *testing.T) {
	const period = 4 * ElectionTicksDefault
	c, lead := threeNodes(t, 75)
	c.slowTicks(4*period, func(*node) int { return period })
	c.slowTicks(6*ElectionTicksDefault, func(n *node) int {
		if n == lead {
			return 0
		}
		return period
	})
	if c.leads(1) != lead || c.group(lead, 1).disks.transferAt != 0 {
		t.Error("the leader has begun a transfer")
	}
}

// A vote takes up to four election timeouts to be stored, depending on when it meets its node's flushes.
func TestFailoverOnSlowDisksTakesOneElection(t *testing.T) {
	const period = 4 * ElectionTicksDefault
	for crashAt := 4 * period; crashAt < 5*period; crashAt += 10 {
		c, lead := threeNodes(t, 76)
		term := lead.kvs[1].now().Term
		for tick := range crashAt + 4*period {
			if tick < crashAt {
				lead.kvs[1].must(note("x"))
			} else if tick == crashAt {
				c.crash(lead, false, memfs.KeepAll)
			}
			c.tickAll()
			flushed := map[*node]bool{}
			c.pump(func(n *node) bool {
				due := (tick+int(n.id))%period == 0 && !flushed[n]
				flushed[n] = true
				return due
			})
		}
		if next := c.leads(1); next == nil {
			t.Errorf("no leader after a crash at tick %d", crashAt)
		} else if got := next.kvs[1].now().Term; got != term+1 {
			t.Errorf("term %d follows %d after a crash at tick %d", got, term, crashAt)
		}
	}
}
