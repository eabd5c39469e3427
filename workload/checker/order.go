package checker

import (
	"cmp"
	"maps"
	"slices"
)

// ordering holds the messages of each producer id and each stream. It checks Order and classifies losses.
type ordering struct {
	*scope
	streams map[string][]*message
	changed bool // a message was added or located since the last check
}

func (o *ordering) add(m *message) {
	if m.stream != "" {
		o.streams[m.stream] = append(o.streams[m.stream], m)
	}
}

// names returns the names of the streams, and sorts each stream by sequence.
func (o *ordering) names() []string {
	for _, list := range o.streams {
		slices.SortStableFunc(list, func(a, b *message) int { return cmp.Compare(a.Seq, b.Seq) })
	}
	return slices.Sorted(maps.Keys(o.streams))
}

// check checks the order of all known positions. excused reports whether a message may be absent without a trace.
func (o *ordering) check(excused func(*message) bool) {
	if !o.changed {
		return
	}
	o.changed = false
	for _, name := range o.names() {
		var last, skipped *message
		for _, m := range o.streams[name] {
			if m.gapless && len(m.places) == 0 && !m.alwaysRefused() && !excused(m) {
				skipped = m
			}
			if len(m.places) == 0 || m.sends > 1 || m.routed {
				continue // a resent message may be stored after later ones, and a resend by the client may add a copy
			}
			o.checked(Order)
			if skipped != nil {
				o.violate(Order, append(m.shown(), skipped.shown()...), "%v is stored, but %v, which was sent before it on "+
					"the same connection, is not", m, skipped)
			}
			if last != nil && last.first().offset >= m.first().offset && !o.mayForget(last, last.first().at) &&
				!last.resentAfter(m) {
				o.violate(Order, append(m.shown(m.first().mark), last.shown(last.first().mark)...),
					"%v is at %v, but %v, which was sent before it, is at %v", m, m.first(), last, last.first())
			}
			last = m
		}
	}
}

// resentAfter reports whether the client has sent m again by itself, after a limit refused it and next was stored. The
// history does not record such a send. A later term shows it, because a stream ends with its term.
func (m *message) resentAfter(next *message) bool {
	return m.Producer != "" && m.limited && m.first().term > next.first().term
}

// prune forgets messages. Lost ones are kept for the report.
func (o *ordering) prune(pruned map[*message]bool) {
	for name, list := range o.streams {
		o.streams[name] = slices.DeleteFunc(list, func(m *message) bool { return pruned[m] && !m.lost })
	}
	maps.DeleteFunc(o.streams, func(_ string, list []*message) bool { return len(list) == 0 })
}

// losses classifies each producer's lost messages by their position among its confirmed survivors.
func (o *ordering) losses() (all []Losses) {
	for _, name := range o.names() {
		list := o.streams[name]
		survives := func(m *message) bool { return m.confirmed && !m.lost }
		first, last := slices.IndexFunc(list, survives), len(list)-1
		for last >= 0 && !survives(list[last]) {
			last--
		}
		lost := Losses{Queue: o.Queue, Producer: name, Parts: make(map[Part]int)}
		for i, m := range list {
			if m.allowed {
				lost.Allowed++
			}
			switch {
			case !m.lost:
			case first < 0:
				lost.Parts[Whole]++
			case i < first:
				lost.Parts[Prefix]++
			case i > last:
				lost.Parts[Suffix]++
			default:
				lost.Parts[Middle]++
			}
		}
		if len(lost.Parts) > 0 {
			all = append(all, lost)
		}
	}
	return all
}
