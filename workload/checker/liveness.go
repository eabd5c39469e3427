package checker

import (
	"slices"
	"time"
)

// liveness checks that the cluster recovers after the last fault.
type liveness struct {
	*findings
	limit    time.Duration
	healed   Time // 0 before Healed
	health   *Health
	reported mark
}

// progress is what liveness needs to know about one queue.
type progress struct {
	used     bool // a message was sent to it
	lastSend mark
	resumed  Time // when it first confirmed a message that was sent after Healed; 0 if never
	drained  Time // of the last audit if that was final, or 0
}

// confirmed records the confirmation of a message that was sent at a time.
func (l *liveness) confirmed(p *progress, sent Time) {
	if l.healed > 0 && sent >= l.healed && p.resumed == 0 {
		p.resumed = l.now()
	}
}

func (l *liveness) checkQueue(q *scope, p *progress) {
	if l.healed == 0 || !p.used {
		return
	}
	l.checked(Liveness)
	shown, deadline := []mark{p.lastSend}, l.healed+Time(l.limit)
	switch {
	case p.resumed == 0:
		l.violate(Liveness, shown, "%v confirmed no message that was sent after the faults", q)
	case p.resumed > deadline:
		l.violate(Liveness, shown, "%v confirmed no message until %v after the faults", q, (p.resumed - l.healed).duration())
	}
	switch {
	case p.drained == 0:
		l.unchecked("%v was not drained after the faults", q)
	case p.drained > deadline:
		l.violate(Liveness, shown, "%v was not drained until %v after the faults", q, (p.drained - l.healed).duration())
	}
}

func (l *liveness) checkHealth() {
	switch {
	case l.healed == 0:
		l.unchecked("liveness, because the history does not record the end of the faults")
	case l.health == nil:
		l.unchecked("the cluster's final health, because it was not recorded")
	default:
		if l.checked(Liveness); len(l.health.Wrong) > 0 {
			slices.Sort(l.health.Wrong)
			l.violate(Liveness, []mark{l.reported}, "the cluster is unhealthy at the end: %q", l.health.Wrong)
		}
	}
}
