package routing

import "slices"

// Successor returns the queue to which a hash now gives a message in place of the queue former. The message has come
// from an exchange. ok is false unless both ways from the hashing exchange end in one queue each, and the successor has
// an owner. It is also false if the message reaches former without a hash.
func (t *Table) Successor(exchange, former uint64, m Message) (_ Target, ok bool) {
	m.Absent = func(uid uint64) bool { return uid == former }
	isFormer := func(to Target) bool { return to.UID == former }
	reached, err := t.RouteMessage(nil, exchange, &m)
	if err != nil || slices.ContainsFunc(reached, isFormer) {
		return Target{}, false
	}
	seen := idSet{size: len(t.vertices.items)}
	for pending := []uint32{t.byUID[exchange].id}; len(pending) > 0; pending = pending[1:] {
		v := t.vertices.items[pending[0]]
		if !v.Exchange || !seen.add(v.id) {
			continue
		}
		if v.matcher.typ.Hashes() && t.hasWayOnlyTo(v, former, &m) {
			next, _ := t.route(nil, v, &m) // it has reached no more queues from the start
			if len(next) != 1 || next[0].Ownerless {
				return Target{}, false
			}
			return next[0], true
		}
		pending = t.appendNext(pending, v, &m, false)
	}
	return Target{}, false
}

// hasWayOnlyTo reports whether one binding of an exchange would lead a message to a queue, and to no other.
func (t *Table) hasWayOnlyTo(v *vertex, queue uint64, m *Message) bool {
	var one [1]Target
	for b := range v.outgoing.all() {
		if reached, _ := t.route(one[:0], b.target, m); len(reached) == 1 && reached[0].UID == queue {
			return true
		}
	}
	return false
}
