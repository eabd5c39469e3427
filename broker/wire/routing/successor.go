package routing

// Successor returns the queue to which a hash now gives a message in place of the queue former. The message has come
// from an exchange. ok is false unless both ways from the hashing exchange end in one queue each, and the successor has
// an owner. It is also false if the message reaches one of the two in another way.
func (t *Table) Successor(exchange, former uint64, m Message) (_ Target, ok bool) {
	start := t.byUID[exchange]
	if start == nil {
		return Target{}, false
	}
	m.Absent = func(uid uint64) bool { return uid == former }
	var next []Target
	others := make(map[uint64]bool) // all that the other ways reach
	for pending := []uint32{start.id}; len(pending) > 0; pending = pending[1:] {
		v := t.vertices.items[pending[0]]
		if others[v.UID] {
			continue
		}
		others[v.UID] = true
		switch {
		case !v.Exchange:
		case next == nil && v.matcher.typ.Hashes() && t.hasWayOnlyTo(v, former, &m):
			next = t.route(nil, v, &m)
		default:
			pending = t.appendNext(pending, v, &m, false)
		}
	}
	if len(next) != 1 || next[0].UID == former || next[0].Ownerless || others[next[0].UID] || others[former] {
		return Target{}, false
	}
	return next[0], true
}

// hasWayOnlyTo reports whether one binding of an exchange would lead a message to a queue, and to no other.
func (t *Table) hasWayOnlyTo(v *vertex, queue uint64, m *Message) bool {
	var one [1]Target
	for b := range v.outgoing.all() {
		if reached := t.route(one[:0], b.target, m); len(reached) == 1 && reached[0].UID == queue {
			return true
		}
	}
	return false
}
