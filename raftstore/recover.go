package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// This file continues a group from one replica, without the consent of the others. Only an operator may decide that:
// entries that a majority has committed and that this replica lacks are lost.

// Recovery makes OpenOwner take over the log of any replica. Every entry in it counts as committed.
type Recovery struct {
	// Self is above the ID of every replica from before the recovery. A log that names Self or a later replica has been
	// recovered and replicated again, and is not taken over.
	Self ReplicaID
	// SkipTerms is added to the term. It must exceed the number of terms that the lost replicas may have been ahead, so
	// that no body ref and no (term, index) is used twice. It should be at least ten times LossTerms, so that a
	// replay does not take it for the record of a power cut.
	SkipTerms Term
	// RecordLoss makes the takeover call Machine.Lost, so that its snapshot holds the event.
	RecordLoss bool
	// Done is called when the takeover is durable, with the last entry that was kept and the number of bodies that the
	// machine discarded.
	Done func(last wal.Mark, discarded uint64)
}

// applies reports whether a log with that past is from before the recovery. r may be nil.
func (r *Recovery) applies(past *pastMembership) bool {
	return r != nil && !slices.ContainsFunc(past.members, func(m Member) bool { return m.Replica >= r.Self })
}

// LogReader reads a log on which no group runs yet.
type LogReader struct {
	Log *wal.Log
	// Before, unless it is 0, makes Replay skip the entries from that index on.
	Before Index
	// Err is the first error of Lacks that does not prove a body to be gone. After it, Lacks returns false.
	Err error
}

// Lacks reads a body and reports whether it is absent or damaged.
func (c *LogReader) Lacks(body segment.Commit) bool {
	if c.Err != nil {
		return false
	}
	r, err := c.Log.OpenBody(body)
	if err == nil {
		_, err = r.WriteTo(io.Discard)
		err = errors.Join(err, r.Close())
	}
	var corrupt *segment.CorruptError
	if errors.Is(err, wal.ErrAbsent) || errors.Is(err, fs.ErrNotExist) || errors.As(err, &corrupt) {
		return true
	}
	if err != nil {
		c.Err = fmt.Errorf("read body %v: %w", body.Ref, err)
	}
	return false
}

// Replay passes the machine's state in the newest snapshot to restore, if there is one. It then passes the items of
// every later entry to apply, whether the entry is committed or not.
func (c *LogReader) Replay(restore func(state []byte) error, apply func(Index, []Item) error) error {
	from := Index(1)
	err := withSnapshot(c.Log, func(s *wal.SnapshotReader) error {
		from = s.Mark().Index + 1
		var state bytes.Buffer
		if known, err := ReadMachine(s, &state); err != nil || !known {
			return err
		}
		return restore(state.Bytes())
	})
	if err != nil {
		return err
	}
	return eachEntry(c.Log, from, func(e *segment.Entry) error {
		if e.Type != segment.EntryNormal || (c.Before != 0 && e.Index >= c.Before) {
			return nil
		}
		items, err := ReadItems(e.Data)
		if err != nil {
			return err
		}
		return apply(e.Index, items)
	})
}

// Refound replaces the content of a log without bodies by a snapshot at a mark after its end. The snapshot holds the
// machine's state and names one member. The change is atomic, and a second call does nothing.
func Refound(log *wal.Log, at wal.Mark, only Member, state []byte) error {
	if log.Last().Index >= at.Index {
		return nil
	}
	if log.HardState().Term < at.Term {
		if err := log.SetHardState(wal.HardState{Term: at.Term}); err != nil {
			return err
		}
	}
	head := newConfig(at.Index, []Member{only}).head()
	var b bytes.Buffer
	if _, err := codec.WriteSnapshot(&b, &head, PlainSnapshot(state)); err != nil {
		return err
	}
	return commitSnapshot(log, at, &b)
}
