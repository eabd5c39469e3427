package raftstore

import (
	"cmp"

	"weida/segment"
)

// A full window of medium bodies fills the queues of the sockets, the processors and the disks of all replicas, and the
// small messages of other groups wait in each. A smaller window keeps those queues short. How much of its rate the
// group then keeps depends on the round trip, so the leader measures that:
//
//	probe with the whole window | 19 periods with a window that gives three quarters of the probe's rate | probe | …
//
// The window yields only while another group of the node gets small messages. hurryLargeBodies in the node file turns
// it off.
const (
	// A period lasts yieldPeriodTicks, and until yieldPeriodWindows are committed. That takes longer on a slow disk.
	yieldPeriodTicks   = ticksPerSecond / 2
	yieldPeriodWindows = 3
	yieldPeriods       = 20
	yieldPercent       = 75
	yieldWindowMin     = segment.BatchMax
	// lightTicks is how long light appends count after the last one, and how long a heavy one counts for its group.
	lightTicks = ticksPerSecond
)

// yieldingWindow limits the uncommitted medium bodies of a leader while other groups have light appends.
type yieldingWindow struct {
	bytes     int64 // between the probes
	period    int   // 0 is the probe
	began     int64 // the tick at which the period began
	committed int64 // the group's committed cost at that time
	probed    int64 // cost per tick
	usedAt    int64 // the tick of the last call of limit
}

// limit returns the window at a tick, by which the group has committed a total cost.
func (w *yieldingWindow) limit(now, committed int64) int64 {
	ticks, moved := now-w.began, committed-w.committed
	switch {
	case now-w.usedAt > lightTicks: // the bodies or the light appends have paused
		w.period, w.began, w.committed = 0, now, committed
	case ticks >= yieldPeriodTicks && moved >= yieldPeriodWindows*w.size():
		w.endPeriod(moved / ticks)
		w.began, w.committed = now, committed
	}
	w.usedAt = now
	return w.size()
}

func (w *yieldingWindow) size() int64 {
	if w.period == 0 {
		return windowMax
	}
	return w.bytes
}

func (w *yieldingWindow) endPeriod(rate int64) {
	switch {
	case w.period == 0:
		w.probed, w.bytes = rate, cmp.Or(w.bytes, windowMax/2)
	case 100*rate < yieldPercent*w.probed:
		w.bytes += w.bytes / 4
	default:
		w.bytes -= w.bytes / 4
	}
	w.bytes, w.period = min(max(w.bytes, yieldWindowMin), windowMax), (w.period+1)%yieldPeriods
}

// noteWeight tells the host of a light append: one with bodies, by a group whose recent appends were all small.
func (g *groupBase) noteWeight(size int64, inlineBodies int, clock int64) {
	if size > segment.InlineMax {
		g.heavyUntil = clock + lightTicks
	} else if inlineBodies > 0 && clock >= g.heavyUntil && g.host.lightUntil.Load() != clock+lightTicks {
		g.host.lightUntil.Store(clock + lightTicks)
	}
}

// yields reports whether a proposal with inline bodies has to wait for the yielding window.
func (p *pacer) yields(next *Batch, commit Index) bool {
	now := p.host.clock.Load()
	if now >= p.host.lightUntil.Load() || p.host.o.HurryBodies || !hasMediumBody(next.Items) {
		return false
	}
	uncommitted, _ := p.history.after(commit)
	p.waiting = uncommitted >= p.yielding.limit(now, p.committed)
	return p.waiting
}

func hasMediumBody(items []Item) bool {
	for i := range items {
		if len(items[i].Inline) > segment.InlineMax {
			return true
		}
	}
	return false
}
