package control

// HistoryMax is the number of changes kept for watches.
const HistoryMax = 4096

// Event says what became of a resource.
type Event string

// The events.
const (
	Added    Event = "added"
	Modified Event = "modified"
	Deleted  Event = "deleted"
)

// history holds the latest changes, oldest first. It is kept only in memory, so it is empty after a restart.
type history struct {
	list  []Change // a ring once it is full
	first int      // of the oldest
	floor uint64   // version of the newest change that was evicted
	index uint64   // of the entry that is being applied
	fresh []Change // of that entry
}

// add records a change of the entry that is being applied.
func (h *history) add(c Change) { h.fresh = append(h.fresh, c) }

// bumpVersion gives a modified resource the version of this entry, and records the change.
func (h *history) bumpVersion(o object) {
	o.meta.ResourceVersion = h.index
	h.record(Modified, o)
}

// record adds a change of a resource to the history.
func (h *history) record(e Event, o object) {
	c := Change{Version: h.index, Event: e, Kind: o.kind(), Name: o.meta.Name, UID: o.meta.UID}
	r := o.result(false, nil)
	c.Queue, c.Connector, c.Node = r.Queue, r.Connector, r.Node
	if o.queue.isPool() {
		c = Change{Version: h.index, Event: e, Kind: KindPool, Name: o.queue.PoolName(), UID: c.UID}
		c.Pool = new(o.queue.AsPool())
	}
	h.add(c)
}

// end finishes an entry. Several changes to one resource are merged: the last state wins, and an Added stays an Added.
func (h *history) end() {
	var list []Change
	type resource struct {
		uid  uint64
		name string // of a definition, because one entry can make several
	}
	index := make(map[resource]int) // in list
	for _, c := range h.fresh {
		key := resource{uid: c.UID}
		if c.Kind == KindDefinition {
			key.name = c.Name
		}
		if at, ok := index[key]; ok {
			if c.Event == Modified {
				c.Event = list[at].Event
			}
			list[at] = c
			continue
		}
		index[key] = len(list)
		list = append(list, c)
	}
	clear(h.fresh)
	h.fresh = h.fresh[:0]
	for i, c := range list {
		c.More = i < len(list)-1
		h.push(c)
	}
}

func (h *history) push(c Change) {
	if len(h.list) < HistoryMax {
		h.list = append(h.list, c)
		return
	}
	h.floor = h.list[h.first].Version
	h.list[h.first] = c
	h.first = (h.first + 1) % HistoryMax
}

func (h *history) at(i int) *Change { return &h.list[(h.first+i)%len(h.list)] }

// Changes returns up to most changes after a version, oldest first. It exceeds most rather than split the changes of
// one entry. It returns false if some of them were evicted; the watcher must then list again.
func (s *State) Changes(after uint64, most int) ([]Change, bool) {
	h := &s.history
	if after < h.floor {
		return nil, false
	}
	// Versions rise along the ring.
	lo, hi := 0, len(h.list)
	for lo < hi {
		if mid := (lo + hi) / 2; h.at(mid).Version <= after {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	var list []Change
	for ; lo < len(h.list); lo++ {
		c := h.at(lo)
		if len(list) >= max(most, 1) && !list[len(list)-1].More {
			break
		}
		list = append(list, *c)
		if c.Pool != nil {
			pool := *c.Pool
			pool.Status.Queues = len(s.index.pooled.members[c.Name]) // that number changes no version
			list[len(list)-1].Pool = &pool
		}
	}
	return list, true
}

// Oldest returns the smallest version that Changes accepts.
func (s *State) Oldest() uint64 { return s.history.floor }
