package simplelog

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
)

// crashSizes has the sizes of the records of the search, by index. They fill three segments, and two have files.
var crashSizes = []int{
	1: 5, 0, 200 << 10, 270 << 10, 200 << 10, 9000, 200 << 10, 200 << 10, 3, 270 << 10, 200 << 10, 200 << 10, 5000, 1,
}

// evidence is what a program has been told, and what it has asked for.
type evidence struct{ written, flushed, trimmed, trimAsked uint64 }

// runUntilError appends the records, with flushes, trims and a restart between them.
func runUntilError(fs fsync.FS, disk *memfs.FS) (e evidence, err error) {
	for _, last := range []int{9, len(crashSizes) - 1} {
		s, err := storeOn(fs, disk)
		if err != nil {
			return e, err
		}
		if err := errors.Join(e.appendThrough(s, uint64(last)), s.Close()); err != nil {
			return e, err
		}
		e.flushed = e.written
	}
	return e, nil
}

func (e *evidence) appendThrough(s *Store, last uint64) error {
	l, err := s.Log(1)
	if err != nil {
		return err
	}
	for index := e.written + 1; index <= last; index++ {
		add := l.AppendWritten
		if index%3 == 1 {
			add = l.Append
		}
		if _, err := add(recordFor(index, crashSizes[index])); err != nil {
			return err
		}
		if e.written = index; index%3 == 1 {
			e.flushed = index
		}
		if index%4 == 0 {
			e.trimAsked = index - 1
			if err := l.Trim(e.trimAsked); err != nil {
				return err
			}
			e.trimmed = e.trimAsked
		}
	}
	return nil
}

// verify opens the log after a crash. It must have the records up to kept, and take another.
func (e *evidence) verify(disk *memfs.FS, kept uint64) (err error) {
	s, err := storeOn(disk, disk)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	l, err := s.Log(1)
	if err != nil {
		return err
	}
	first, last := l.First(), l.Last()
	if last < kept || last > e.written+1 || first != e.trimmed+1 && first != e.trimAsked+1 {
		return fmt.Errorf("the log has the records %d to %d", first, last)
	}
	err = l.Scan(first, func(index uint64, record []byte) error {
		if !bytes.Equal(record, recordFor(index, crashSizes[index])) {
			return fmt.Errorf("record %d differs", index)
		}
		return nil
	})
	if index, failed := l.Append(make([]byte, 270<<10)); failed != nil || index != last+1 {
		return errors.Join(fmt.Errorf("the append after record %d gives %d", last, index), failed)
	}
	return err
}

// searchCrashes ends the process at each call that changes the disk. It returns the first violation and the number of
// crash points.
func searchCrashes(t *testing.T, prepare func(*faultfs.FS)) (points int, _ error) {
	t.Helper()
	for points = 1; ; points += tier.Size(t, 9, 1) {
		disk := newDisk(t)
		fs := faultfs.New(disk)
		fs.Count(faultfs.Changes...)
		prepare(fs)
		if points%2 == 0 {
			fs.DieDuring(points, 1)
		} else {
			fs.DieBefore(points)
		}
		e, err := runUntilError(fs, disk)
		if !fs.Dead() {
			return points, err
		}
		killed := disk.Clone()
		killed.Kill()
		if err := e.verify(killed, e.written); err != nil {
			return points, fmt.Errorf("after a kill at call %d with %+v: %w", points, e, err)
		}
		for _, keep := range []memfs.Keep{memfs.KeepNone, memfs.KeepRandom} {
			cut := disk.Clone()
			cut.PowerCut(keep, rand.New(rand.NewPCG(uint64(points), 0)))
			if err := e.verify(cut, e.flushed); err != nil {
				return points, fmt.Errorf("after a power cut at call %d with %+v: %w", points, e, err)
			}
		}
	}
}

func TestCrashAtEveryCall(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	if points, err := searchCrashes(t, func(*faultfs.FS) {}); err != nil || points < 100 {
		t.Errorf("%d crash points: %v", points, err)
	}
}

func TestCrashSearchNoticesMissingFlushes(t *testing.T) {
	t.Parallel()
	_, err := searchCrashes(t, func(fs *faultfs.FS) {
		fs.IgnoreSync(".seg")
		fs.IgnoreSyncFS()
	})
	if err == nil || !strings.Contains(err.Error(), "after a power cut") {
		t.Errorf("got %v", err)
	}
}
