package raftstore

import (
	"bufio"
	"errors"
	"fmt"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// applier gives a group's machine its snapshot, its entries and its watermarks.
type applier struct {
	*groupEnv
	snap *snapshotter

	last  wal.Mark // the machine's state is that after this entry
	marks Marks    // at the end of a round, Applied ≤ Committed ≤ Written and Flushed ≤ Written
	told  Marks    // the last argument of Machine.Moved
}

// applyEntry decodes a committed entry, retains its bodies and gives it to the machine.
func (a *applier) applyEntry(p *plan, t Term, i Index, data []byte) error {
	if i != a.last.Index+1 {
		panic(fmt.Sprintf("bug: raftstore: entry %d applied after entry %d", i, a.last.Index))
	}
	items, err := decodeItems(p.items[:0], data)
	p.items = items
	if err != nil {
		return err
	}
	for j := range items {
		if items[j].HasBody {
			a.log.Retain(items[j].Body.Ref)
			a.snap.retained(items[j].Body)
		}
	}
	if t >= a.last.Term+LossTerms/2 && t < a.last.Term+lossTermsMax { // the jump of the term records a loss
		a.machine.Lost(a.last, t)
	}
	a.last = wal.Mark{Term: t, Index: i}
	a.machine.Apply(t, i, items)
	a.marks.Applied = i
	return nil
}

// reportMarks calls Machine.Moved if the marks changed. It first asserts the invariants that evidence depends on.
// Written and Flushed may decrease, when a new leader replaces an uncommitted suffix.
func (a *applier) reportMarks() {
	now, before := &a.marks, &a.told
	switch {
	case *now == *before:
		return
	case now.Flushed > now.Written, now.Committed > now.Written, now.Applied > now.Committed:
		panic(fmt.Sprintf("bug: raftstore: marks out of order: %+v", *now))
	case now.Committed < before.Committed, now.Applied < before.Applied, now.Term < before.Term:
		panic(fmt.Sprintf("bug: raftstore: a mark decreased: %+v after %+v", *now, *before))
	}
	for n := 1; n < MaxVoters; n++ {
		if now.Held[n] > now.Held[n-1] {
			panic(fmt.Sprintf("bug: raftstore: Held increases with the number of replicas: %+v", *now))
		}
	}
	a.told = a.marks
	a.machine.Moved(a.marks)
}

// load gives the machine the newest snapshot and every entry after it, committed or not.
func (a *applier) load() (past pastMembership, err error) {
	if err := withSnapshot(a.log, func(s *wal.SnapshotReader) error { return a.loadSnapshot(s, &past) }); err != nil {
		return past, err
	}
	var p plan
	err = eachEntry(a.log, a.last.Index+1, func(e *segment.Entry) error {
		a.snap.grown += int64(len(e.Data))
		if e.Type == segment.EntryNormal {
			return a.applyEntry(&p, e.Term, e.Index, e.Data)
		}
		c, err := codec.ParseConfChange(e.Data)
		if err != nil {
			return err
		}
		if past.replicated, past.joint = true, c.Members != nil; past.joint {
			past.members = c.Members
		}
		return a.applyEntry(&p, e.Term, e.Index, nil)
	})
	return past, err
}

// loadSnapshot makes a snapshot, of an owner or of a replica, the state of the machine.
func (a *applier) loadSnapshot(s *wal.SnapshotReader, past *pastMembership) error {
	a.last = s.Mark()
	if last := a.log.Last(); a.last.Index > last.Index {
		return fmt.Errorf("the log ends at %d", last.Index)
	}
	a.snap.taken, a.snap.done, a.snap.length = a.last.Index, a.last.Index, s.Length()
	b := bufio.NewReader(s)
	var src Source = b // s verifies every byte before it returns it
	if magic, err := b.Peek(len(codec.SnapshotMagic)); err == nil && string(magic) == codec.SnapshotMagic {
		f, err := codec.ReadSnapshot(b)
		if err != nil {
			return err
		}
		c := config{state: f.Head.Conf, members: f.Head.Members}
		*past = pastMembership{replicated: true, members: c.target(), joint: c.joint()}
		if f.Head.Empty {
			return nil
		}
		src = f
	}
	return a.restoreMachine(src)
}

// restoreMachine replaces the machine's state, and retains the bodies that the new state holds.
func (a *applier) restoreMachine(src Source) error {
	if err := a.machine.Restore(src); err != nil {
		return err
	}
	a.retainHeld()
	return nil
}

// retainHeld retains every body that the machine's state holds.
func (a *applier) retainHeld() {
	held := a.machine.Snapshot()
	for first, n := range held.Bodies {
		a.retainRun(first, n)
	}
	for c := range held.LargeBodies {
		a.log.Retain(c.Ref)
	}
}

// retainRun retains those of n bodies that the log has.
func (a *applier) retainRun(first BodyRef, n uint64) {
	for n > 0 {
		k, _, _ := a.log.RetainRun(first, n) // after an error the log keeps their segments, and reports that
		first.Seq, n = first.Seq+k, n-k
	}
}

// withSnapshot calls fn with the newest snapshot, if the log has one.
func withSnapshot(log *wal.Log, fn func(*wal.SnapshotReader) error) error {
	s, err := log.OpenSnapshot()
	if errors.Is(err, wal.ErrAbsent) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if err := errors.Join(fn(s), s.Close()); err != nil {
		return fmt.Errorf("snapshot %d: %w", s.Mark().Index, err)
	}
	return nil
}

// eachEntry calls fn for the entries from an index to the end of the log.
func eachEntry(log *wal.Log, from Index, fn func(*segment.Entry) error) error {
	for end := log.Last().Index + 1; from < end; {
		entries, err := log.Entries(from, end, replayBytes)
		if err != nil {
			return fmt.Errorf("entry %d: %w", uint64(from), err)
		}
		if len(entries) == 0 {
			panic(fmt.Sprintf("bug: raftstore: the log returned no entry in [%d, %d)", from, end))
		}
		for i := range entries {
			if err := fn(&entries[i]); err != nil {
				return fmt.Errorf("entry %d: %w", uint64(entries[i].Index), err)
			}
		}
		from += Index(len(entries))
	}
	return nil
}
