package raftstore

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// raftLog presents a wal.Log as raft.Storage. It holds only written entries; raft keeps its own copy until it is told
// that they are flushed. Only the shard goroutine uses it.
type raftLog struct {
	log *wal.Log
	// host lets a read wait for a shortage to pass, because raft cannot be told to ask again later.
	host *Host
	// recent caches a suffix of the unapplied entries, at most recentBytes, so that they need not be read back.
	recent []*raftpb.Entry
	bytes  int
	// snap is the newest snapshot, and conf its configuration. A follower cannot use a snapshot that does not name it,
	// so another one is requested from snapshots if conf lacks one of the current members.
	snap      wal.Mark
	conf      *config
	members   *membership
	snapshots *snapshotter
	// hard and hint, a lower bound of the commit index, are raft's initial state.
	hard wal.HardState
	hint Index
	// failed is the error of a failed read. Raft panics with it, and raftNode.query recovers.
	failed error
}

var _ raft.Storage = (*raftLog)(nil)

// recentBytes bounds the entries that a replica keeps in memory until they are applied, in bytes of their data.
const recentBytes = 1 << 20

// loadInitialState sets hard and hint from the log. committed is an index that is known to be committed.
func (l *raftLog) loadInitialState(committed Index) {
	last := l.log.Last()
	if l.hard = l.log.HardState(); l.hard.Term < last.Term {
		l.hard = wal.HardState{Term: last.Term}
	}
	l.hint = min(max(l.log.Recovered().Commit, l.snap.Index, committed), last.Index)
}

// InitialState implements raft.Storage.
func (l *raftLog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	hs := &raftpb.HardState{
		Term:   new(uint64(l.hard.Term)),
		Vote:   new(l.hard.Vote),
		Commit: new(uint64(l.hint)),
	}
	return hs, l.conf.state.Raft(), nil
}

// Entries implements raft.Storage.
func (l *raftLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if list, ok := l.fromRecent(Index(lo), Index(hi), maxSize); ok {
		return list, nil
	}
	limit := int64(min(maxSize, codec.MessageBytes))
	entries, err := retryShortage(l.host, func() ([]segment.Entry, error) {
		return l.log.Entries(Index(lo), Index(hi), limit)
	})
	if err != nil {
		return nil, l.raftError(err)
	}
	list := make([]*raftpb.Entry, 0, len(entries))
	for i := range entries {
		list = append(list, toRaft(&entries[i]))
	}
	return list, nil
}

// fromRecent returns the entries from the cache, if it has them all.
func (l *raftLog) fromRecent(lo, hi Index, maxSize uint64) ([]*raftpb.Entry, bool) {
	if len(l.recent) == 0 {
		return nil, false
	}
	first := Index(l.recent[0].GetIndex())
	if lo < first || hi > first+Index(len(l.recent)) {
		return nil, false
	}
	var list []*raftpb.Entry
	size := uint64(0)
	for _, e := range l.recent[lo-first : hi-first] {
		size += uint64(len(e.GetData())) + entryOverhead
		if len(list) > 0 && size > maxSize {
			break
		}
		list = append(list, e)
	}
	return list, true
}

// entryOverhead is an upper bound on what an entry's encoding adds to its data.
const entryOverhead = 32

// wrote caches written entries, which replace those at the same or higher indexes.
func (l *raftLog) wrote(list []*raftpb.Entry) {
	if len(list) == 0 {
		return
	}
	l.truncate(Index(list[0].GetIndex()))
	if n := len(l.recent); n > 0 && l.recent[n-1].GetIndex()+1 != list[0].GetIndex() {
		l.forget()
	}
	for _, e := range list {
		l.recent = append(l.recent, e)
		l.bytes += len(e.GetData()) + entryOverhead
	}
	for len(l.recent) > 0 && l.bytes > recentBytes {
		l.dropFirst()
	}
}

func (l *raftLog) truncate(from Index) {
	for n := len(l.recent); n > 0 && Index(l.recent[n-1].GetIndex()) >= from; n-- {
		l.bytes -= len(l.recent[n-1].GetData()) + entryOverhead
		l.recent[n-1] = nil
		l.recent = l.recent[:n-1]
	}
}

// applied drops the cached entries up to i.
func (l *raftLog) applied(i Index) {
	for len(l.recent) > 0 && Index(l.recent[0].GetIndex()) <= i {
		l.dropFirst()
	}
}

func (l *raftLog) dropFirst() {
	l.bytes -= len(l.recent[0].GetData()) + entryOverhead
	l.recent = dropFirst(l.recent)
}

func (l *raftLog) forget() { l.recent, l.bytes = nil, 0 }

// Term implements raft.Storage.
func (l *raftLog) Term(i uint64) (uint64, error) {
	t, err := retryShortage(l.host, func() (Term, error) { return l.log.Term(Index(i)) })
	return uint64(t), l.raftError(err)
}

// FirstIndex implements raft.Storage. It hides entry 1, which a converted owner's log may still hold. An empty replica
// must get the snapshot instead, because only the snapshot names the group's first members.
func (l *raftLog) FirstIndex() (uint64, error) {
	if first := l.log.First(); first > 1 || l.log.Last().Index == 0 {
		return uint64(first), nil
	}
	return 2, nil
}

// LastIndex implements raft.Storage.
func (l *raftLog) LastIndex() (uint64, error) { return uint64(l.log.Last().Index), nil }

// Snapshot implements raft.Storage. It names the newest snapshot; its content is sent on a stream.
func (l *raftLog) Snapshot() (*raftpb.Snapshot, error) {
	if l.snap.Index == 0 || l.snap.Index+1 < l.log.First() || !l.conf.covers(l.members.conf) {
		l.snapshots.want(ifNewer)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return snapshotMetadata(l.snap, l.conf.state.Raft()), nil
}

// raftError translates an error of the log for raft.
func (l *raftLog) raftError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, wal.ErrTrimmed):
		return raft.ErrCompacted
	case errors.Is(err, wal.ErrAbsent):
		return raft.ErrUnavailable
	}
	l.failed = err
	return err
}

func toRaft(e *segment.Entry) *raftpb.Entry {
	return &raftpb.Entry{
		Term:  new(uint64(e.Term)),
		Index: new(uint64(e.Index)),
		Type:  raftpb.EntryType(e.Type).Enum(),
		Data:  e.Data,
	}
}

func fromRaftEntry(e *raftpb.Entry) segment.Entry {
	return segment.Entry{
		Index: Index(e.GetIndex()),
		Term:  Term(e.GetTerm()),
		Type:  segment.EntryType(e.GetType()),
		Data:  e.GetData(),
	}
}

// discardLogger drops raft's log lines, because Status, Machine.Role and events report what matters. Raft's panics
// stay panics.
type discardLogger struct{}

func (discardLogger) Debug(...any)            {}
func (discardLogger) Debugf(string, ...any)   {}
func (discardLogger) Error(...any)            {}
func (discardLogger) Errorf(string, ...any)   {}
func (discardLogger) Info(...any)             {}
func (discardLogger) Infof(string, ...any)    {}
func (discardLogger) Warning(...any)          {}
func (discardLogger) Warningf(string, ...any) {}
func (discardLogger) Fatal(v ...any)          { panic("bug: raftstore: raft: " + fmt.Sprint(v...)) }
func (discardLogger) Fatalf(f string, v ...any) {
	panic("bug: raftstore: raft: " + fmt.Sprintf(f, v...))
}
func (discardLogger) Panic(v ...any) { panic("bug: raftstore: raft: " + fmt.Sprint(v...)) }
func (discardLogger) Panicf(f string, v ...any) {
	panic("bug: raftstore: raft: " + fmt.Sprintf(f, v...))
}
