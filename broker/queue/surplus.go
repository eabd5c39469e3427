package queue

import "weida/internal/varint"

// surplus is how far a restore has filled the queue beyond Policy.MaxLength and Policy.MaxLengthBytes. A backup of a
// full queue exceeds them, because its unsettled messages are restored as ready. Only a restored message raises the
// surplus. It falls as the queue gets shorter.
type surplus struct{ messages, bytes uint64 }

// excess returns how far the ready messages exceed the bounds of the policy.
func (s *State) excess() (x surplus) {
	if most := s.policy.MaxLength; most != 0 {
		x.messages = max(s.ready(), most) - most
	}
	if most := s.policy.MaxLengthBytes; most != 0 {
		x.bytes = max(s.countReadyBytes(), most) - most
	}
	return x
}

// lowerSurplus gives up the surplus that is no longer needed. Unsettled messages keep their room, because they may
// return.
func (s *State) lowerSurplus() {
	x, held, most := s.excess(), s.subs.unsettled, s.policy.MaxLength
	if most != 0 {
		x.messages = max(s.ready()+held, most) - most
	}
	s.surplus.messages = min(s.surplus.messages, x.messages)
	if held == 0 {
		s.surplus.bytes = min(s.surplus.bytes, x.bytes)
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
