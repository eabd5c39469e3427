package queue

import (
	"math"
	"slices"

	"weida/internal/varint"
)

// AgeSpared is the Command.Age of a restored message that the policy's time to live had spared. It is wire.AgeSpared.
// What Command.Age has beyond it is the rest of the earlier time to live.
const AgeSpared = 100 * 365 * 24 * 60 * 60 * 1000

// sparedMax bounds the spans of spared. Beyond it, the oldest two get the longer of their times.
const sparedMax = 64

// spared is the messages that were present when a policy with SparesPresent lowered the time to live. They keep the
// time to live that they had. As in RabbitMQ, a later message that has expired waits behind them. The elements are
// never changed, so a copy of the slice stays valid.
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

// spare is called before a policy replaces the present one.
func (s *State) spare(p *Policy) {
	before := s.policy.TTL
	if before == 0 {
		before = math.MaxUint64
	}
	if p.TTL == 0 || before <= p.TTL {
		return
	}
	lowest, _, hasMessages := s.backlog.present.next(0)
	var kept spared
	if p.SparesPresent && hasMessages {
		for _, span := range s.expiries.spared {
			if span.end > lowest {
				kept = kept.upTo(span.end, max(span.ttl, before))
			}
		}
		kept = kept.upTo(s.backlog.next, before)
	}
	s.expiries.spared = kept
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
