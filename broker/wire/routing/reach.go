package routing

import "slices"

// Routing refuses no message for the number of its queues, because that would stop all of them. TargetsMax is checked
// when a binding is added. Not every key and header can be tried, so the check takes its messages from the bindings.

const (
	// samplesMax is how many bindings of each list give a message. A key with a large share of them is among those.
	samplesMax = 8
	// startsMax is how many exchanges those messages are routed from.
	startsMax = 16
)

// Overreaches reports whether some new bindings of an exchange, which must exist, would take a message beyond
// TargetsMax queues. It returns the routing key of that message.
func (t *Table) Overreaches(source uint64, added []Binding) (key string, found bool) {
	if t.bindings+len(added) <= TargetsMax || len(added) == 0 {
		return "", false
	}
	starts := []*vertex{t.byUID[source]}
	for v := range t.upstream(source) {
		starts = append(starts, v)
		if len(starts) == startsMax {
			break
		}
	}
	with := addition{t.byUID[source], added, &matcher{typ: t.byUID[source].matcher.typ}}
	for i, b := range added {
		with.matcher.add(b.ID(), uint32(i))
	}
	for _, id := range t.sampleIDs(starts, sample(added)) {
		m := messageFor(id)
		for _, v := range starts {
			if n := t.reach(v, m, with); n > TargetsMax && n > t.reach(v, m, addition{}) {
				return m.Key, true
			}
		}
	}
	return "", false
}

// addition is some bindings that the table does not have yet. The zero value has none.
type addition struct {
	source   *vertex
	bindings []Binding
	matcher  *matcher // its ids are indexes of bindings
}

// sample returns up to samplesMax items, evenly spread.
func sample[T any](list []T) (some []T) {
	for i := 0; i < len(list); i += (len(list) + samplesMax - 1) / samplesMax {
		some = append(some, list[i])
	}
	return some
}

// sampleIDs returns the distinct IDs of some new bindings, and of some that lead from exchanges or lie behind those.
func (t *Table) sampleIDs(exchanges []*vertex, added []Binding) (ids []string) {
	visit := func(target End) {
		if v := t.byUID[target.UID]; target.Exchange && !slices.Contains(exchanges, v) {
			exchanges = append(exchanges, v)
		}
	}
	for _, b := range added {
		ids = append(ids, b.ID())
		visit(b.Target)
	}
	for i := 0; i < len(exchanges); i++ {
		v := exchanges[i]
		for _, chunk := range sample(v.outgoing.chunks) {
			if v.matcher.typ != Fanout && !v.matcher.typ.Hashes() {
				ids = append(ids, chunk[0].key)
			}
		}
		for b := range t.From(v.UID, End{Exchange: true}, "") {
			if len(exchanges) >= 2*startsMax {
				break
			}
			visit(b.Target)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}

// messageFor returns a message that the binding with an ID matches. A wildcard matches itself as a word.
func messageFor(id string) *Message {
	key, filter := SplitID(id)
	_, headers := filter.Parts()
	return &Message{Key: key, Header: func(name string) (string, bool) {
		value, ok := headers[name]
		return value, ok
	}}
}

// reach counts the queues that a message would reach from an exchange.
func (t *Table) reach(start *vertex, m *Message, with addition) (queues int) {
	seen, unbound := idSet{size: len(t.vertices.items)}, make(map[uint64]bool)
	for pending := []uint32{start.id}; len(pending) > 0; {
		v := t.vertices.items[pending[len(pending)-1]]
		pending = pending[:len(pending)-1]
		var matched []uint32
		if v == with.source && !v.matcher.typ.Hashes() { // a hash goes on choosing one target
			matched = with.matcher.appendMatches(nil, m)
		}
		switch {
		case v.closed || !seen.add(v.id):
		case !v.Exchange:
			queues++
		case len(matched) == 0:
			pending = t.appendNext(pending, v, m, true)
		default:
			pending = t.appendMatches(pending, v, v.matcher, m)
			for _, i := range matched {
				if uid := with.bindings[i].Target.UID; t.byUID[uid] == nil {
					unbound[uid] = true
				} else {
					pending = append(pending, t.byUID[uid].id)
				}
			}
		}
	}
	return queues + len(unbound)
}
