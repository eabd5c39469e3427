package wal

import (
	"errors"
	"io"
	iofs "io/fs"
	"path/filepath"

	"weida/fsync"
	"weida/segment"
)

// A group's directory is built under a temporary name, flushed with all its files in one round, and then given its
// name. So a group's directory without a manifest is never an unfinished one: it is damage. And nothing inside needs an
// order of its own: a log that begins with a snapshot and a segment costs two flush rounds, as an empty one does.

// Origin is what a log begins with that does not begin empty.
type Origin struct {
	// Mark is the last entry that the snapshot covers; the first one appended follows it. Its index is at least 1.
	Mark Mark
	// Snapshot is the content of that snapshot. It is not kept.
	Snapshot []byte
	// HardState is the first one, if its term is above that of Mark.
	HardState HardState
}

// createLog makes the log of a group that has none, empty if o is nil.
func (s *Store) createLog(g segment.GroupID, o *Origin) (*Log, error) {
	l := newLog(s, g)
	tmp := l.dir + newSuffix
	err := s.fs.Mkdir(tmp)
	if errors.Is(err, iofs.ErrExist) { // of an attempt that met a full disk
		if err = s.removeTree(tmp); err == nil {
			err = s.fs.Mkdir(tmp)
		}
	}
	if err == nil {
		err = (&creation{l: l, dir: tmp}).run(o)
	}
	if err == nil {
		err = renameFlushed(s.fs, l.fl, filepath.Dir(l.dir), filepath.Base(tmp), filepath.Base(l.dir))
	}
	if err != nil && !errors.Is(err, errHalfway) {
		return nil, errors.Join(err, s.removeTree(tmp))
	}
	// It may be found after a crash, so it is known, flushed or not.
	s.mu.Lock()
	s.known[g] = true
	s.mu.Unlock()
	return l, err
}

// creation writes the files of a new log, and leaves the log as recovery would find it.
type creation struct {
	l     *Log
	dir   string
	dirty []fsync.Syncer
	open  []io.Closer
}

func (c *creation) run(o *Origin) error {
	err := c.write(o)
	if err == nil {
		err = flush(c.l.fl, c.dir, c.dirty...)
	}
	for _, f := range c.open {
		err = joinClose(err, f)
	}
	return err
}

func (c *creation) write(o *Origin) error {
	l := c.l
	d, err := l.fs.OpenDir(c.dir)
	if err != nil {
		return err
	}
	c.dirty, c.open = append(c.dirty, d), append(c.open, d)
	l.man = manifest{Seq: 1, Next: 1}
	if o != nil {
		if err := c.snapshot(o); err != nil {
			return err
		}
		if err := c.segment(); err != nil {
			return err
		}
	}
	l.state = HardState{Term: l.last.Term}
	if o != nil && o.HardState.Term > l.state.Term {
		l.state = o.HardState
	}
	l.hard = &hardStateFile{path: filepath.Join(l.dir, hardStateName), group: l.group, seq: 1, state: l.state}
	l.asked, l.promised = true, true
	l.recovered = Recovery{First: l.First(), Last: l.last, Commit: l.commit, HardState: l.state, Snapshot: l.snap}
	if err := c.file(manifestName, 0, manifestFile(l.group, &l.man)); err != nil {
		return err
	}
	return c.file(hardStateName, 0, firstHardState(l.group, l.state))
}

// file writes a new file, with room allocated for size bytes if that is not 0.
func (c *creation) file(name string, size int64, data []byte) error {
	f, err := c.l.fs.Create(filepath.Join(c.dir, name))
	if err != nil {
		return err
	}
	c.dirty, c.open = append(c.dirty, f), append(c.open, f)
	if size > 0 {
		if err := f.Allocate(0, size); err != nil {
			return err
		}
	}
	_, err = f.WriteAt(data, 0)
	return err
}

func (c *creation) snapshot(o *Origin) error {
	l := c.l
	data, info, err := snapshotFile(l.group, o.Mark, o.Snapshot, l.rand)
	if err != nil {
		return err
	}
	l.man.Snapshots, l.snapInfo = []snapInfo{info}, info
	l.snap, l.base, l.last, l.flushed, l.commit = o.Mark, o.Mark, o.Mark, o.Mark, o.Mark.Index
	return c.file(snapshotName(o.Mark.Index), 0, data)
}

func (c *creation) segment() error {
	l := c.l
	salt, err := segment.NewSalt(l.rand)
	if err != nil {
		return err
	}
	s := l.emptySegment(1, salt, l.last.Index+1)
	l.man.Segments, l.man.Next = []segInfo{s.info()}, 2
	l.segs, l.cur, l.numbered = []*seg{s}, s, 1
	return c.file(segmentName(1), s.size, s.header(l.man.Seq))
}
