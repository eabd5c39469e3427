package queue

import (
	"slices"

	"weida/internal/varint"
)

// LossesMax is how many data-loss events a queue remembers in detail.
const LossesMax = 16

// Loss is a data-loss event: after a power cut or a forced recovery, the queue went on with a log that may lack
// confirmed entries.
type Loss struct {
	// FromOffset is the first offset that may be gone. Messages of Term and later use the offsets from here on again.
	FromOffset uint64
	Term       uint64 // the first term after the event
}

// losses are the data-loss events of a queue.
type losses struct {
	count  uint64
	latest []Loss // oldest first; views share it, so it is replaced and never changed
	// acknowledged is how many of the oldest events an operator has acknowledged. It is at most count.
	acknowledged uint64
}

// RecordLoss records a data-loss event before the first entry of a term, and returns it.
func (s *State) RecordLoss(term uint64) Loss {
	l, kept := Loss{FromOffset: s.backlog.next, Term: term}, s.losses.latest
	kept = kept[max(len(kept)+1-LossesMax, 0):]
	s.losses.latest = append(slices.Clip(kept), l)
	s.losses.count++
	for _, sub := range s.subs.list {
		if sub.token != 0 && !sub.poll { // the consumer may know of settles that the log has lost
			sub.token = noToken
		}
	}
	return l
}

// Losses returns the number of data-loss events, and the last LossesMax of them, oldest first. The caller must not
// change the list.
func (s *State) Losses() (count uint64, latest []Loss) { return s.losses.count, s.losses.latest }

// AcknowledgedLosses returns how many of the oldest data-loss events an operator has acknowledged. Losses still
// returns them.
func (s *State) AcknowledgedLosses() uint64 { return s.losses.acknowledged }

// reused reports whether an event after a term may have given an offset to another message.
func (l *losses) reused(offset, term uint64) bool {
	for i, e := range l.latest {
		if forgotten := i == 0 && l.count > LossesMax; e.Term > term && (offset >= e.FromOffset || forgotten) {
			return true
		}
	}
	return false
}

// acknowledge marks the events up to a term. An event that occurred after the operator looked has a higher term.
func (l *losses) acknowledge(term uint64) {
	for i, e := range slices.Backward(l.latest) {
		if e.Term <= term {
			l.acknowledged = max(l.acknowledged, l.count-uint64(len(l.latest)-1-i))
			return
		}
	}
}

func (r *Restorer) acknowledged(d *decoder) string {
	n := d.Uint()
	if n == 0 || n > r.s.losses.count || r.s.losses.acknowledged != 0 {
		return "the number is out of range or repeated"
	}
	r.s.losses.acknowledged = n
	return ""
}

// A snapshot of version 5 has the number of events, and the offset and term of each of the last LossesMax. A whole
// snapshot of an earlier version follows, with its own first byte.

func (w *pieces) losses(l *losses) {
	if l.count == 0 {
		return
	}
	w.b = varint.Append(append(w.b, snapshotVersionLosses), l.count)
	for _, e := range l.latest {
		w.b = varint.Append(w.b, e.FromOffset, e.Term)
	}
}

func (r *Restorer) lossCount(d *decoder) string {
	switch n := d.Uint(); {
	case d.Err != nil:
	case n == 0 || n > offsetMax:
		return "the number of data-loss events is out of range"
	default:
		r.s.losses.count = n
		r.expect(min(n, LossesMax), "", (*Restorer).loss)
	}
	return ""
}

func (r *Restorer) loss(d *decoder) string {
	e, l := Loss{FromOffset: d.Uint(), Term: d.Uint()}, &r.s.losses
	switch last := l.last(); {
	case d.Err != nil:
	case e.Term <= last.Term || e.FromOffset < last.FromOffset:
		return "data-loss events that are out of order"
	default:
		l.latest = append(l.latest, e)
	}
	return ""
}

// last returns the latest event, or the zero Loss.
func (l *losses) last() Loss {
	if len(l.latest) == 0 {
		return Loss{}
	}
	return l.latest[len(l.latest)-1]
}
