package raftstore

import (
	"errors"
	"fmt"
	"io"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// This file converts a log between an owner and a replica.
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
)

// pastMembership is what a log shows of the group that wrote it.
type pastMembership struct {
	replicated bool     // a replica wrote the log
	members    []Member // of the last configuration in it
	joint      bool     // the change to that configuration had not ended
}

// nextEpoch returns a term above every term in the log.
func nextEpoch(log *wal.Log) Term { return max(log.HardState().Term, log.Last().Term) + 1 }

// convert appends an empty entry of term t, and commits a snapshot of the group's new kind at the entry.
func (a *applier) convert(t Term) error {
	if err := a.appendEpoch(t); err != nil {
		return err
	}
	m := a.last
	a.snap.releases.seal()
	if err := commitSnapshot(a.log, m, a.snap.hooks.wrap(a.machine.Snapshot())); err != nil {
		return err
	}
	a.snap.taken, a.snap.done, a.snap.grown = m.Index, m.Index, 0
	a.snap.releases.drop(a.log.ReleaseRun)
	return nil
}

// appendEpoch appends, flushes and applies an empty entry of term t, and makes that term durable. It keeps the
// unflushed flag.
func (a *applier) appendEpoch(t Term) error {
	m := wal.Mark{Term: t, Index: a.log.Last().Index + 1}
	if err := appendNow(a.log, &wal.Append{Entries: []segment.Entry{{Term: t, Index: m.Index}}}); err != nil {
		return fmt.Errorf("entry %d: %w", uint64(m.Index), storeError(err))
	}
	a.log.RequestFlush()
	// SetHardState waits for a flush round, which usually covers the entry too. If an earlier flush of the log was still
	// running, it takes another round.
	for first := true; first || a.log.Flushed() != m; first = false {
		if err := a.log.SetHardState(wal.HardState{Term: t, Unflushed: a.log.HardState().Unflushed}); err != nil {
			return fmt.Errorf("raise the term to %d: %w", uint64(t), storeError(err))
		}
		if err := a.log.Advance(); err != nil {
			return err
		}
	}
	return a.applyEntry(&plan{}, m.Term, m.Index, nil)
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
