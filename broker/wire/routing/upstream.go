package routing

import "iter"

// upstream yields the exchanges from which a message can reach a queue, through bindings and alternate exchanges.
func (t *Table) upstream(queue uint64) iter.Seq[*vertex] {
	return func(yield func(*vertex) bool) {
		start := t.byUID[queue]
		if start == nil {
			return
		}
		seen := idSet{size: len(t.vertices.items)}
		for pending := []*vertex{start}; len(pending) > 0; pending = pending[1:] {
			for _, source := range t.sourcesOf(pending[0]) {
				if !seen.add(source.id) {
					continue
				}
				if !yield(source) {
					return
				}
				pending = append(pending, source)
			}
		}
	}
}

func (t *Table) sourcesOf(v *vertex) (sources []*vertex) {
	for b := range v.incoming.all() {
		sources = append(sources, b.source)
	}
	if v.Exchange {
		for _, e := range t.exchanges {
			if e.Alternate == v.Name {
				sources = append(sources, e)
			}
		}
	}
	return sources
}

// Upstream returns the names of the exchanges from which a message can reach a queue.
func (t *Table) Upstream(queue uint64) (names []string) {
	for v := range t.upstream(queue) {
		names = append(names, v.Name)
	}
	return names
}

// IsBehindHash reports whether a message can reach a queue through an exchange that hashes.
func (t *Table) IsBehindHash(queue uint64) bool {
	for v := range t.upstream(queue) {
		if v.matcher.typ.Hashes() {
			return true
		}
	}
	return false
}
