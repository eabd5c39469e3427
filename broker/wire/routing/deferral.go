package routing

import (
	"slices"
	"strings"
	"sync"
)

// A table is read under a lock that every publisher of the node needs. Most messages take a few steps there. One that
// takes more, through many filters, patterns, keys or exchanges, is routed on a copy after the lock has been released.

// stepsMax limits the routing of a message with a Deferral. A step takes some tens of nanoseconds.
const stepsMax = 1 << 13

// limit begins a walk, which deferIfSpent ends.
func (m *Message) limit() { m.limited, m.steps = m.Deferral != nil, 0 }

// spend counts steps, and reports whether the walk may go on.
func (m *Message) spend(steps int) bool {
	m.steps += steps
	return !m.limited || m.steps <= stepsMax
}

// Deferral routes one message outside the table's lock. The zero value is ready. Its user repeats two steps until Run
// returns false: it routes the message under the lock, and then calls Run without the lock.
type Deferral struct{ job *job }

// job is the routing of a message on a copy.
type job struct {
	version     uint64 // of the table that was copied
	exchange    uint64
	key         string
	furtherKeys int
	table       func() *Table // nil once the job is done

	targets        []Target
	err            error
	wouldRoute     bool
	matchesNothing bool
}

// result returns the finished job of a message, or nil. d may be nil.
func (d *Deferral) result(exchange uint64, m *Message) *job {
	if d == nil || d.job == nil {
		return nil
	}
	if j := d.job; j.table == nil && j.exchange == exchange && j.key == m.Key && j.furtherKeys == len(m.FurtherKeys) {
		return j
	}
	return nil
}

// Pending reports whether Run has work.
func (d *Deferral) Pending() bool { return d.job != nil && d.job.table != nil }

// Run routes the message if that was deferred, and reports whether it was. The results of the attempt under the lock
// are then void, and the next attempt gets those of Run. Run uses the keys of that attempt.
func (d *Deferral) Run(m Message) bool {
	if !d.Pending() {
		d.job = nil
		return false
	}
	j := d.job
	t := j.table()
	m.Key, m.FurtherKeys, m.Deferral = j.key, m.FurtherKeys[:j.furtherKeys], nil
	j.targets, j.err = t.RouteMessage(nil, j.exchange, &m)
	j.wouldRoute = len(j.targets) > 0 || t.WouldRoute(j.exchange, &m)
	j.matchesNothing = !j.wouldRoute && MatchesNothing(t, j.exchange, &m)
	j.table = nil
	return true
}

// deferIfSpent ends a walk from an exchange. If that has run out of steps, it makes a job and returns true.
func (t *Table) deferIfSpent(start *vertex, m *Message) bool {
	spent := !m.spend(0)
	if m.limited = false; spent {
		m.Deferral.job = &job{
			exchange: start.UID, key: strings.Clone(m.Key), furtherKeys: len(m.FurtherKeys),
			version: t.version, table: t.copyFrom(start),
		}
	}
	return spent
}

// copies are those of one version of a table. The zero value is empty.
type copies struct {
	byExchange map[uint64]func() *Table
	size       int // their bindings and exchanges
}

// copyFrom returns a function that builds a table with all that an exchange leads to. Until the next change, later
// messages share that table.
func (t *Table) copyFrom(start *vertex) func() *Table {
	c := &t.copies
	if c.byExchange[start.UID] == nil {
		list := t.listFrom(start)
		size := len(list.exchanges) + len(list.bindings)
		if c.byExchange == nil || c.size+size > 2*(t.bindings+len(t.exchanges)) { // the copies of a chain overlap
			*c = copies{byExchange: make(map[uint64]func() *Table)}
		}
		c.size += size
		c.byExchange[start.UID] = sync.OnceValue(list.build)
	}
	return c.byExchange[start.UID]
}

// listing is a part of a table in a form that is quick to make. Of a binding's vertices, it reads only the End, which
// never changes.
type listing struct {
	exchanges []listedExchange
	bindings  []binding
	closed    []uint64
	ownerless []uint64
}

type listedExchange struct {
	End
	Options
	typ Type
}

func (t *Table) listFrom(start *vertex) *listing {
	list, seen := new(listing), idSet{size: len(t.vertices.items)}
	var pending []*vertex
	visit := func(v *vertex) {
		switch {
		case v == nil || !seen.add(v.id):
		case v.Exchange:
			pending = append(pending, v)
		case v.closed:
			list.closed = append(list.closed, v.UID)
		case t.ownerless[v.UID]:
			list.ownerless = append(list.ownerless, v.UID)
		}
	}
	for visit(start); len(pending) > 0; pending = pending[1:] {
		v := pending[0]
		list.exchanges = append(list.exchanges, listedExchange{v.End, v.Options, v.matcher.typ})
		list.bindings = slices.Grow(list.bindings, v.outgoing.len)
		for b := range v.outgoing.all() {
			list.bindings = append(list.bindings, *b)
			visit(b.target)
		}
		visit(t.exchanges[v.Alternate])
	}
	return list
}

func (list *listing) build() *Table {
	t := new(Table)
	for _, e := range list.exchanges {
		t.AddExchange(e.Name, e.UID, e.typ)
		t.Configure(e.UID, e.Options)
	}
	for i := range list.bindings {
		t.Put(list.bindings[i].export())
	}
	for _, uid := range list.closed {
		t.CloseQueue(uid)
	}
	for _, uid := range list.ownerless {
		t.SetOwnerless(uid, true)
	}
	return t
}
