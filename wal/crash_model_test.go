package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
)

// The crash suite runs a script against a real store on an in-memory disk, and against a model. Every step that
// changes the log adds a state to the model. After a crash, the recovered log must equal one state, no older than the
// last confirmed one and no newer than the one in progress:
//
//	kill -9      every state whose call had returned, at most the one in progress
//	power cut    every state up to the last confirmed flush, at most the one in progress

// modelEntry is an entry as it was appended.
type modelEntry struct {
	mark    Mark
	kind    segment.EntryType
	data    []byte
	commits []segment.Commit
}

// modelState is the log after one step.
type modelState struct {
	base    Mark             // a snapshot that took the log's place; zero if none did
	live    []segment.Commit // bodies that came before it and that it names
	entries []*modelEntry
}

// commits are all bodies that a state names.
func (s *modelState) commits() []segment.Commit {
	list := slices.Clone(s.live)
	for _, e := range s.entries {
		list = append(list, e.commits...)
	}
	return list
}

func (s *modelState) last() Mark {
	if n := len(s.entries); n > 0 {
		return s.entries[n-1].mark
	}
	return s.base
}

func (s *modelState) entry(i segment.Index) *modelEntry {
	if i <= s.base.Index || i > s.last().Index {
		return nil
	}
	return s.entries[i-s.base.Index-1]
}

// world is a running script: the process, the disk and the model.
type world struct {
	*process
	o    processOptions
	rng  *rand.Rand
	fs   fsync.FS // what the process sees
	mem  *memfs.FS
	lies func(fs fsync.FS) fsync.FS // between process and disk, for mutations; nil for none

	states []modelState
	acked  int // index of the state that must survive a kill
	sure   int // state that must survive a power cut
	next   *modelState
	born   map[Mark]int // the state in which a mark appeared

	term   segment.Term
	seq    uint64
	commit segment.Index
	loose  []segment.Commit // bodies here that no entry names yet
	held   map[segment.BodyRef]bool
	gone   map[segment.BodyRef]bool // released, or void
	void   map[segment.BodyRef]bool
	// optional are the large bodies that got a tombstone before they were flushed. A power cut may leave only that.
	optional map[segment.BodyRef]bool

	hard, hardNext HardState
	snap, snapNext Mark
	doubt          bool // a call failed and may or may not have taken effect
}

func newWorld(mem *memfs.FS, o processOptions) *world {
	return &world{
		o: o, mem: mem, fs: mem, rng: newRand(o.seed),
		states: []modelState{{}}, born: map[Mark]int{{}: 0}, term: 1,
		held: map[segment.BodyRef]bool{}, gone: map[segment.BodyRef]bool{}, void: map[segment.BodyRef]bool{},
		optional: map[segment.BodyRef]bool{},
	}
}

func (w *world) now() *modelState { return &w.states[w.acked] }

// start opens the log for the script.
func (w *world) start() error {
	w.o.boot = w.mem.BootID()
	w.o.seed++
	l, err := openProcess(w.fs, w.o)
	if err != nil {
		return err
	}
	w.process = l
	w.log.Trim() // nothing: what is live is retained below before any job runs
	for _, c := range w.now().live {
		if !w.gone[c.Ref] {
			w.hold(c.Ref)
		}
	}
	for _, e := range w.now().entries {
		for _, c := range e.commits {
			if !w.gone[c.Ref] && e.mark.Index <= w.commit {
				w.hold(c.Ref)
			}
		}
	}
	for _, ref := range sortedRefs(w.held) {
		w.log.Retain(ref)
	}
	w.flushed()
	return nil
}

func (w *world) hold(ref segment.BodyRef) { w.held[ref] = true }

func sortedRefs(set map[segment.BodyRef]bool) []segment.BodyRef {
	var list []segment.BodyRef
	for ref := range set {
		list = append(list, ref)
	}
	slices.SortFunc(list, func(a, b segment.BodyRef) int {
		if a.Less(b) {
			return -1
		}
		return 1
	})
	return list
}

// flushed records in the model what the log reports as flushed.
func (w *world) flushed() {
	k, ok := w.born[w.log.Flushed()]
	if !ok {
		panic(fmt.Sprintf("the log says that %+v is flushed, which was never written", w.log.Flushed()))
	}
	if e := w.now().entry(w.log.Flushed().Index); w.next == nil && w.log.Flushed().Index > w.now().base.Index &&
		(e == nil || e.mark != w.log.Flushed()) {
		panic(fmt.Sprintf("the log says that %+v is flushed, which was truncated", w.log.Flushed()))
	}
	w.sure = max(w.sure, k)
}

// change runs a call that leads to the next state.
func (w *world) change(next modelState, call func() error) error {
	w.next = &next
	err := call()
	if err != nil && (w.log.failure() != nil || errors.Is(err, faultfs.ErrDied)) {
		w.doubt = true // it may have reached the disk
		return err
	}
	w.next = nil
	if err != nil {
		return err // this error guarantees that nothing was stored
	}
	w.states = append(w.states[:w.acked+1], next)
	w.acked++
	w.note(w.acked)
	return nil
}

// note records the state in which each of its marks first appeared.
func (w *world) note(k int) {
	s := &w.states[k]
	for _, m := range append([]Mark{s.base}, marksOf(s.entries)...) {
		if _, ok := w.born[m]; !ok {
			w.born[m] = k
		}
	}
}

func marksOf(list []*modelEntry) []Mark {
	marks := make([]Mark, len(list))
	for i, e := range list {
		marks[i] = e.mark
	}
	return marks
}

// newCommit makes a body of n bytes; a void one is only a tombstone.
func (w *world) newCommit(n int, large bool) segment.Commit {
	w.seq++
	return commitOf(segment.BodyRef{Term: w.term, Seq: w.seq}, n, large)
}

func (s *modelState) copy() modelState {
	return modelState{base: s.base, live: s.live, entries: slices.Clone(s.entries)}
}

func (w *world) size() int { return 1 + w.rng.IntN(600) }

// append appends count entries with fresh inline bodies, loose ones and given commits.
func (w *world) appendEntries(a *Append, count int, given ...segment.Commit) error {
	next := w.now().copy()
	if a.Truncate != 0 {
		next.entries = next.entries[:a.Truncate-1-next.base.Index]
	}
	for range count {
		commits := given
		given = nil
		if len(w.loose) > 0 && w.rng.IntN(2) == 0 {
			commits = append(commits, w.loose[0])
			w.loose = w.loose[1:]
		}
		for range w.rng.IntN(3) {
			c := w.newCommit(w.size(), false)
			commits = append(commits, c)
			a.Bodies = append(a.Bodies, Body{c.Ref, payload(c.Ref, int(c.Length))})
		}
		i := next.last().Index + 1
		e := &modelEntry{mark: Mark{Term: w.term, Index: i}, commits: commits}
		e.data = segment.AppendData(nil, commits, fmt.Appendf(nil, "cmd %d.%d.%d", w.term, i, w.rng.IntN(1000)))
		next.entries = append(next.entries, e)
		a.Entries = append(a.Entries, segment.Entry{Index: i, Term: w.term, Data: e.data})
	}
	a.Commit = w.commit
	return w.change(next, func() error { return w.append(a) })
}

// step makes one step of the script.
func (w *world) step(c byte) error {
	switch c {
	case 'a': // entries with bodies
		return w.appendEntries(&Append{}, 1+w.rng.IntN(3))
	case 'A': // a batch of many pages
		big := w.newCommit(9000+w.rng.IntN(9000), false)
		return w.appendEntries(&Append{Bodies: []Body{{big.Ref, payload(big.Ref, int(big.Length))}}}, 1, big)
	case 'b': // bodies alone, as a follower gets them
		return w.looseBodies()
	case 'l':
		return w.largeBody()
	case 'x': // a large body that no entry ever names
		_, err := w.writeLarge(w.newCommit(70000, true))
		return err
	case 'v':
		return w.tombstone()
	case 'V':
		return w.tombstonesAlone()
	case 't':
		return w.truncate()
	case 'R': // truncate, then append the same entries again
		return w.truncateAndBack()
	case 'C':
		return w.confChange()
	case 'r':
		w.log.RequestFlush()
		err := w.log.Advance()
		w.flushed()
		return err
	case 'f':
		return w.flush1()
	case 'j':
		return w.job()
	case 'J':
		return w.jobs()
	case 'c':
		w.advanceCommit()
	case 's':
		return w.snapshot()
	case 'i':
		return w.install()
	case 'B':
		return w.installAhead()
	case 'D':
		w.log.DropUnnamed(w.term)
	case 'T':
		return w.trim()
	case 'h':
		return w.setHard()
	case 'H': // concurrently with an append and a job
		return w.setHardConcurrently()
	case 'p':
		return w.park()
	case 'z':
		return w.reopen()
	case 'e': // leave the active segment early, as a log does whose bodies are settled
		return w.rollEarly()
	default:
		panic("no such step: " + string(c))
	}
	return nil
}

func (w *world) looseBodies() error {
	a := &Append{}
	var list []segment.Commit
	for range 1 + w.rng.IntN(3) {
		c := w.newCommit(w.size(), false)
		list = append(list, c)
		a.Bodies = append(a.Bodies, Body{c.Ref, payload(c.Ref, int(c.Length))})
	}
	if err := w.append(a); err != nil {
		return err
	}
	w.loose = append(w.loose, list...)
	return nil
}

func (w *world) writeLarge(c segment.Commit) (*BodyFile, error) {
	f, err := w.log.NewBody(c.Ref, c.Length)
	if err != nil {
		return nil, err
	}
	if _, err := f.Write(payload(c.Ref, int(c.Length))); err != nil {
		return nil, errors.Join(err, f.Abort())
	}
	if err := f.Finish(c.Digest); err != nil {
		return nil, errors.Join(err, f.Abort())
	}
	return f, nil
}

func (w *world) largeBody() error {
	c := w.newCommit(66000+w.rng.IntN(8000), true)
	f, err := w.writeLarge(c)
	if err != nil {
		return err
	}
	err = w.appendEntries(&Append{Large: []*BodyFile{f}}, 1, c)
	if errors.Is(err, fsync.ErrDiskFull) {
		err = errors.Join(err, f.Abort())
	}
	return err
}

func (w *world) tombstone() error {
	if w.commit == 0 {
		return nil
	}
	c := w.newCommit(100, false)
	w.void[c.Ref], w.gone[c.Ref] = true, true
	return w.appendEntries(&Append{Voids: []Void{{c.Ref, w.commit}}}, 1, c)
}

func (w *world) truncate() error {
	last, first := w.now().last().Index, max(w.commit, w.now().base.Index)+1
	if first > last {
		return nil
	}
	w.term++
	w.loose = nil
	from := first + segment.Index(w.rng.IntN(int(last-first+1)))
	return w.appendEntries(&Append{Truncate: from}, w.rng.IntN(3))
}

func (w *world) flush1() error {
	w.log.RequestFlush()
	for w.fl.Step() {
	}
	err := w.log.Advance()
	w.flushed()
	return err
}

func (w *world) job() error {
	j := w.log.Job()
	if j == nil {
		return nil
	}
	err := j.Run()
	return errors.Join(err, w.log.Advance())
}

// advanceCommit commits what is flushed and retains its bodies.
func (w *world) advanceCommit() {
	for _, e := range w.now().entries {
		if e.mark.Index <= w.commit || e.mark.Index > w.log.Flushed().Index {
			continue
		}
		w.commit = e.mark.Index
		for _, c := range e.commits {
			if !w.gone[c.Ref] {
				w.hold(c.Ref)
				w.log.Retain(c.Ref)
			}
		}
	}
}

func (w *world) snapshot() error {
	if w.commit <= w.snap.Index || w.now().entry(w.commit) == nil {
		return nil
	}
	return w.writeSnapshot(w.now().entry(w.commit).mark, func(commit func() error) error { return commit() })
}

func (w *world) writeSnapshot(m Mark, commit func(func() error) error) error {
	s, err := w.log.NewSnapshot(m)
	if err != nil {
		return err
	}
	if _, err := s.Write(snapshotContent(m)); err != nil {
		return errors.Join(err, s.Abort())
	}
	w.snapNext = m
	err = commit(s.Commit)
	if err != nil {
		return errors.Join(err, w.log.Advance())
	}
	w.snap = m
	return w.log.Advance()
}

func snapshotContent(m Mark) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "state after %d.%d;", m.Term, m.Index), 50)
}

// install installs a snapshot from a leader whose log is ahead of this one or conflicts with it.
func (w *world) install() error {
	w.term++
	m := Mark{Term: w.term, Index: w.commit + 1 + segment.Index(w.rng.IntN(6))}
	if m.Index <= w.snap.Index {
		return nil
	}
	return w.installed(m, nil)
}

func (w *world) trim() error {
	list := w.now().live
	for _, e := range w.now().entries {
		if e.mark.Index <= w.snap.Index {
			list = append(list[:len(list):len(list)], e.commits...)
		}
	}
	for _, c := range list {
		if w.held[c.Ref] && w.rng.IntN(8) > 0 {
			w.gone[c.Ref] = true
			delete(w.held, c.Ref)
			w.log.Release(c.Ref)
		}
	}
	w.log.Trim()
	return w.jobs()
}

func (w *world) setHard() error {
	term := max(w.hard.Term, w.now().last().Term) + segment.Term(w.rng.IntN(2))
	w.hardNext = HardState{Term: term, Vote: w.rng.Uint64N(9)}
	err := w.log.SetHardState(w.hardNext)
	if err == nil {
		w.hard = w.hardNext
	}
	return err
}

func (w *world) park() error {
	for range 8 {
		err := w.log.Park()
		if !errors.Is(err, ErrNotReady) {
			return err
		}
		if err := w.jobs(); err != nil {
			return err
		}
		for w.fl.Step() {
		}
		if err := w.log.Advance(); err != nil {
			return err
		}
		w.flushed()
	}
	return errors.New("the log never parked")
}

// reopen closes the store cleanly and opens it again.
func (w *world) reopen() error {
	if err := w.store.Close(); err != nil {
		return err
	}
	w.sure = w.acked
	w.loose = nil
	if err := w.start(); err != nil {
		return err
	}
	return w.check(w.log, w.acked, w.acked)
}

// Steps of the script that only replicas of a group with several members make.

// setHardConcurrently runs a HardStateJob, with an append and another job between its start and its end.
func (w *world) setHardConcurrently() error {
	term := max(w.hard.Term, w.now().last().Term) + segment.Term(w.rng.IntN(2))
	w.hardNext = HardState{Term: term, Vote: w.rng.Uint64N(9)}
	j := w.log.HardStateJob(w.hardNext)
	if err := w.appendEntries(&Append{}, 1); err != nil {
		return errors.Join(err, j.Run())
	}
	slow := w.log.Job()
	err := j.Run()
	if err == nil {
		w.hard = w.hardNext
	}
	if slow != nil {
		err = errors.Join(err, slow.Run())
	}
	return errors.Join(err, w.log.Advance())
}

// confChange appends configuration changes, whose data is raft's and names no bodies.
func (w *world) confChange() error {
	next := w.now().copy()
	a := &Append{Commit: w.commit}
	for range 1 + w.rng.IntN(2) {
		e := &modelEntry{
			mark: Mark{Term: w.term, Index: next.last().Index + 1},
			kind: segment.EntryConfChange + segment.EntryType(w.rng.IntN(2)),
			data: bytes.Repeat([]byte{0xff}, w.rng.IntN(60)), // no commit table
		}
		next.entries = append(next.entries, e)
		a.Entries = append(a.Entries, segment.Entry{Index: e.mark.Index, Term: w.term, Type: e.kind, Data: e.data})
	}
	return w.change(next, func() error { return w.append(a) })
}

// tombstonesAlone appends tombstones without an entry: one for a body that never arrives, and one for a stored body
// that a committed entry names and that must stay.
func (w *world) tombstonesAlone() error {
	if w.commit == 0 {
		return nil
	}
	a := &Append{Voids: []Void{{w.newCommit(1, false).Ref, w.commit}}}
	list := w.now().live
	for _, e := range w.now().entries {
		if e.mark.Index <= w.commit {
			list = append(list[:len(list):len(list)], e.commits...)
		}
	}
	if len(list) > 0 {
		c := list[w.rng.IntN(len(list))]
		a.Voids = append(a.Voids, Void{c.Ref, w.commit})
		for _, e := range w.now().entries {
			if c.Large && e.mark.Index > w.log.Flushed().Index && slices.Contains(e.commits, c) {
				w.optional[c.Ref] = true
			}
		}
	}
	return w.append(a)
}

// truncateAndBack truncates the log and appends some of the truncated entries again, as a new leader that still has
// them would. Their bodies must have survived.
func (w *world) truncateAndBack() error {
	last, first := w.now().last().Index, max(w.commit, w.now().base.Index)+1
	if first > last {
		return nil
	}
	w.loose = nil
	from := first + segment.Index(w.rng.IntN(int(last-first+1)))
	next := w.now().copy()
	n := from - 1 - next.base.Index
	lost := next.entries[n:]
	next.entries = next.entries[:n:n]
	a := &Append{Truncate: from, Commit: w.commit}
	if err := w.change(next, func() error { return w.append(a) }); err != nil {
		return err
	}
	if w.rng.IntN(2) == 0 {
		if err := w.flush1(); err != nil {
			return err
		}
	}
	back := w.now().copy()
	a = &Append{Commit: w.commit}
	for _, e := range lost[:1+w.rng.IntN(len(lost))] {
		back.entries = append(back.entries, e)
		a.Entries = append(a.Entries, segment.Entry{Index: e.mark.Index, Term: e.mark.Term, Type: e.kind, Data: e.data})
	}
	err := w.change(back, func() error { return w.append(a) })
	w.term++
	return err
}

// installAhead installs a snapshot far ahead of the log, after appending its live bodies.
func (w *world) installAhead() error {
	w.term++
	m := Mark{Term: w.term, Index: max(w.commit, w.now().last().Index) + 1 + segment.Index(w.rng.IntN(6))}
	var live []segment.Commit
	for range 1 + w.rng.IntN(3) { // several appends
		a := &Append{}
		for range w.rng.IntN(4) {
			c := w.newCommit(w.size(), false)
			c.Ref.Term = 1 + segment.Term(w.rng.Uint64N(uint64(w.term)))
			c = commitOf(c.Ref, int(c.Length), false)
			live = append(live, c)
			a.Bodies = append(a.Bodies, Body{c.Ref, payload(c.Ref, int(c.Length))})
		}
		if w.rng.IntN(4) == 0 {
			c := w.newCommit(66_000, true)
			f, err := w.writeLarge(c)
			if err != nil {
				return err
			}
			live = append(live, c)
			a.Large = append(a.Large, f)
		}
		if err := w.append(a); err != nil {
			for _, f := range a.Large {
				err = errors.Join(err, f.Abort())
			}
			return err
		}
		for _, c := range live[len(live)-len(a.Bodies)-len(a.Large):] {
			if !w.log.Retain(c.Ref) {
				return fmt.Errorf("body %v was appended and is not here", c.Ref)
			}
		}
	}
	if err := w.flush1(); err != nil {
		return err
	}
	if w.log.FlushedEnd() != w.log.End() {
		return fmt.Errorf("flushed to %v, the log ends at %v", w.log.FlushedEnd(), w.log.End())
	}
	return w.installed(m, live)
}

// installed commits a snapshot at m that replaces the log, and restores it.
func (w *world) installed(m Mark, live []segment.Commit) error {
	err := w.writeSnapshot(m, func(commit func() error) error {
		return w.change(modelState{base: m, live: live}, func() error {
			err := commit()
			if err == nil {
				w.sure = w.acked + 1
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	w.commit, w.loose = m.Index, nil
	if w.rng.IntN(2) == 0 { // nothing may be dropped before the live bodies are retained
		w.log.DropUnnamed(w.term)
		if err := w.jobs(); err != nil {
			return err
		}
	}
	w.log.ReleaseAll()
	for ref := range w.held {
		w.gone[ref] = true
	}
	clear(w.held)
	for _, c := range live {
		w.hold(c.Ref)
		if !w.log.Retain(c.Ref) {
			return fmt.Errorf("body %v came before the snapshot and is not here", c.Ref)
		}
	}
	w.flushed()
	return nil
}

// bounds returns the range of model states that recovery may produce after a crash at this moment.
func (w *world) bounds(powerCut bool) (lo, hi int) {
	lo, hi = w.acked, w.acked
	if powerCut {
		lo = w.sure
	}
	if w.next != nil {
		hi++
	}
	return lo, hi
}

func (w *world) state(k int) *modelState {
	if k <= w.acked {
		return &w.states[k]
	}
	return w.next
}

// check compares a log with the model: it must be one of the states [lo, hi].
func (w *world) check(l *Log, lo, hi int) error {
	_, err := w.find(l, lo, hi)
	return err
}

func (w *world) find(l *Log, lo, hi int) (int, error) {
	var first error
	for k := hi; k >= lo; k-- {
		err := w.compare(l, w.state(k))
		if err == nil {
			return k, w.checkRest(l, w.state(k))
		}
		if first == nil || w.state(k).last() == l.Last() {
			first = err
		}
	}
	return 0, fmt.Errorf("the log ends with %+v and is none of the states %d to %d (ending with %+v to %+v): %w",
		l.Last(), lo, hi, w.state(lo).last(), w.state(hi).last(), first)
}

// compare compares the entries of a log with one state.
func (w *world) compare(l *Log, s *modelState) error {
	if l.Last() != s.last() {
		return fmt.Errorf("ends with %+v, not %+v", l.Last(), s.last())
	}
	snap := l.Recovered().Snapshot
	if l.First() <= s.base.Index || l.First() > max(snap.Index, s.base.Index)+1 {
		return fmt.Errorf("begins with %d, snapshot at %d, base %d", l.First(), snap.Index, s.base.Index)
	}
	if l.First() > l.Last().Index {
		return nil
	}
	list, err := l.Entries(l.First(), l.Last().Index+1, 1<<40)
	if err != nil {
		return err
	}
	if len(list) != int(l.Last().Index+1-l.First()) {
		return fmt.Errorf("%d entries from %d to %d", len(list), l.First(), l.Last().Index)
	}
	for _, e := range list {
		want := s.entry(e.Index)
		if want.mark != (Mark{Term: e.Term, Index: e.Index}) || want.kind != e.Type || !bytes.Equal(want.data, e.Data) {
			return fmt.Errorf("entry %d is another", e.Index)
		}
	}
	return nil
}

// checkRest checks bodies, snapshot and hard state of a log that is in state s.
func (w *world) checkRest(l *Log, s *modelState) error {
	for _, c := range s.commits() {
		if err := w.checkBody(l, c); err != nil {
			return err
		}
	}
	got := l.Recovered()
	if got.Snapshot != w.snap && got.Snapshot != w.snapNext {
		return fmt.Errorf("snapshot %+v, want %+v or %+v", got.Snapshot, w.snap, w.snapNext)
	}
	if got.Snapshot.Index > 0 {
		if err := checkSnapshotContent(l, got.Snapshot); err != nil {
			return err
		}
	}
	h := got.HardState
	h.Unflushed = false // flagWorld checks it
	if h.Term < w.hard.Term || h.Term < l.Last().Term || h.Term == w.hard.Term && h != w.hard && h != w.hardNext {
		return fmt.Errorf("hard state %+v, want %+v or %+v", h, w.hard, w.hardNext)
	}
	if got.Commit > l.Last().Index {
		return fmt.Errorf("commit %d after the last entry %d", got.Commit, l.Last().Index)
	}
	return nil
}

func (w *world) checkBody(l *Log, c segment.Commit) error {
	r, err := l.OpenBody(c)
	if errors.Is(err, ErrAbsent) && (w.gone[c.Ref] || w.optional[c.Ref]) {
		return nil
	}
	if err != nil {
		return err
	}
	b, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	if w.void[c.Ref] {
		return fmt.Errorf("body %v never came and is here", c.Ref)
	}
	if !bytes.Equal(b, payload(c.Ref, int(c.Length))) {
		return fmt.Errorf("body %v is another", c.Ref)
	}
	return nil
}

func checkSnapshotContent(l *Log, m Mark) error {
	r, err := l.OpenSnapshot()
	if err != nil {
		return err
	}
	b, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	if r.Mark() != m || !bytes.Equal(b, snapshotContent(m)) {
		return fmt.Errorf("snapshot %+v has another content", m)
	}
	return nil
}
