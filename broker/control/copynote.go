package control

import (
	"cmp"
	"slices"

	"weida/broker/control/feature"
	"weida/internal/varint"
)

const numberCopyNote = 51

// CopyNote says that a node confirms copies which some exclusive queues have not stored. It stays until that node
// clears it, or until its queue is removed. It needs cluster version 11.
type CopyNote struct {
	Node        uint64 // the number of the node that has the copies
	Incarnation uint64 // of that node
	ID          uint64 // tells the notes of one incarnation apart, so that a late Clear removes no later note
	Queues      []uint64
	Clear       bool // the queues have stored all those copies
}

// noteRow is the note of one queue.
type noteRow struct{ queue, node, incarnation, id uint64 }

func compareNoteRows(a, b noteRow) int {
	return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.node, b.node), cmp.Compare(a.incarnation, b.incarnation),
		cmp.Compare(a.id, b.id))
}

// CopyNotes returns the notes that are not cleared. Each has one queue.
func (s *State) CopyNotes() (list []CopyNote) {
	for _, r := range s.notes {
		list = append(list, CopyNote{Node: r.node, Incarnation: r.incarnation, ID: r.id, Queues: []uint64{r.queue}})
	}
	return list
}

// NodesWithNote returns the numbers of the nodes that have a note for the queue with a uid.
func (s *State) NodesWithNote(uid uint64) (nodes []uint64) {
	i, _ := slices.BinarySearchFunc(s.notes, noteRow{queue: uid}, compareNoteRows)
	for ; i < len(s.notes) && s.notes[i].queue == uid; i++ {
		nodes = append(nodes, s.notes[i].node)
	}
	return slices.Compact(nodes)
}

// note applies a CopyNote. It changes no resource.
func (s *State) note(c *CopyNote) Result {
	var r requirement
	r.add(true, "a note of kept copies needs", feature.CopyNotes)
	if err := r.check(KindCluster, "", s.ClusterVersion()); err != nil {
		return Result{Err: err}
	}
	for _, uid := range c.Queues {
		row := noteRow{uid, c.Node, c.Incarnation, c.ID}
		switch i, found := slices.BinarySearchFunc(s.notes, row, compareNoteRows); {
		case c.Clear && found:
			s.notes = slices.Delete(s.notes, i, i+1)
		case !c.Clear && !found && s.isExclusive(uid):
			s.notes = slices.Insert(s.notes, i, row)
		}
	}
	if len(s.notes) == 0 {
		s.notes = nil
	}
	return Result{}
}

func (s *State) isExclusive(uid uint64) bool {
	q := s.findUID(KindQueue, uid).queue
	return q != nil && q.Spec.IsExclusive()
}

// dropNotes removes the notes of a queue.
func (s *State) dropNotes(uid uint64) {
	s.notes = slices.DeleteFunc(s.notes, func(r noteRow) bool { return r.queue == uid })
	if len(s.notes) == 0 {
		s.notes = nil
	}
}

func (c *CopyNote) append(b []byte) []byte {
	b = varint.AppendBool(varint.Append(append(b, numberCopyNote), c.Node, c.Incarnation, c.ID), c.Clear)
	return varint.Append(varint.Append(b, uint64(len(c.Queues))), c.Queues...)
}

func (d *decoder) note() *CopyNote {
	c := &CopyNote{Node: d.Uint(), Incarnation: d.Uint(), ID: d.Uint(), Clear: d.Bool()}
	for range d.count(1) {
		c.Queues = append(c.Queues, d.Uint())
	}
	return c
}

func (s *State) writeNotes(add func([]byte)) {
	for _, r := range s.notes {
		add(varint.Append(nil, r.queue, r.node, r.incarnation, r.id))
	}
}

func (s *State) readNote(d *decoder) {
	row := noteRow{d.Uint(), d.Uint(), d.Uint(), d.Uint()}
	if n := len(s.notes); n > 0 && compareNoteRows(s.notes[n-1], row) >= 0 {
		d.Fail("the notes are out of order")
	}
	if s.findUID(KindQueue, row.queue).queue == nil {
		d.Fail("the queue is unknown")
	}
	s.notes = append(s.notes, row)
}
