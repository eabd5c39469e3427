package queue

import "math"

const (
	// wallMargin is how many milliseconds a Tick's time of day may be ahead. That is an upper bound, whose error is the
	// round trip of a reading of another node's clock.
	wallMargin = 15
	// skewSlack is by how many milliseconds the difference between the two clocks may vary before wallDues follows it.
	skewSlack = 40
)

// wallDues has the time of day at which each of some messages is due. A queue time could not stand for that, because
// queue time stands still during a restore.
type wallDues struct {
	column
	// reached is the time of day at the queue time. It is 0 without messages, and while no Tick has given a usable one.
	reached uint64
	// held is the time of day that has passed, and for which new messages are scheduled; see followTimeOfDay.
	held uint64
	skew int64 // the queue time less the time of day
}

// doubted reports whether the leader of the last Tick has doubted its clock, as it does during a restore.
func (c *clock) doubted() bool { return c.wall >= timeMax }

func (w *wallDues) add(offset, due uint64, c *clock) {
	if w.reached == 0 && !c.doubted() {
		w.reach(uint64(c.timeOfDay()), c)
	}
	w.put(offset, due)
}

// follow is called after each Tick. elapsed is how far that has moved the queue time.
func (w *wallDues) follow(c *clock, elapsed uint64) {
	switch {
	case w.len == 0:
		w.reached = 0
	case !c.doubted() || (w.reached == 0 && elapsed > 0):
		w.reach(uint64(c.timeOfDay()), c)
	case w.reached != 0:
		w.reach(min(w.reached+elapsed, timeMax), c)
	}
}

// reach sets the time of day. The difference between the two clocks varies a little from Tick to Tick. skew ignores
// that, so that the messages keep the order of their times.
func (w *wallDues) reach(timeOfDay uint64, c *clock) {
	w.reached = timeOfDay
	if most := int64(c.now) - int64(w.reached); w.skew > most+wallMargin || w.skew < most-skewSlack {
		w.skew = most
	}
}

// estimate returns the queue time at which a time of day will have been reached. It is not 0.
func (w *wallDues) estimate(due uint64, c *clock) uint64 {
	now := w.reached
	if now == 0 {
		now = uint64(c.timeOfDay())
	}
	return max(c.after(max(due+wallMargin, now)-now), 1)
}

// next returns the queue time at which the first message is due, or math.MaxUint64.
func (w *wallDues) next(c *clock) uint64 {
	switch {
	case w.len == 0:
		return math.MaxUint64
	case w.reached == 0:
		return max(w.estimate(w.least(), c), c.now+1)
	}
	return w.estimate(w.least(), c)
}

// overdue returns how long ago the first time of day has passed. It must have.
func (w *wallDues) overdue() uint64 { return w.reached - w.least() }

// place converts a time of day to a queue time plus ageOffset.
func (w *wallDues) place(due uint64) uint64 { return uint64(max(int64(due)+w.skew+ageOffset, 0)) }
