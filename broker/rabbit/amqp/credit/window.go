package credit

import "cmp"

// The window bounds what a client that does not read keeps from other consumers. It follows the size of the messages.
//
// A queue with a maximum length or a short time to live drops the messages for which no consumer has credit. So a
// consumer that keeps up has credit for a whole burst instead. The queue assigns those messages at once, and its leader
// sends their bodies only as the node's memory allows.

const (
	// WindowBytesMax is the size that the messages of a window should have together, if there is memory for that.
	WindowBytesMax = 2 << 20
	// FirstWindow is the window of a consumer that begins on a backlog, which may be of large messages.
	FirstWindow = 16
	// FirstCostMax is the cost of the messages for which that window is right.
	FirstCostMax = WindowBytesMax / FirstWindow
	// SmallCost is the cost up to which messages get the largest window.
	SmallCost = WindowBytesMax / windowMax

	windowMin, windowMax = 4, 256
	// burstMax is the window of a consumer without a prefetch count that keeps up.
	burstMax = 10_000
)

// window has what decides the window of one consumer.
type window struct {
	cost      int64  // an estimate of the next messages' cost; it follows a rise at once
	burst     bool   // the consumer keeps up
	reviewing bool   // it has a reviewTimer
	delayed   bool   // a delivery that could have stayed in its queue has waited for the socket since that timer started
	writes    uint64 // Conditions.Writes when that timer started
}

// firstWindow gives the consumer of an empty queue the largest window, because a message with a time to live of 0
// expires unless credit waits for it.
func firstWindow(o Options) window {
	if o.Urgent || o.Empty {
		return window{cost: SmallCost, burst: true}
	}
	return window{cost: FirstCostMax}
}

func (w *window) measure(cost int64, urgent bool) {
	if urgent {
		cost = min(cost, SmallCost)
	}
	w.cost = max(cost, w.cost/2)
}

// windowOf returns how many messages a consumer may be assigned ahead, and whether that is for a burst.
func (f *Flow) windowOf(c *consumer) (messages uint64, burst bool) {
	if limit := f.limit(c); c.window.burst && (limit > 0 || !c.Costly || c.Urgent) {
		return cmp.Or(limit, burstMax), true
	}
	least := int64(windowMin)
	if f.conditions.WindowBytes < WindowBytesMax {
		least = 1
	}
	return uint64(min(max(f.conditions.WindowBytes/c.window.cost, least), windowMax)), false
}

func (f *Flow) noteDelay(c *consumer, urgent bool) {
	if !urgent {
		c.window.burst = false
		c.window.delayed = true
	}
	f.reviewLater(c)
}

func (f *Flow) reviewLater(c *consumer) {
	if w := &c.window; !w.reviewing {
		w.reviewing = true
		w.delayed = false
		w.writes = f.conditions.Writes
		f.startTimer(reviewTimer, c)
	}
}

// review gives credit for a burst to a consumer that keeps up. One that is behind keeps it only for messages that would
// be dropped, and only if it reads or has a prefetch count.
//
// A consumer is behind if it begins on a backlog, or has not kept up for a second. One without a prefetch count also
// gets no burst if its queue has an ack timeout or a delivery limit, unless that queue may drop messages.
func (f *Flow) review(c *consumer) {
	w := &c.window
	w.reviewing = false
	if !w.delayed && f.conditions.Writable {
		w.burst = true
		f.raise(c)
		return
	}
	urgent := w.burst // only such messages have waited
	w.burst = w.burst && (f.limit(c) > 0 || f.conditions.Writes != w.writes)
	if messages, _ := f.windowOf(c); !w.burst && c.allowed > c.arrived+2*messages && c.takesCredit() {
		a := f.creditOf(c)
		a.Keeps = urgent
		f.allow(c, a)
	}
	f.reviewLater(c)
}
