package checker

import "fmt"

// accounting compares a queue's counters with the operations since its last audit. It checks Counts and Purges.
type accounting struct {
	*scope
	known   bool     // base is valid: the history saw the queue created or audited
	base    Counters // at the last audit
	since   window
	backlog int // estimate of the messages in the queue
}

// window is what happened since the last audit.
type window struct {
	began                                Time
	accepted, rejected, released, purged count
	located                              uint64 // positions at or after base.In that were reported
	next                                 uint64 // one above the highest of them
	purges                               []purge
}

// count is a number of operations that took effect, and a number that may have.
type count struct{ certain, possible uint64 }

// purge is a confirmed purge. All offsets below bound were stored before it began.
type purge struct {
	bound, left uint64
	mark
}

// unbounded is added to a count for each purge whose result is unknown.
const unbounded = 1 << 40

func (a *accounting) settles(v Verb) *count {
	switch v {
	case Accept:
		return &a.since.accepted
	case Reject:
		return &a.since.rejected
	default:
		return &a.since.released
	}
}

// resolve replaces up to reserved possible operations by n certain ones.
func (c *count) resolve(reserved, n uint64) {
	c.certain, c.possible = c.certain+n, c.possible-min(c.possible, reserved)
}

// located records a new position. It reports whether the offset had been assigned before the last audit.
func (a *accounting) located(offset uint64) (old bool) {
	if offset < a.base.In {
		return !a.mayRewind(a.since.began)
	}
	a.backlog++
	a.since.located++
	a.since.next = max(a.since.next, offset+1)
	return false
}

// audit checks an audit and starts a new window. unseen is how many messages may have been stored in the window at
// positions that were never reported.
func (a *accounting) audit(e *Audit, unseen uint64) {
	intact := !a.mayRewind(a.since.began)
	for _, p := range a.since.purges {
		a.checked(Purges)
		n := uint64(0)
		for i := range e.Messages {
			if e.Messages[i].Offset < p.bound {
				n++
			}
		}
		if n > p.left && intact {
			a.violate(Purges, []mark{p.mark}, "%v: a purge left %d messages, but %d older ones remain", a.scope, p.left, n)
		}
	}
	if e.Counters != nil {
		a.checked(Counts)
		a.checkSums(e)
		if a.known && intact {
			a.checkWindow(e.Counters, unseen)
		}
		a.base = *e.Counters
	} else {
		a.base = Counters{}
	}
	a.known, a.since, a.backlog = e.Counters != nil, window{began: a.now()}, len(e.Messages)
}

func (a *accounting) wrong(format string, args ...any) {
	a.violate(Counts, nil, "%v: %s", a.scope, fmt.Sprintf(format, args...))
}

// checkSums checks that an audit is consistent in itself.
func (a *accounting) checkSums(e *Audit) {
	c, n := e.Counters, uint64(len(e.Messages))
	if c.In != c.present()+c.removed() {
		a.wrong("its counters do not add up: %+v", *c)
	}
	if n != c.present() {
		a.wrong("it lists %d messages but counts %d", n, c.present())
	}
	if n > 0 && e.Messages[n-1].Offset >= c.In {
		a.wrong("it lists offset %d but counts %d messages in total", e.Messages[n-1].Offset, c.In)
	}
}

// checkWindow checks how far the counters have moved since the last audit.
func (a *accounting) checkWindow(c *Counters, unseen uint64) {
	w := &a.since
	for _, r := range []struct {
		name        string
		before, now uint64
		count
	}{
		{"accepted", a.base.Accepted, c.Accepted, w.accepted},
		{"rejected", a.base.Rejected, c.Rejected, w.rejected},
		{"released", a.base.Released, c.Released, w.released},
		{"purged", a.base.Purged, c.Purged, w.purged},
		// A history has no delivery policy, time to live or redrive, so nothing in it explains these.
		{"dead-lettered", a.base.DeadLettered, c.DeadLettered, count{}},
		{"redriven", a.base.Redriven, c.Redriven, count{}},
		{"expired", a.base.Expired, c.Expired, count{}},
		{"exhausted", a.base.Exhausted, c.Exhausted, count{}},
		{"timed-out", a.base.TimedOut, c.TimedOut, count{}},
		// Only a purge removes a message without showing its position.
		{"stored", a.base.In, c.In, count{w.located, min(unseen, c.Purged-min(c.Purged, a.base.Purged))}},
	} {
		if r.now < r.before+r.certain || r.now > r.before+r.certain+r.possible {
			a.wrong("its count of %s messages went from %d to %d, but the history shows %d certain and %d possible", r.name,
				r.before, r.now, r.certain, r.possible)
		}
	}
	if w.next > c.In {
		a.wrong("it assigned offset %d but counts %d messages in total", w.next-1, c.In)
	}
}
