package archive

import (
	"encoding/json"
	"slices"
	"sort"
)

// Copies says which dead messages of a queue had reached one of their targets. A restore does not send them there
// again.
type Copies struct {
	Target  string `json:"target"` // the name of a queue
	Offsets Ranges `json:"offsets"`
}

// copiesPerRecord limits the ranges of a record, so that it stays below payloadMax.
const copiesPerRecord = 4096

// Copies writes which messages of the current queue a target has. It follows EndQueue, once for each target.
func (w *Writer) Copies(c Copies) error {
	for some := range slices.Chunk(c.Offsets, copiesPerRecord) {
		payload, err := json.Marshal(Copies{c.Target, some})
		if err != nil {
			return err
		}
		if err := w.write(kindCopies, payload); err != nil {
			return err
		}
	}
	return nil
}

func (v *verifier) copies(r record) error {
	var c Copies
	if json.Unmarshal(r.payload, &c) != nil || !isName(c.Target) {
		return r.damaged("a list of copies is invalid")
	}
	q := v.queue
	if n := len(q.Copies); n == 0 || q.Copies[n-1].Target != c.Target {
		q.Copies = append(q.Copies, Copies{Target: c.Target})
	}
	all := &q.Copies[len(q.Copies)-1].Offsets
	for _, some := range c.Offsets {
		if some.First >= some.End || some.First < all.end() {
			return r.damaged("a list of copies is out of order")
		}
		all.Add(some)
	}
	return nil
}

// Has reports whether the set has an offset.
func (s Ranges) Has(offset uint64) bool {
	i := sort.Search(len(s), func(i int) bool { return s[i].End > offset })
	return i < len(s) && s[i].First <= offset
}
