package queue

import (
	"cmp"
	"math"
	"slices"

	"weida/internal/varint"
)

// AgeSpared is the Command.Age of a restored message that the policy's time to live had spared. It is wire.AgeSpared.
// What Command.Age has beyond it is the rest of the earlier time to live.
const AgeSpared = 100 * 365 * 24 * 60 * 60 * 1000

// sparedMax bounds the spans of spared. Beyond it, the oldest two get the longer of their times.
const sparedMax = 64

// spared has the time to live that messages were published with, for those from before its last change. A policy with
// SparesPresent does not lower that. The elements are never changed, so a copy of the slice stays valid.
type spared []sparedSpan

// sparedSpan has the messages below end, and not below the end of the previous span.
type sparedSpan struct {
	end uint64
	ttl uint64 // math.MaxUint64 means never
}

// end returns the offset after the last spared message.
func (x spared) end() uint64 {
	if len(x) == 0 {
		return 0
	}
	return x[len(x)-1].end
}

// upTo returns the spans with one more, which has the messages from the present end on.
func (x spared) upTo(end, ttl uint64) spared {
	x = slices.Clone(x)
	switch last := len(x) - 1; {
	case end == x.end():
	case last >= 0 && x[last].ttl == ttl:
		x[last].end = end
	default:
		x = append(x, sparedSpan{end, ttl})
	}
	if len(x) > sparedMax {
		x[1].ttl = max(x[0].ttl, x[1].ttl)
		return x[1:]
	}
	return x
}

// ttlOf returns the policy's time to live for a message, which must not be 0. It is math.MaxUint64 for never.
func (s *State) ttlOf(offset uint64) uint64 {
	for _, span := range s.expiries.spared {
		if offset < span.end {
			return max(span.ttl, s.policy.TTL)
		}
	}
	return s.policy.TTL
}

// endOf returns the end of the span that has an offset, or math.MaxUint64.
func (x spared) endOf(offset uint64) uint64 {
	for _, span := range x {
		if offset < span.end {
			return span.end
		}
	}
	return math.MaxUint64
}

// spare is called before a policy replaces the present one. Without expiries.byPublish, which older entries lack, only
// a lower time to live begins a span, and the earlier spans take the time that it replaces.
func (s *State) spare(ttl uint64, spares bool) {
	e, before := &s.expiries, cmp.Or(s.policy.TTL, math.MaxUint64)
	lowers := ttl != 0 && ttl < before
	least := before
	if e.byPublish {
		least = 0
	}
	if !lowers && (!e.byPublish || ttl == s.policy.TTL) {
		return
	}
	lowest, _, hasMessages := s.backlog.present.next(0)
	var kept spared
	if hasMessages && (spares || !lowers) {
		for _, span := range e.spared {
			if span.end > lowest {
				kept = kept.upTo(span.end, max(span.ttl, least))
			}
			if next, _, ok := s.backlog.present.next(span.end); e.byPublish && ok {
				lowest = next // a span whose messages have left takes no room
			}
		}
		kept = kept.upTo(s.backlog.next, before)
	}
	e.spared = kept
}

// spareRestored records the time to live of a restored message that is about to be added at an offset.
func (s *State) spareRestored(offset, age uint64) {
	e := &s.expiries
	if e.byPublish && s.policy.TTL != 0 {
		e.spared = e.spared.upTo(offset, s.policy.TTL)
	}
	e.spared = e.spared.upTo(offset+1, cmp.Or(age-AgeSpared, math.MaxUint64))
}

// OutlivesPublishTTL reports whether a message lives longer than the time to live of its publish would let it. Even a
// policy with SparesPresent can then shorten its life.
func (s *State) OutlivesPublishTTL() bool {
	from := uint64(0)
	for _, span := range s.expiries.spared {
		first, _, ok := s.backlog.present.next(from)
		if ok && first < span.end && span.ttl < cmp.Or(s.policy.TTL, math.MaxUint64) {
			return true
		}
		from = span.end
	}
	return false
}

// AwaitsTTLByPublish reports whether expired messages may wait behind spared ones until a SetPolicy has TTLByPublish.
func (s *State) AwaitsTTLByPublish() bool { return len(s.expiries.spared) > 0 && !s.expiries.byPublish }

func (r *Restorer) ttlByPublish(d *decoder) string {
	if d.Uint() != 1 || r.s.expiries.byPublish {
		return "it is not 1, or is repeated"
	}
	r.s.expiries.byPublish = true
	return ""
}

func (x spared) write(add addValue) {
	for _, span := range x {
		add(varint.Append(nil, span.end, span.ttl))
	}
}

func (r *Restorer) spared(d *decoder) string {
	x, span := r.s.expiries.spared, sparedSpan{d.Uint(), d.Uint()}
	if span.end <= x.end() || span.end > r.s.backlog.next || span.ttl == 0 || len(x) == sparedMax {
		return "the offset is out of range, or does not rise"
	}
	r.s.expiries.spared = append(x, span)
	return ""
}
