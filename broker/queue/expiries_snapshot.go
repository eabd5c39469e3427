package queue

import (
	"errors"
	"slices"

	"weida/internal/varint"
)

func (w *pieces) marks(marks publishTimes) {
	w.numbers(uint64(len(marks)))
	last := uint64(0)
	for _, m := range marks {
		w.numbers(m.end-last, m.time)
		last = m.end
	}
}

func (r *Restorer) mark(end, time uint64) string {
	switch {
	case r.step.done > 0 && time <= r.value:
		return outOfOrder
	case end == 0 || end > r.s.backlog.next || time < r.s.clock.first || time >= r.s.clock.now:
		return "one is out of range"
	}
	r.value, r.s.expiries.published = time, append(r.s.expiries.published, mark{end, time})
	return ""
}

// checkRunning needs the whole snapshot, because the extension block has ready messages too.
func (r *Restorer) checkRunning() error {
	for offset := range r.s.expiries.running.all {
		if !r.s.backlog.isReady(offset) && !r.s.groups.isReady(offset) && !r.s.backlog.delays.due.has(offset) {
			return errors.New("expiry times: the message is neither ready nor delayed")
		}
	}
	return nil
}

const marksPerValue = 256

// writeAges adds the marks, a few hundred in each value.
func (e *expiries) writeAges(add addValue) {
	var b []byte
	for some := range slices.Chunk(e.firstPublished, marksPerValue) {
		b = b[:0]
		for _, m := range some {
			b = varint.Append(b, m.end, m.time)
		}
		if !add(b) {
			return
		}
	}
}

func (r *Restorer) ages(d *decoder) string {
	e, now := &r.s.expiries, r.s.clock.now
	if len(e.firstPublished)%marksPerValue != 0 {
		return "a value before the last one is short"
	}
	for range marksPerValue {
		m, last := mark{d.Uint(), d.Uint()}, e.firstPublished.last()
		switch {
		case m.end <= last.end || m.time < last.time:
			return outOfOrder
		case m.end > r.s.backlog.next || m.time == 0 || m.time >= now+ageOffset || len(e.firstPublished) == marksMax:
			return "one is out of range"
		}
		if e.firstPublished = append(e.firstPublished, m); len(d.Rest) == 0 {
			break
		}
	}
	return ""
}
