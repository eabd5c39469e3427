package main

import (
	"errors"
	"io"
	"slices"

	"weida/broker/wire"
	"weida/internal/lists"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// oracle checks evidence (Q8) against the disks: flushed evidence as a power cut would leave them at this moment, and
// written evidence as they read now.
//
// It opens copies of the disks. A node that has lost power counts only until the leader's node learns that it is down.
// To be quick, a written run proves one answer in four.
type oracle struct {
	*cluster
	opened uint64 // images so far
}

// claim says that some disks hold an entry and its bodies.
type claim struct {
	what    string
	disks   int
	entry   wal.Mark
	flushed bool
	// current says that the claim counts only peers that its node believes to be connected. Otherwise it may repeat
	// what was true earlier.
	current bool
}

// proveEvidence proves a sample of the confirmations.
func (o *oracle) proveEvidence(r *replica, m *message, c confirmation, entry wal.Mark) {
	if o.o.proveEvery > 0 && !o.chance(o.o.proveEvery) {
		return
	}
	flushed := c.evidence.Persistence == wire.Flushed
	if !flushed && c.evidence.Replicas > 1 {
		o.stats.rule(writtenEvidence)
	}
	o.prove(r, claim{"evidence of " + m.String(), int(c.evidence.Replicas), entry, flushed, !c.below && r.leads()})
}

// proveHeld proves every count of replicas in a leader's marks.
func (o *oracle) proveHeld(r *replica, m *raftstore.Marks) {
	l := o.check.ledger(r.id)
	for k := raftstore.MaxVoters; k > 0 && !o.check.outdated(r); k-- {
		i := m.Held[k-1]
		if sum, ok := l.entries[i]; ok && (k == raftstore.MaxVoters || m.Held[k] != i) {
			o.prove(r, claim{"watermark", k, wal.Mark{Term: sum.term, Index: i}, !l.isWritten(i), true})
		}
	}
}

// prove fails the run unless a claim that r has made is true.
func (o *oracle) prove(r *replica, c claim) {
	o.stats.proofs++
	var on []raftstore.NodeID
	g := r.first.id
	for _, other := range o.nodes {
		if other.logs[g] && (o.holds(other, g, c) || !c.flushed && o.held(r, other, c) || o.heldBeforeLoss(other, g, c)) {
			if on = append(on, other.id); len(on) == c.disks {
				return
			}
		}
	}
	// A leader that was paused, and does not know of its successor, may count replicas that have been removed since. So
	// may the leader of a deleted queue, whose replicas are removed without a membership change.
	held := len(on)
	if l := o.check.ledger(g); l.lastTerm > r.ledTerm || l.deleted {
		held += lists.Count(l.removed, func(end raftstore.Index) bool { return end >= c.entry.Index })
	}
	if held < c.disks {
		o.fail("Q8 %v: the %s says that %d disks hold entry %d of term %d (flushed: %v), and only those of %v do",
			r, c.what, c.disks, c.entry.Index, c.entry.Term, c.flushed, on)
	}
}

// removing records the end of a log before its node removes it.
func (o *oracle) removing(n *node, g raftstore.GroupID) {
	if !n.logs[g] {
		return
	}
	if log := o.logOf(o.imageOf(n, !o.o.written), g); log != nil {
		l := o.check.ledger(g)
		l.removed = append(l.removed, log.Last().Index)
	}
	n.images.flushed, n.images.written = nil, nil
}

// holds reports whether a disk has an entry and its bodies. An older image of the same incarnation is tried first,
// because opening a new one is expensive.
func (o *oracle) holds(n *node, g raftstore.GroupID, c claim) bool {
	if m := *n.images.latest(c.flushed); m != nil && m.incarnation == n.incarnation && o.inLog(n, g, m.logs[g], c.entry) {
		return true
	}
	return o.inLog(n, g, o.logOf(o.imageOf(n, c.flushed), g), c.entry)
}

// held reports whether a node had written an entry before it went down. That counts until r's node learns of it.
func (o *oracle) held(r *replica, n *node, c claim) bool {
	g := r.first.id
	for _, incarnation := range slices.Backward(sortedKeys(n.images.ended)) {
		believed := r.n.peers[n.id] && incarnation >= r.n.peerIncarnations[n.id]
		if (believed || !c.current) && o.inLog(n, g, o.logOf(n.images.ended[incarnation], g), c.entry) {
			return true
		}
	}
	return false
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
		o.note("%v g%d entry %d, in the oracle's image: %v", n, g, m.Index, err)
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
