package raftstore

import (
	"errors"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

const (
	// snapshotPauseTicks is the least time between two snapshots that are taken because the disk is full.
	snapshotPauseTicks = 10
	// replayTimes × SnapshotBytes is how far a log grows before a snapshot is taken that frees nothing. It still
	// shortens the next start, which applies every entry after the newest snapshot. A history does not wait for it.
	replayTimes = 16
	// A snapshot costs as much as appending costPerBody bytes for each live body, which it names, or costPerByte bytes
	// for each of its own beyond freeLength. Those grow with keys and delays.
	costPerBody = 32
	costPerByte = 8
	freeLength  = 1 << 20
	// costPerPart is that of each of Machine.Parts. The first freeLength bytes of that cost are free.
	costPerPart = 2 << 10
	// costPerSegment stands for the manifest, which every snapshot rewrites. Only a history makes it the greatest cost.
	costPerSegment = 32 << 10
	// coldTimes × SnapshotBytes is how far back a replica keeps the entries that a snapshot covers. A follower that needs
	// older ones gets the snapshot, because a shard would have to read them from the disk.
	coldTimes = 16
)

// snapshotter decides when a group takes a snapshot, and tracks the one in progress:
//
//	due ─▶ content written ─▶ log flushed up to it ─▶ committed ─▶ log trimmed
//
// The content is taken at the applied entry, which may not be flushed yet. It is committed only after that flush: after
// a power cut, a snapshot must not hold entries that the log has lost.
type snapshotter struct {
	hooks    snapshotHooks
	machine  Machine
	request  snapshotRequest
	releases releases

	grown  int64             // bytes written since the last snapshot
	freed  int64             // bytes of large bodies released since then
	unpaid int64             // the last result of cost, which saves counting the live bodies in every round
	large  map[BodyRef]int64 // lengths of the live large bodies

	length int64 // of the last snapshot's content, in bytes
	taken  Index // of the last snapshot that was begun or found
	done   Index // of the last one that was committed
	at     int64 // when the last one was begun, on the host's clock

	// of the snapshot in progress
	active  bool         // the group holds a snapshot slot of the host
	size    snapshotSize // of that slot
	mark    wal.Mark
	writer  *wal.SnapshotWriter // set by the worker when the content is written
	written int64               // the length of that content
}

// snapshotRequest says whether a snapshot is needed whatever it costs.
type snapshotRequest uint8

const (
	notRequested snapshotRequest = iota
	ifNewer                      // one is needed if an entry was applied since the last
	evenIfSame                   // the last one is damaged
)

// snapshotHooks is what differs between the snapshots of an owner and of a replica.
type snapshotHooks interface {
	tryBegin() bool             // reports whether a snapshot may begin; if so, end follows
	wrap(src BodySource) Source // returns the content to write; its WriteTo runs on a worker
	end()                       // the snapshot is committed or aborted
	committed(m wal.Mark)
}

func (s *snapshotter) want(r snapshotRequest) { s.request = max(s.request, r) }

// listed returns how many of the live bodies a snapshot names one by one, and whether the others are a history.
func (s *snapshotter) listed(live int64) (_ int64, history bool) {
	if n, history := s.machine.ListedBodies(); history {
		return min(live, int64(n)), true
	}
	return live, false
}

// cost returns how many bytes must be appended or freed to pay for a snapshot with that many live bodies. Snapshots
// thereby take a fixed share of the work, however deep the queue is.
func (s *snapshotter) cost(live int64) int64 {
	listed, _ := s.listed(live)
	ofParts := costPerPart*int64(s.machine.Parts()) - freeLength
	return max(costPerBody*listed, costPerByte*(s.length-freeLength), ofParts)
}

// due reports whether a snapshot is worth its cost. limit is HostOptions.SnapshotBytes.
func (s *snapshotter) due(applied Index, limit int64, urgent bool, stats func() wal.Stats) bool {
	switch {
	case s.active:
		return false
	case applied == s.taken:
		return s.request == evenIfSame || s.request == ifNewer && applied > s.done
	}
	least := limit
	if urgent {
		least = 1
	}
	if s.request != notRequested {
		return true
	}
	if max(s.grown, s.freed) < max(least, s.unpaid) && !urgent {
		return false
	}
	st := stats()
	_, history := s.listed(st.LiveBodies)
	if !urgent {
		if s.unpaid = s.cost(st.LiveBodies); history {
			s.unpaid = max(s.unpaid, costPerSegment*int64(st.Segments))
		}
		least = max(least, s.unpaid)
	}
	freesSegment := st.Segments > 1 && (s.releases.any() || st.LiveBodies == 0)
	return s.freed >= least || s.grown >= least && (freesSegment || history || s.grown >= replayTimes*limit)
}

// begin notes that a snapshot is taken at the applied entry.
func (s *snapshotter) begin(applied wal.Mark, clock int64) {
	s.active, s.mark, s.taken, s.at = true, applied, applied.Index, clock
	s.grown, s.freed, s.unpaid, s.request = 0, 0, 0, notRequested
	s.releases.seal()
}

// retained notes a body that has become live.
func (s *snapshotter) retained(c segment.Commit) {
	if !c.Large {
		return
	}
	if s.large == nil {
		s.large = make(map[BodyRef]int64)
	}
	s.large[c.Ref] = c.Length
}

// released notes n bodies that the machine has settled.
func (s *snapshotter) released(first BodyRef, n uint64) {
	s.releases.add(first, n)
	free := func(ref BodyRef) {
		if length, ok := s.large[ref]; ok {
			delete(s.large, ref)
			s.freed += length
		}
	}
	if n <= uint64(len(s.large)) {
		for k := range n {
			free(BodyRef{Term: first.Term, Seq: first.Seq + k})
		}
		return
	}
	for ref := range s.large {
		if ref.Term == first.Term && ref.Seq-first.Seq < n {
			free(ref)
		}
	}
}

// forgetBodies is called when a received snapshot replaces the machine's state.
func (s *snapshotter) forgetBodies() {
	s.releases, s.large, s.grown, s.freed, s.unpaid = releases{}, nil, 0, 0, 0
}

// newSnapshot writes the content of a snapshot, and leaves it to the caller to commit it.
func newSnapshot(log *wal.Log, m wal.Mark, src Source) (w *wal.SnapshotWriter, length int64, err error) {
	if w, err = log.NewSnapshot(m); err != nil {
		return nil, 0, err
	}
	if length, err = src.WriteTo(w); err != nil {
		return nil, 0, errors.Join(err, w.Abort())
	}
	return w, length, nil
}

// commitSnapshot writes and commits a snapshot on the goroutine that opens the group.
func commitSnapshot(log *wal.Log, m wal.Mark, src Source) error {
	w, _, err := newSnapshot(log, m, src)
	if err != nil {
		return err
	}
	if err := w.Commit(); err != nil {
		return err
	}
	return log.Advance()
}

// releases lists the bodies that the machine has settled. The store may forget them only when a flushed snapshot covers
// the entries that settled them, because until then a power cut can bring back a state that holds them. They are kept
// as runs, since bodies are mostly settled in the order of their refs.
type releases struct {
	runs codec.RunList
	last codec.BodyRun // follows runs, and may still grow; N is 0 if there is none
	cut  int           // the snapshot in progress covers this many of runs
}

func (r *releases) add(first BodyRef, n uint64) {
	if r.last.N == 0 || first != (BodyRef{Term: r.last.First.Term, Seq: r.last.First.Seq + r.last.N}) {
		r.endRun()
		r.last.First = first
	}
	r.last.N += n
}

func (r *releases) endRun() {
	if r.last.N > 0 {
		r.runs.Push(r.last)
		r.last.N = 0
	}
}

// seal separates the bodies that a new snapshot covers from those that are settled later.
func (r *releases) seal() {
	r.endRun()
	r.cut = r.runs.Len()
}

// drop calls release for the bodies that the committed snapshot covers, and forgets them.
func (r *releases) drop(release func(first BodyRef, n uint64)) {
	for ; r.cut > 0; r.cut-- {
		run := r.runs.Pop()
		release(run.First, run.N)
	}
}

// all iterates over the runs of settled bodies.
func (r *releases) all(yield func(first BodyRef, n uint64) bool) {
	for runs := r.runs; runs.Len() > 0; {
		if run := runs.Pop(); !yield(run.First, run.N) {
			return
		}
	}
	if r.last.N > 0 {
		yield(r.last.First, r.last.N)
	}
}

// has reports whether a body is among the settled ones.
func (r *releases) has(ref BodyRef) bool {
	for first, n := range r.all {
		if ref.Term == first.Term && ref.Seq-first.Seq < n {
			return true
		}
	}
	return false
}

func (r *releases) any() bool { return r.runs.Len() > 0 || r.last.N > 0 }
