package main

import (
	"errors"
	"io"
	"math/rand/v2"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// oracle checks evidence (Q8) against the disks as a power cut would leave them at this moment.
type oracle struct {
	*cluster
	images uint64 // opened so far
}

// image is a copy of one disk after a power cut that kept nothing unflushed. It is valid until the disk changes.
type image struct {
	incarnation uint64
	ops         int
	store       *wal.Store
	logs        map[raftstore.GroupID]*wal.Log
}

func (o *oracle) imageOf(n *node) *image {
	ops := 0
	if n.up {
		ops = n.fs.Ops()
	}
	if n.image.store != nil && n.image.incarnation == n.incarnation && n.image.ops == ops {
		return &n.image
	}
	o.images++
	n.image = image{incarnation: n.incarnation, ops: ops, logs: map[raftstore.GroupID]*wal.Log{}}
	disk := n.disk.Clone()
	disk.SetCapacity(0)
	disk.PowerCut(memfs.KeepNone, nil)
	root, err := disk.OpenDir("/")
	if err == nil {
		fl := fsync.NewFlusher(fsync.Options{Root: root, Strategy: fsync.Files})
		n.image.store, err = wal.OpenStore(disk, dataDir, wal.Options{
			Flusher: fl, Boot: segment.Boot(disk.BootID()), SegmentBytes: segmentBytes,
			Rand: rand.NewChaCha8([32]byte{byte(n.id)}),
		})
	}
	if err != nil {
		o.fail("Q8 %v, if its power were cut now: %v", n, err)
	}
	return &n.image
}

func (o *oracle) logOf(n *node, g raftstore.GroupID) *wal.Log {
	m := o.imageOf(n)
	if log, ok := m.logs[g]; ok || m.store == nil {
		return log
	}
	var log *wal.Log
	ok, err := m.store.HasLog(g)
	if ok && err == nil {
		log, err = m.store.OpenLog(g)
	}
	if err != nil {
		o.fail("Q8 %v g%d, if its power were cut now: %v", n, g, err)
		return nil
	}
	m.logs[g] = log
	return log
}

// prove fails the run unless n disks hold an entry and its bodies, flushed. what names the claim that r has made.
func (o *oracle) prove(r *replica, n int, entry wal.Mark, what string) {
	o.stats.proofs++
	var on []raftstore.NodeID
	for _, other := range o.nodes {
		if other.logs[r.id] && o.holds(other, r.id, entry) {
			if on = append(on, other.id); len(on) == n {
				return
			}
		}
	}
	// A leader that was paused, and does not know of its successor, may count replicas that have been removed since. So
	// may the leader of a deleted queue, whose replicas are removed without a membership change.
	held := len(on)
	if l := o.check.ledger(r.id); l.lastTerm > r.ledTerm || l.deleted {
		for _, end := range l.removed {
			if end >= entry.Index {
				held++
			}
		}
	}
	if held < n {
		o.fail("Q8 %v: the %s says that %d disks hold entry %d of term %d, and only those of %v do",
			r, what, n, entry.Index, entry.Term, on)
	}
}

// proveHeld proves every count of replicas in a leader's marks.
func (o *oracle) proveHeld(r *replica, m *raftstore.Marks) {
	for k := raftstore.MaxVoters; k > 0; k-- {
		i := m.Held[k-1]
		if sum, ok := o.check.ledger(r.id).entries[i]; ok && (k == raftstore.MaxVoters || m.Held[k] != i) {
			o.prove(r, k, wal.Mark{Term: sum.term, Index: i}, "watermark")
		}
	}
}

// removing records the end of a log before its node removes it.
func (o *oracle) removing(n *node, g raftstore.GroupID) {
	if !n.logs[g] {
		return
	}
	if log := o.logOf(n, g); log != nil {
		l := o.check.ledger(g)
		l.removed = append(l.removed, log.Last().Index)
	}
	n.image = image{}
}

// holds reports whether a disk has an entry and its bodies. An older image of the same incarnation is tried first,
// because opening a new one is expensive.
func (o *oracle) holds(n *node, g raftstore.GroupID, m wal.Mark) bool {
	if log := n.image.logs[g]; log != nil && n.image.incarnation == n.incarnation && o.inLog(n, g, log, m) {
		return true
	}
	return o.inLog(n, g, o.logOf(n, g), m)
}

// inLog reports whether a log has an entry and its bodies.
func (o *oracle) inLog(n *node, g raftstore.GroupID, log *wal.Log, m wal.Mark) bool {
	if log == nil || log.Last().Index < m.Index {
		return false
	}
	term, err := log.Term(m.Index)
	if errors.Is(err, wal.ErrTrimmed) {
		return true // a snapshot has taken its place
	}
	if err != nil || term != m.Term {
		return false
	}
	list, err := log.Entries(m.Index, m.Index+1, 1<<20)
	if errors.Is(err, wal.ErrTrimmed) {
		return true
	}
	if err == nil && len(list) == 1 && list[0].Type == segment.EntryNormal {
		err = segment.EachCommit(list[0].Data, func(c segment.Commit) error { return onDisk(log, c) })
	}
	if err != nil {
		o.note("%v g%d entry %d, if its power were cut now: %v", n, g, m.Index, err)
		return false
	}
	return true
}

// onDisk returns an error unless the log has a sound body for c, or a tombstone that says it was settled.
func onDisk(log *wal.Log, c segment.Commit) error {
	r, err := log.OpenBody(c)
	if errors.Is(err, wal.ErrAbsent) {
		if ok, herr := log.Holds(c); ok || herr != nil {
			return herr
		}
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r)
	return errors.Join(err, r.Close())
}
