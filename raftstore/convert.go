package raftstore

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// This file loads an owner's log, and converts a log between an owner and a replica.
//
//	owner ──▶ replica   OpenReplica with a Genesis whose only member is this replica. Everything that the owner wrote
//	                    is committed. Further members join as learners.
//	replica ──▶ owner   OpenOwner with Dissolved, after the group has shrunk to this replica. As the only voter, it can
//	                    commit everything in its log.
//
// Both append and flush an empty entry of a higher term, and commit a snapshot at that entry. A replica's snapshot
// names the members, and an owner's does not. The commit is the atomic step: after a crash before it, the log is of the
// old kind, and the same call converts it again.

var (
	errNotDissolved = errors.New("the log belongs to a replicated group; to open it as a single owner, first remove " +
		"all other members, then set Dissolved")
	errOwnersLog = errors.New("the log was written by a single owner; to replicate it, open it with a Genesis " +
		"that lists only this replica, then add the other members")
	errOwnersLogChanged = errors.New("the log holds a membership change, but its snapshot names no members")
	errNoHolder         = errors.New("the machine does not implement Holder, which snapshots require")
)

// pastMembership is what a log shows of the group that wrote it.
type pastMembership struct {
	replicated bool     // a replica wrote the log
	members    []Member // of the last configuration in it
	joint      bool     // the change to that configuration had not ended
}

// nextEpoch returns a term above every term in the log.
func nextEpoch(log *wal.Log) Term { return max(log.HardState().Term, log.Last().Term) + 1 }

// load gives the machine the newest snapshot and every entry after it, committed or not.
func (g *groupBase) load() (past pastMembership, err error) {
	if err := withSnapshot(g.log, func(s *wal.SnapshotReader) error { return g.loadSnapshot(s, &past) }); err != nil {
		return past, err
	}
	var p plan
	err = eachEntry(g.log, g.last.Index+1, func(e *segment.Entry) error {
		g.snap.grown += int64(len(e.Data))
		if e.Type == segment.EntryNormal {
			return g.applyEntry(&p, e.Term, e.Index, e.Data)
		}
		c, err := codec.ParseConfChange(e.Data)
		if err != nil {
			return err
		}
		if past.replicated, past.joint = true, c.Members != nil; past.joint {
			past.members = c.Members
		}
		return g.applyEntry(&p, e.Term, e.Index, nil)
	})
	return past, err
}

// loadSnapshot makes a snapshot, of an owner or of a replica, the state of the machine.
func (g *groupBase) loadSnapshot(s *wal.SnapshotReader, past *pastMembership) error {
	g.last = s.Mark()
	if last := g.log.Last(); g.last.Index > last.Index {
		return fmt.Errorf("the log ends at %d", last.Index)
	}
	g.snap.taken, g.snap.done = g.last.Index, g.last.Index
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
	return g.restoreMachine(src)
}

// restoreMachine replaces the machine's state, and retains the bodies that the new state holds.
func (g *groupBase) restoreMachine(src Source) error {
	if g.holder == nil {
		return errNoHolder
	}
	if err := g.machine.Restore(src); err != nil {
		return err
	}
	g.retainHeld()
	return nil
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

// convert appends an empty entry of term t, and commits a snapshot of the group's new kind at the entry.
func (g *groupBase) convert(t Term) error {
	if g.holder == nil {
		return errNoHolder
	}
	if err := g.appendEpoch(t); err != nil {
		return err
	}
	m := g.last
	g.snap.releases.seal()
	if err := commitSnapshot(g.log, m, g.snap.hooks.wrap(g.machine.Snapshot())); err != nil {
		return err
	}
	g.snap.taken, g.snap.done, g.snap.grown = m.Index, m.Index, 0
	g.snap.releases.drop(g.log.Release)
	return nil
}

// appendEpoch appends, flushes and applies an empty entry of term t, and makes that term durable. It keeps the
// unflushed flag.
func (g *groupBase) appendEpoch(t Term) error {
	m := wal.Mark{Term: t, Index: g.log.Last().Index + 1}
	if err := appendNow(g.log, &wal.Append{Entries: []segment.Entry{{Term: t, Index: m.Index}}}); err != nil {
		return fmt.Errorf("entry %d: %w", uint64(m.Index), storeError(err))
	}
	g.log.RequestFlush()
	// SetHardState waits for a flush round, which usually covers the entry too. If an earlier flush of the log was still
	// running, it takes another round.
	for first := true; first || g.log.Flushed() != m; first = false {
		if err := g.log.SetHardState(wal.HardState{Term: t, Unflushed: g.log.HardState().Unflushed}); err != nil {
			return fmt.Errorf("raise the term to %d: %w", uint64(t), storeError(err))
		}
		if err := g.log.Advance(); err != nil {
			return err
		}
	}
	return g.applyEntry(&plan{}, m.Term, m.Index, nil)
}

// appendNow appends while a group is being opened, and runs the jobs that the log needs first.
func appendNow(log *wal.Log, a *wal.Append) error {
	for {
		err := log.Append(a)
		if !errors.Is(err, wal.ErrNotReady) {
			return err
		}
		j := log.Job()
		if j == nil {
			return err
		}
		if err := j.Run(); err != nil {
			return err
		}
		if err := log.Advance(); err != nil {
			return err
		}
	}
}

// adopt converts an owner's log into this replica's.
func (r *replica) adopt(g *Genesis) error {
	if g == nil || len(g.Members) != 1 {
		return errOwnersLog
	}
	past, err := r.load()
	if err != nil {
		return err
	}
	if past.replicated {
		return errOwnersLogChanged
	}
	r.members.conf = newConfig(r.log.Last().Index+1, g.Members)
	if err := r.convert(nextEpoch(r.log)); err != nil {
		return err
	}
	r.snap.hooks.committed(r.last)
	r.marks.Applied, r.marks.Committed = r.last.Index, r.last.Index
	return nil
}

// isOwnersLog reports whether an owner wrote the log: it has entries or a snapshot, but no snapshot that names members.
func isOwnersLog(log *wal.Log) (owned bool, err error) {
	owned = log.Last().Index > 0
	err = withSnapshot(log, func(s *wal.SnapshotReader) error {
		magic := make([]byte, len(codec.SnapshotMagic))
		_, err := io.ReadFull(s, magic)
		if owned = string(magic) != codec.SnapshotMagic; errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		return err
	})
	return owned, err
}
