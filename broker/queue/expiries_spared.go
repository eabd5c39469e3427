package queue

import (
	"math"

	"weida/internal/varint"
)

// spared is the messages that were present when a policy with SparesPresent lowered the time to live. They keep the
// longest time to live that any of them has had. As in RabbitMQ, a later message that has expired waits behind them.
type spared struct {
	end uint64 // the messages have lower offsets
	ttl uint64 // 0 means never
}

// ttlOf returns the policy's time to live for a message, which must not be 0. It is math.MaxUint64 for never.
func (s *State) ttlOf(offset uint64) uint64 {
	switch x := s.expiries.spared; {
	case offset >= x.end:
		return s.policy.TTL
	case x.ttl == 0:
		return math.MaxUint64
	default:
		return max(x.ttl, s.policy.TTL)
	}
}

// spare is called before a policy replaces the present one.
func (s *State) spare(p *Policy) {
	before, x := s.policy.TTL, &s.expiries.spared
	if p.TTL == 0 || (before != 0 && before <= p.TTL) {
		return
	}
	lowest, _, hasMessages := s.backlog.present.next(0)
	switch {
	case !p.SparesPresent || !hasMessages:
		*x = spared{}
	case lowest >= x.end:
		*x = spared{s.backlog.next, before}
	case min(x.ttl, before) == 0:
		*x = spared{s.backlog.next, 0}
	default:
		*x = spared{s.backlog.next, max(x.ttl, before)}
	}
}

func (x spared) write(add addValue) {
	if x.end != 0 {
		add(varint.Append(nil, x.end, x.ttl))
	}
}

func (r *Restorer) spared(d *decoder) string {
	x := spared{d.Uint(), d.Uint()}
	if x.end == 0 || x.end > r.s.backlog.next || r.s.expiries.spared.end != 0 {
		return "the offset is out of range, or repeated"
	}
	r.s.expiries.spared = x
	return ""
}
