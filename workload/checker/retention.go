package checker

import (
	"cmp"
	"maps"
	"slices"
)

// retention tracks which messages must be in the queue and which must not return. It checks Loss and the part of
// Settles that audits reveal.
type retention struct {
	*scope
	required  map[*message]bool // confirmed or shown, and not known to be removed
	undecided map[*message]bool // sent since the last audit
	reports   *reports
	deleting  Time // when a deletion was requested that may take effect; 0 if none
	purging   int  // purges without an answer
	purged    Time // end of the last purge that may have had an effect
	audited   Time // of the last audit
	audit     mark
}

// sent records a send. A message that was never stored may be stored now, even if an audit did not find it.
func (r *retention) sent(m *message) {
	r.undecided[m] = true
	if len(m.places) == 0 {
		m.missed = nil
	}
}

// require records that m was confirmed or shown.
func (r *retention) require(m *message) {
	if m.missed == nil && m.gone == nil && !m.lost {
		r.required[m] = true
	}
}

// removable reports whether a deletion, a purge or a settle may have removed m.
func (r *retention) removable(m *message) bool {
	return r.deleting > 0 || m.missed != nil || r.purging > 0 || max(m.began, m.audited) < r.purged ||
		slices.ContainsFunc(m.deliveries, func(d *delivery) bool { return d.removed || d.unanswered > 0 })
}

// checkNotBack checks that a message that is delivered or listed was not absent from an earlier audit.
func (r *retention) checkNotBack(m *message) {
	if m.missed != nil && !m.lost && !r.mayRewind(r.audited) {
		r.violate(Settles, m.shown(*m.missed), "%v is back after an audit found it gone", m)
	}
}

// listed checks a message that an audit lists.
func (r *retention) listed(m *message) {
	r.checked(Settles)
	if m.gone != nil && !m.copied() && !r.mayUnsettle(m.gone.asked) {
		m.doubled = true
		r.violate(Settles, m.shown(m.gone.mark, m.gone.settled), "%v is in the queue after the %s of attempt %d was "+
			"confirmed", m, m.gone.verb, m.gone.attempt)
	} else {
		r.checkNotBack(m)
		r.reports.returned(m)
	}
	m.missed, m.audited = nil, r.now()
	for _, d := range m.deliveries {
		d.unanswered = 0 // these settles had no effect
	}
	r.require(m)
}

// endAudit checks the messages that the current audit did not list.
func (r *retention) endAudit() {
	here := r.here()
	byOffset := func(a, b *message) int {
		return cmp.Or(cmp.Compare(a.first().offset, b.first().offset), cmp.Compare(a.began, b.began))
	}
	for _, m := range slices.SortedFunc(maps.Keys(r.required), byOffset) {
		r.checked(Loss)
		if m.audited == r.now() {
			continue
		}
		delete(r.required, m)
		if !m.confirmed && (len(m.places) == 0 || r.mayForget(m, m.first().at)) {
			continue // a fault may have undone it, and a resend may store it again
		}
		if !r.removable(m) {
			r.lose(m)
		}
		m.missed = &here
	}
	for m := range r.undecided {
		if m.open > 0 {
			continue
		}
		if delete(r.undecided, m); len(m.places) == 0 && !m.seen && !m.confirmed {
			m.missed = &here
		}
	}
	r.audited, r.audit = r.now(), here
}

// evicted handles a message whose offset was given to another message after a fault.
func (r *retention) evicted(m *message) {
	if m.confirmed && !r.removable(m) {
		r.lose(m)
	}
}

// lose checks a message that is gone although nothing removed it.
func (r *retention) lose(m *message) {
	if m.lost {
		return
	}
	m.lost, m.allowed = true, m.confirmed && r.mayLose(m.proofs)
	delete(r.required, m)
	switch {
	case !m.confirmed:
		r.violate(Loss, m.shown(m.sighted), "%v is lost: the queue showed it at %v", m, m.first())
	case !m.allowed:
		r.violate(Loss, m.shown(m.sighted), "%v is lost: it was confirmed at %v, written on %d and flushed on %d replicas",
			m, m.first(), m.written.n, m.flushed.n)
	case len(m.places) > 0: // placement has passed on a position that it took from m
		r.reports.lost(m, m.first())
	}
}

// unseenCopies is how many messages may have been stored since the last audit at positions that were never reported.
func (r *retention) unseenCopies() (n uint64) {
	for m := range r.undecided {
		n += uint64(m.unseenCopies())
	}
	return n
}

// finish reports the confirmed messages whose survival was never observed.
func (r *retention) finish() {
	n := 0
	for m := range r.required {
		if m.answered > r.audited && !m.seen && !r.removable(m) {
			n++
		}
	}
	if n > 0 {
		r.unchecked("%d confirmed messages of %v were neither delivered nor audited afterwards", n, r.scope)
	}
}
