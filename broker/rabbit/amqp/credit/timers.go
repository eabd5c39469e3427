package credit

import "time"

type timerKind uint8

const (
	sharedTimer  timerKind = iota // ends the wait of messages for a place, or of a place for a consumer
	syncTimer                     // ends the time for which a small rise of the credit may be saved
	reviewTimer                   // decides whether a consumer keeps up
	reserveTimer                  // ends the time for which memory waits for a delivery
	timerKinds
)

var delays = [timerKinds]time.Duration{
	sharedTimer: 50 * time.Millisecond, syncTimer: 50 * time.Millisecond,
	reviewTimer: time.Second, reserveTimer: time.Second,
}

// timers has the running timers of each kind. A kind has one delay, so its timers end in the order of their start.
type timers [timerKinds][]timer

type timer struct {
	due time.Time
	of  *consumer // nil for a sharedTimer
}

func (f *Flow) startTimer(kind timerKind, c *consumer) {
	f.timers[kind] = append(f.timers[kind], timer{f.conditions.Now.Add(delays[kind]), c})
}

// Deadline returns when the next Tick is due, or the zero time if none is.
func (f *Flow) Deadline() (next time.Time) {
	if f.count.pending && !f.count.awaitsIdle {
		next = f.count.due
	}
	for _, list := range &f.timers {
		if len(list) > 0 && (next.IsZero() || list[0].due.Before(next)) {
			next = list[0].due
		}
	}
	return next
}

func (f *Flow) tick() {
	now := f.conditions.Now
	if f.count.isOverdue(now) && !f.count.awaitsIdle { // the basic.consume may be under way
		f.count.awaitsIdle = true
		f.actions = append(f.actions, Action{Kind: AwaitIdle})
	}
	for kind := range timerKinds {
		list := &f.timers[kind]
		for len(*list) > 0 && !(*list)[0].due.After(now) {
			c := (*list)[0].of
			*list = (*list)[1:]
			f.expire(kind, c)
		}
		if len(*list) == 0 {
			*list = nil
		}
	}
}

func (f *Flow) expire(kind timerKind, c *consumer) {
	switch {
	case kind == sharedTimer:
		f.reviewShared()
	case !c.running:
	case kind == syncTimer:
		c.syncDue = false
		f.act(Sync, c)
	case kind == reviewTimer:
		f.review(c)
	case kind == reserveTimer:
		f.act(Unreserve, c)
	}
}
