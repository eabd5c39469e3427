package checker

import "slices"

// reports compares what users were told about losses with the losses and the faults. It checks Silence and Alarms.
// Clients can see a loss before a rig has read the event, so a loss is checked at the next audit.
type reports struct {
	*scope
	ranges  []*Lost
	events  []dataLoss
	pending []pendingLoss
}

// dataLoss is a data-loss event and the time at which it was first recorded.
type dataLoss struct {
	*DataLoss
	at Time
	mark
}

// pendingLoss is a loss that the faults permit and that must be reported.
type pendingLoss struct {
	m      *message
	from   place     // where the message was
	settle *delivery // if not nil, its confirmed settle is lost and not the message
	asked  Time      // when that settle was requested; the delivery keeps only its latest
}

func (e *DataLoss) covers(offset, term uint64) bool { return offset >= e.From && term < e.Term }

// event records a data-loss event and checks that the faults explain it.
func (r *reports) event(e *DataLoss) {
	if slices.ContainsFunc(r.events, func(x dataLoss) bool { return *x.DataLoss == *e }) {
		return
	}
	if r.checked(Alarms); !r.blackout(0) {
		r.violate(Alarms, nil, "%v reports a loss from offset %d in term %d, but no majority of its replicas lost unflushed "+
			"writes", r.scope, e.From, e.Term)
	}
	r.report.Counted.DataLosses++
	r.events = append(r.events, dataLoss{e, r.now(), r.here()})
}

// listed checks that no event names a message that an audit still lists.
func (r *reports) listed(m *message, s *Stored) {
	for _, e := range r.events {
		if r.checked(Alarms); e.covers(s.Offset, s.Term) {
			r.violate(Alarms, m.shown(e.mark), "%v is at offset %d of term %d, but the queue reports that it continued at "+
				"offset %d in term %d", m, s.Offset, s.Term, e.From, e.Term)
		}
	}
}

// lost records that faults have taken a message from a position.
func (r *reports) lost(m *message, from place) {
	if m.confirmed && !m.undone {
		m.undone = true
		r.report.Counted.Undone++
	}
	if m.confirmed && (m.written.n > 1 || r.written && (!r.owned || !r.flushed)) {
		r.pending = append(r.pending, pendingLoss{m: m, from: from})
	}
}

// returned records that a message is in the queue again, if a confirmed settle had removed it.
func (r *reports) returned(m *message) {
	if m.gone != nil && !m.copied() && r.written && !r.owned {
		r.pending = append(r.pending, pendingLoss{m: m, from: m.first(), settle: m.gone, asked: m.gone.asked})
	}
}

// check checks that the losses since its last call were reported.
func (r *reports) check() {
	for _, p := range r.pending {
		switch r.checked(Silence); {
		case r.reported(p):
		case p.settle != nil:
			r.violate(Silence, p.m.shown(p.settle.settled), "%v is back after its %s was confirmed; the faults permit that, "+
				"but the loss was not reported", p.m, p.settle.verb)
		default:
			r.violate(Silence, p.m.shown(p.m.sighted), "%v was confirmed at %v and is lost; the faults permit that, but the "+
				"loss was not reported", p.m, p.from)
		}
	}
	r.pending = nil
}

func (r *reports) reported(p pendingLoss) bool {
	if p.settle != nil { // a settle has no offset of its own
		return len(r.ranges) > 0 ||
			slices.ContainsFunc(r.events, func(e dataLoss) bool { return e.at > p.asked && e.Term > p.settle.term })
	}
	return slices.ContainsFunc(r.ranges, func(e *Lost) bool { return p.from.offset >= e.From && p.from.offset < e.To }) ||
		slices.ContainsFunc(r.events, func(e dataLoss) bool { return e.covers(p.from.offset, p.from.term) })
}
