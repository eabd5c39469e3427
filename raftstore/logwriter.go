package raftstore

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/staging"
	"weida/segment"
	"weida/wal"
)

// logWriter writes what raft wants stored, and holds back the messages that depend on it until it is durable.
//
//	MsgStorageAppend ─▶ prepare ─▶ writeBatch ─▶ finish ─▶ responses ─▶ flush ─▶ to the leader, or to raft itself
//	                                  └─▶ held, while the log cannot take it: to raft this is a slow disk
type logWriter struct {
	log       *wal.Log
	hard      hardState
	responses pendingResponses
	deferred  []*raftpb.Message // messages that wait for the hard state
	planned   plannedEntry      // the proposal that raft was just given
	held      []logAppend       // oldest first
	replaced  Index             // first entry of the log that a held append replaces; 0 for none
}

// plannedEntry is the entry that proposals became, from raft's Propose until it is appended.
type plannedEntry struct {
	index     Index // 0 for none
	term      Term
	app       *wal.Append // holds its bodies until prepare has run
	proposals int
}

// logAppend is one MsgStorageAppend, split into writes.
type logAppend struct {
	batches   []batch // not yet written
	truncate  Index   // first entry that it replaces; 0 for none
	last      Index   // 0 if it has no entries
	responses pendingResponse
	planned   plannedEntry  // if the entry was proposed here
	proposals []proposal    // of planned; set only once the append is held
	scratch   *batchScratch // holds the first batch until detach; may be nil
}

// batch is one write.
type batch struct {
	app     wal.Append
	entries []*raftpb.Entry
}

// batchScratch is a shard's memory for the first batch of an append, which is nearly always the only one.
type batchScratch [1]batch

// detach copies the unwritten batches out of the scratch memory.
func (a *logAppend) detach() {
	a.batches = slices.Clone(a.batches)
	for i := range a.batches {
		app := &a.batches[i].app
		app.Bodies, app.Large = slices.Clone(app.Bodies), slices.Clone(app.Large)
		app.Voids, app.Entries = slices.Clone(app.Voids), slices.Clone(app.Entries)
	}
}

// releaseScratch empties the scratch memory, so that it references no body or entry.
func (a *logAppend) releaseScratch() {
	if a.scratch == nil {
		return
	}
	app := &a.scratch[0].app
	clear(app.Bodies)
	clear(app.Entries)
	a.scratch[0] = batch{app: wal.Append{Bodies: app.Bodies[:0], Entries: app.Entries[:0]}}
}

// prepare splits a MsgStorageAppend into batches. Each entry is in the same batch as its bodies, which come from the
// planned proposal or from staging.
func (w *logWriter) prepare(m *raftpb.Message, staged *staging.Area, scratch *batchScratch) logAppend {
	a := logAppend{responses: pendingResponse{hard: w.hard.version, list: m.GetResponses()}}
	entries := m.GetEntries()
	if len(entries) == 0 {
		return a
	}
	a.planned, w.planned = w.planned, plannedEntry{}
	first, last := Index(entries[0].GetIndex()), w.log.Last().Index
	if n := len(w.held); n > 0 && w.held[n-1].last != 0 {
		last = w.held[n-1].last
	}
	if first <= last {
		a.truncate, w.replaced = first, first
	}
	a.last = Index(entries[len(entries)-1].GetIndex())
	a.scratch, a.batches = scratch, scratch[:]
	b, start := &a.batches[0], 0
	b.app.Truncate = a.truncate
	for i, e := range entries {
		before := b.app
		b.app.Entries = append(b.app.Entries, fromRaftEntry(e))
		if a.planned.index != 0 && Index(e.GetIndex()) == a.planned.index {
			b.app.Bodies = append(b.app.Bodies, a.planned.app.Bodies...)
			b.app.Large = append(b.app.Large, a.planned.app.Large...)
		} else {
			staged.Take(&b.app.Entries[i-start], &b.app)
		}
		if i > 0 && b.app.Size()+segment.BatchOverhead > segment.BatchMax { // the entry begins the next batch
			next := wal.Append{
				Bodies: b.app.Bodies[len(before.Bodies):], Large: b.app.Large[len(before.Large):],
				Voids: b.app.Voids[len(before.Voids):], Entries: b.app.Entries[len(before.Entries):],
			}
			a.batches = append(a.batches, batch{app: next})
			a.batches[len(a.batches)-2].app = before
			scratch[0] = batch{} // its lists now belong to the batches
			b, start = &a.batches[len(a.batches)-1], i
		}
		b.entries = entries[start : i+1]
	}
	a.responses.written = a.acknowledgedEarly(entries)
	return a
}

// writeBatch writes the next batch of a, together with raft's commit index, and returns it.
func (w *logWriter) writeBatch(a *logAppend, commit Index) (*batch, error) {
	b := &a.batches[0]
	b.app.Commit = 0
	if w.hard.durable() { // see recordableCommit
		b.app.Commit = min(commit, b.app.Entries[len(b.app.Entries)-1].Index)
	}
	if err := w.log.Append(&b.app); err != nil {
		return nil, err
	}
	if b.app.Truncate != 0 {
		w.replaced, w.responses.early = 0, min(w.responses.early, b.app.Truncate-1)
	}
	if a.responses.written {
		w.hard.flag.end = w.log.End()
	}
	a.batches = a.batches[1:]
	return b, nil
}

// finish queues the responses of an append whose batches are all written.
func (w *logWriter) finish(a *logAppend, now int64) {
	if a.truncate != 0 {
		w.responses.truncated(a.truncate, a.last)
	}
	if len(a.responses.list) > 0 {
		a.responses.need, a.responses.at = a.last, now
		w.responses.list = append(w.responses.list, a.responses)
	}
}

// retryHeld passes the held appends to write, oldest first, until one cannot be written.
func (w *logWriter) retryHeld(write func(*logAppend) bool) {
	for len(w.held) > 0 && write(&w.held[0]) {
		w.held[0] = logAppend{}
		w.held = w.held[1:]
	}
	if len(w.held) == 0 {
		w.held = nil
	}
}

// deferredMax bounds logWriter.deferred. Further messages are dropped.
const deferredMax = 1024

// deferMessage keeps m until the hard state is durable. It returns false if m may be sent at once.
func (w *logWriter) deferMessage(m *raftpb.Message) bool {
	if w.hard.durable() || off.hardWait {
		return false
	}
	if len(w.deferred) < deferredMax {
		w.deferred = append(w.deferred, m)
	}
	return true
}

// takeDeferred returns the deferred messages once the hard state is durable.
func (w *logWriter) takeDeferred() (list []*raftpb.Message) {
	if w.hard.durable() {
		list, w.deferred = w.deferred, nil
	}
	return list
}

// holding reports whether an append is held.
func (w *logWriter) holding() bool { return len(w.held) > 0 }

// drained reports whether everything that raft wanted stored is durable, and its responses are released.
func (w *logWriter) drained() bool {
	return !w.holding() && len(w.responses.list) == 0 && w.hard.durable()
}

// idle reports whether the writer is drained and defers no message.
func (w *logWriter) idle() bool { return w.drained() && len(w.deferred) == 0 }

// lastIndex is the last index of the log, including held appends.
func (w *logWriter) lastIndex() Index {
	last := w.log.Last().Index
	for i := range w.held {
		last = max(last, w.held[i].last)
	}
	return last
}

// storedLast is the last index up to which the log on disk equals raft's log. The two differ while an append that
// replaces entries is held. The gate admits no further append meanwhile.
func (w *logWriter) storedLast() Index {
	if w.replaced != 0 {
		return w.replaced - 1
	}
	return w.log.Last().Index
}

// storedCommit is the last entry on disk that raft's commit index covers.
func (w *logWriter) storedCommit(commit Index) Index { return min(commit, w.storedLast()) }

// recordableCommit is the commit index that may be written to the log. It is 0 until the term is durable: a replica
// that restarted in an earlier term would take the append of a stale leader for a divergence.
func (w *logWriter) recordableCommit(commit Index) Index {
	if !w.hard.durable() {
		return 0
	}
	return w.storedCommit(commit)
}

// stores reports whether an entry is both on disk and in raft's log. By the Log Matching Property, all entries before
// it then equal those of any other log that has it.
func (w *logWriter) stores(entry wal.Mark) bool {
	if entry.Index > w.storedLast() {
		return false
	}
	term, err := w.log.Term(entry.Index)
	return err == nil && term == entry.Term
}

// pendingResponses holds the responses of MsgStorageAppend until the append is durable: acknowledgements, votes, and
// raft's messages to itself. They are released in order, so each also waits for all earlier appends.
type pendingResponses struct {
	list  []pendingResponse
	early Index // last entry whose responses left before its flush
}

// pendingResponse waits for an entry and a hard state.
type pendingResponse struct {
	need    Index  // has to be flushed; 0 for no entry
	written bool   // it is enough that need is written, if the unflushed flag is durable
	hard    uint64 // version that has to be durable
	list    []*raftpb.Message
	at      int64 // tick of the write
}

// stalled reports whether the oldest response has waited since before a tick.
func (p *pendingResponses) stalled(since int64) bool { return len(p.list) > 0 && p.list[0].at < since }

// truncated notes that the entries from an index on were replaced by others up to last. A response that waited for a
// replaced entry waits for the flush of last instead, which also covers the truncation.
func (p *pendingResponses) truncated(from, last Index) {
	for i := range p.list {
		if p.list[i].need >= from && !off.truncatedResponses {
			p.list[i].need, p.list[i].written = last, false
		}
	}
}

// next removes and returns the oldest responses, or nil if they still have to wait. written is
// logWriter.earlyIndex.
func (p *pendingResponses) next(flushed, written Index, hard uint64) []*raftpb.Message {
	if len(p.list) == 0 {
		return nil
	}
	first := p.list[0]
	early := (first.written || off.responsesWait) && first.need <= written
	if (first.need > flushed && !early) || (first.hard > hard && !off.hardWait) {
		return nil
	}
	if early {
		p.early = first.need
	}
	p.list = dropFirst(p.list)
	return first.list
}

// shrink frees idle memory.
func (p *pendingResponses) shrink() {
	if len(p.list) == 0 {
		p.list = nil
	}
}

// dropFirst removes the first element of a queue. A short queue keeps the space of that element.
func dropFirst[T any](list []T) []T {
	if len(list) <= 4 {
		return slices.Delete(list, 0, 1)
	}
	clear(list[:1])
	return list[1:]
}

// keepBodies keeps trims from dropping the stored bodies that the entries of a held append name.
func (w *logWriter) keepBodies(a *logAppend) {
	for i := range a.batches {
		for j := range a.batches[i].app.Entries {
			w.log.AwaitEntry(&a.batches[i].app.Entries[j])
		}
	}
}

// has reports whether a held append or the log may have a body. A tombstone does not count.
func (w *logWriter) has(c segment.Commit) bool {
	for i := range w.held {
		for j := range w.held[i].batches {
			app := &w.held[i].batches[j].app
			if slices.ContainsFunc(app.Bodies, func(b wal.Body) bool { return b.Ref == c.Ref }) ||
				slices.ContainsFunc(app.Large, func(f *wal.BodyFile) bool { return f.Ref() == c.Ref }) {
				return true
			}
		}
	}
	_, stored := w.log.StoredRun(c.Ref, 1)
	held, err := w.log.Holds(c)
	return stored && held || err != nil
}
