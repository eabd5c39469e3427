package checker

import (
	"cmp"
	"slices"
)

// replicas compares the dumps of each group with each other. It checks Agreement.
type replicas struct {
	*findings
	groups map[uint64]*group
	open   map[dumpID]*dump // dumps that have not ended
}

// group remembers each entry and state as the first disk that had it showed it.
type group struct {
	entries   map[entryID]*dumpedEntry
	committed map[uint64]*dumpedEntry  // by index
	states    map[entryID]*dumpedState // by last entry
	dumps     disks
}

type entryID struct{ index, term uint64 }

type dumpedEntry struct {
	*Entry
	taken Time
	mark
}

type dumpedState struct {
	*DumpEnd
	mark
}

type dumpID struct {
	node  string
	group uint64
}

// dump is one group on one disk.
type dump struct {
	*Dump
	end     *DumpEnd
	taken   Time
	mark    mark
	entries []*dumpedEntry    // until the dump ends
	intact  map[uint64]Stored // messages in the log that have a body or a tombstone, by offset
}

func (r *replicas) begin(e *Dump) {
	id := dumpID{e.Node, e.Group}
	if r.checked(Form); r.open[id] != nil {
		r.violate(Form, nil, "a dump of group %d on %s starts within another", e.Group, e.Node)
	}
	r.open[id] = &dump{Dump: e, taken: cmp.Or(e.Taken, r.now()), mark: r.here(), intact: make(map[uint64]Stored)}
	if r.groups[e.Group] == nil {
		r.groups[e.Group] = &group{
			entries: make(map[entryID]*dumpedEntry), committed: make(map[uint64]*dumpedEntry),
			states: make(map[entryID]*dumpedState),
		}
	}
}

func (r *replicas) entry(e *Entry) {
	d := r.open[dumpID{e.Node, e.Group}]
	if d == nil {
		r.violate(Form, nil, "an entry of group %d on %s is outside a dump", e.Group, e.Node)
		return
	}
	r.report.Counted.Entries++
	r.checked(Agreement)
	g, id, entry := r.groups[e.Group], entryID{e.Index, e.Term}, &dumpedEntry{e, d.taken, r.here()}
	if was := g.entries[id]; was == nil {
		g.entries[id] = entry
	} else if was.Sum != e.Sum {
		r.violate(Agreement, []mark{was.mark}, "group %d: entry %d of term %d differs between %s and %s", e.Group, e.Index,
			e.Term, was.Node, e.Node)
	}
	d.entries = append(d.entries, entry)
	for _, s := range e.Adds {
		if !slices.Contains(e.Missing, s.Offset) {
			d.intact[s.Offset] = s
		}
	}
}

// end ends a dump and returns the messages of its committed entries. mayRewind is that of the group's queue.
func (r *replicas) end(e *DumpEnd, mayRewind func(since Time) bool) (committed []Stored) {
	id := dumpID{e.Node, e.Group}
	d, g := r.open[id], r.groups[e.Group]
	if d == nil {
		r.violate(Form, nil, "a dump of group %d on %s ends but was not started", e.Group, e.Node)
		return nil
	}
	delete(r.open, id)
	r.report.Counted.Dumps++
	for _, s := range d.entries {
		if s.Index > e.Commit {
			break
		}
		r.checked(Agreement)
		// A single replica commits an entry when it is written, so a power cut can undo it.
		if was := g.committed[s.Index]; was == nil || was.Term != s.Term && mayRewind(was.taken) {
			g.committed[s.Index] = s
		} else if was.Term != s.Term {
			r.violate(Agreement, []mark{was.mark, s.mark}, "group %d: entry %d is committed with term %d on %s and with "+
				"term %d on %s", e.Group, s.Index, was.Term, was.Node, s.Term, s.Node)
			continue
		}
		committed = append(committed, s.Adds...)
	}
	d.end, d.entries, g.dumps = e, nil, append(g.dumps, d)
	if e.State != (Digest{}) {
		r.checked(Agreement)
		last := entryID{e.Last, e.LastTerm}
		if was := g.states[last]; was == nil {
			g.states[last] = &dumpedState{e, r.here()}
		} else if was.State != e.State {
			r.violate(Agreement, []mark{was.mark}, "group %d: the state after entry %d differs between %s and %s", e.Group,
				e.Last, was.Node, e.Node)
		}
	}
	return committed
}

// take removes and returns the finished dumps of a group, after checking that the idle ones end at the same entry.
func (r *replicas) take(id uint64) disks {
	dumps := r.groups[id].dumps
	r.groups[id].dumps = nil
	var first *dump
	for _, d := range dumps {
		if !d.Idle {
			continue
		}
		r.checked(Agreement)
		if first = cmp.Or(first, d); d.end.Last != first.end.Last || d.end.Next != first.end.Next {
			r.violate(Agreement, []mark{first.mark, d.mark}, "group %d was idle, but %s ends at entry %d and offset %d, and "+
				"%s at entry %d and offset %d", id, first.Node, first.end.Last, first.end.Next, d.Node, d.end.Last, d.end.Next)
		}
	}
	return dumps
}

// disks are finished dumps of one group.
type disks []*dump

// checkHeld checks that as many disks hold m as its evidence says. replicas is the queue's replication factor, or 0.
// removable means that m may have left the queue.
func (list disks) checkHeld(q *scope, m *message, replicas int, removable bool) {
	for _, c := range m.claims {
		list.checkClaim(q, m, c, replicas, removable)
	}
}

// checkClaim compares one answer with the dumps that were taken after it. A repeated publish may report more replicas
// than an earlier dump shows.
func (list disks) checkClaim(q *scope, m *message, c claim, replicas int, removable bool) {
	for _, at := range []DumpAt{AtStop, AtKill, AtPowerCut} {
		holding, dumped := 0, 0
		for _, d := range list {
			if d.At == at && d.taken >= c.answered {
				if dumped++; d.holds(m, removable) {
					holding++
				}
			}
		}
		if dumped == 0 {
			continue
		}
		holding += max(0, replicas-dumped) // a replica that was not dumped may hold it
		// A power cut may take what was only written.
		if list.enough(q, m, "flushed", c.flushed.n, holding+q.faults.hit(c.flushed.since, false), at) && at != AtPowerCut {
			list.enough(q, m, "written", c.written.n, holding+q.faults.hit(c.written.since, true), at)
		}
	}
}

// enough checks one level of persistence. have includes the disks that a fault may have taken m from.
func (list disks) enough(q *scope, m *message, level string, want, have int, at DumpAt) bool {
	if want > 0 {
		q.checked(Held)
	}
	if have < want {
		shown := m.shown(m.first().mark)
		for _, d := range list {
			shown = append(shown, d.mark)
		}
		q.violate(Held, shown, "%v was confirmed as %s on %d replicas, but %d disks hold it after a %s", m, level, want, have,
			at)
	}
	return have >= want
}

// holds reports whether the disk has m, or had it until it was removed from the queue.
func (d *dump) holds(m *message, removable bool) bool {
	p := m.first()
	if s, ok := d.intact[p.offset]; ok {
		return s.Term == p.term && s.Message == m.Message
	}
	inSnapshot := func(h Run) bool { return p.offset >= h.Offset && p.offset < h.Offset+h.Count }
	return p.offset < d.Next && (removable || slices.ContainsFunc(d.Held, inSnapshot))
}
