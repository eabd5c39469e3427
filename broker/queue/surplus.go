package queue

import (
	"math"

	"weida/internal/varint"
)

// surplus is how far a restore has filled the queue beyond Policy.MaxLength and Policy.MaxLengthBytes. A backup of a
// full queue exceeds them, because its unsettled messages are restored as ready. The messages of a consumer that an
// operator closes raise the surplus too. It falls as the queue gets shorter.
type surplus struct{ messages, bytes uint64 }

// excess returns how far the ready messages exceed the bounds of a policy that drops messages.
func (s *State) excess() (x surplus) {
	if s.policy.rejects() {
		return x
	}
	messages, bytes := s.policy.maxLength()
	if messages != math.MaxUint64 {
		x.messages = max(s.ready(), messages) - messages
	}
	if bytes != math.MaxUint64 {
		x.bytes = max(s.countReadyBytes(), bytes) - bytes
	}
	return x
}

// raiseSurplus makes room for all ready messages.
func (s *State) raiseSurplus() {
	x := s.excess()
	s.surplus = surplus{max(s.surplus.messages, x.messages), max(s.surplus.bytes, x.bytes)}
}

// lowerSurplus gives up the surplus that is no longer needed. Unsettled messages keep their room, because they may
// return.
func (s *State) lowerSurplus() {
	held := s.subs.unsettled
	most, _ := s.policy.maxLength()
	s.surplus.messages = min(s.surplus.messages, max(s.ready()+held, most)-most)
	if held == 0 {
		s.surplus.bytes = min(s.surplus.bytes, s.excess().bytes)
	}
}

func (x *surplus) write(add addValue) {
	if *x != (surplus{}) {
		add(varint.Append(nil, x.messages, x.bytes))
	}
}

func (r *Restorer) surplus(d *decoder) string {
	before := r.s.surplus
	if r.s.surplus = (surplus{d.Uint(), d.Uint()}); before != (surplus{}) || r.s.surplus == (surplus{}) {
		return "it is 0 or repeated"
	}
	return ""
}
