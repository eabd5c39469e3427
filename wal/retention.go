package wal

import (
	"fmt"
	"io"

	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// This file retains and releases runs: n bodies with consecutive refs. The cost depends on the number of segments that
// hold them, not on n.

// RetainRun reports whether the log has the body first or a tombstone for it, as Holds does. The same is true of k of
// the n bodies from first on, and k is at least 1. It retains those k, unless they are retained already. After an
// error, the segments that may hold them are kept.
func (l *Log) RetainRun(first segment.BodyRef, n uint64) (k uint64, held bool, err error) {
	bt := l.bodies
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	if b := bt.large[first]; b != nil && !b.unproved() {
		b.live = max(b.live, 1)
		return 1, !b.trimming, nil
	} else if b != nil {
		b.abandoned = false // it awaits its LeftoverCheck
	}
	s, k, err := bt.leadingLocked(first, n)
	switch {
	case err != nil:
		bt.pinLocked(first, k, err)
		return k, false, err
	case s == nil || s.trimming.Load():
		k, held = bt.voids.Leading(first, k)
		return k, held, nil
	case !s.pinned:
		s.live += int64(s.kept.AddRun(first, k))
	}
	bt.pending.RemoveRun(first, k)
	return k, true, nil
}

// StoredRun is like RetainRun, but changes nothing and counts no tombstone as a body. It reads no body, so a stored one
// may be damaged. So may one that is hidden by a damaged footer, which counts as stored.
func (l *Log) StoredRun(first segment.BodyRef, n uint64) (k uint64, stored bool) {
	bt := l.bodies
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	if bt.large[first] != nil {
		return 1, !bt.voids.Has(first)
	}
	s, k, err := bt.leadingLocked(first, n)
	return k, s != nil || err != nil
}

// ReleaseRun is Release for n bodies, inline or large.
func (l *Log) ReleaseRun(first segment.BodyRef, n uint64) { l.bodies.release(first, n) }

func (bt *bodyTable) release(first segment.BodyRef, n uint64) {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	for k := uint64(0); n > 0; first.Seq, n = first.Seq+k, n-k {
		k = bt.releaseLeadingLocked(first, n)
	}
}

// releaseLeadingLocked releases some of n bodies from first on, and returns their number.
func (bt *bodyTable) releaseLeadingLocked(first segment.BodyRef, n uint64) uint64 {
	tooOften := func() { panic(fmt.Sprintf("bug: wal: a body from %v on was released more often than retained", first)) }
	if b := bt.large[first]; b != nil {
		if b.live--; b.live < 0 {
			tooOften()
		}
		return 1
	}
	if bt.extraRetains[first] > 0 {
		if bt.extraRetains[first]--; bt.extraRetains[first] == 0 {
			delete(bt.extraRetains, first)
		}
		return 1
	}
	if len(bt.extraRetains) > 0 {
		n = 1
	}
	s, k, err := bt.leadingLocked(first, n)
	if err != nil {
		bt.pinLocked(first, k, err)
	}
	if s != nil && !s.pinned {
		removed := s.kept.RemoveRun(first, k)
		if s.live -= int64(removed); removed < k && !s.trimming.Load() { // RetainRun skips such a segment
			tooOften()
		}
	}
	return k
}

// AbandonUnnamed lets Trim drop the stored bodies that no entry names and that are not retained. Otherwise they wait
// for their entries until their term is over.
func (l *Log) AbandonUnnamed() {
	l.segs.mu.Lock()
	defer l.segs.mu.Unlock()
	l.bodies.pending = index.RefSet{}
	for _, b := range l.bodies.large {
		b.abandoned = b.index == 0
	}
}

// AwaitEntry keeps the stored bodies that an entry names, until it is appended or AbandonUnnamed is called.
func (l *Log) AwaitEntry(e *segment.Entry) {
	bt := l.bodies
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	_ = eachCommit(e, func(c segment.Commit) error { // its append reports the errors
		if b := bt.large[c.Ref]; b != nil {
			b.abandoned = false
		} else if s, _ := bt.holderLocked(c.Ref); s != nil && !s.trimming.Load() {
			bt.pending.Add(c.Ref)
		}
		return nil
	})
}

// LeftoverCheck returns nil, unless the large body c has a file that does not count because a crash may have left it
// unfinished. The function that it returns flushes and reads that file, on any goroutine. If it returns nil, the file
// counts.
func (l *Log) LeftoverCheck(c segment.Commit) func() error {
	l.segs.mu.Lock()
	defer l.segs.mu.Unlock()
	b := l.bodies.large[c.Ref]
	if b == nil || !b.unproved() {
		return nil
	}
	return func() error {
		err := l.bodies.prove(c)
		l.segs.mu.Lock()
		defer l.segs.mu.Unlock()
		b.leftover = b.leftover && err != nil // if NewBody has replaced the file, b is no longer in the table
		return err
	}
}

// prove makes the file of a large body durable, and verifies what the disk then has.
func (bt *bodyTable) prove(c segment.Commit) error {
	f, err := format.OpenBody(bt.fs, bt.dir, bt.group, c)
	if err != nil {
		return err
	}
	defer bt.closeFile(f)
	if err := format.Flush(bt.fl, bt.path(format.BodyName(c.Ref)), f.File); err != nil {
		return err
	}
	if err := format.FlushDir(bt.fs, bt.fl, bt.dir); err != nil {
		return bt.fault("flush the directory", err)
	}
	if err := f.File.DropCache(0, 0); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, f)
	return err
}
