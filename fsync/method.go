package fsync

import (
	"errors"
	iofs "io/fs"
	"path/filepath"
	"sync"
)

// Method says how to flush many files below one directory, and why.
type Method struct {
	// Strategy is Whole where a successful Dir.SyncFS proves that everything is durable, and Files elsewhere.
	Strategy Strategy
	// Reason is one sentence for operators.
	Reason string
}

// MethodOf returns the flush method of an open directory. A Dir reports it through an optional method `FlushMethod()
// Method`, which a wrapper must forward. Without that method, SyncFS is trusted.
func MethodOf(d Dir) Method {
	if m, ok := d.(interface{ FlushMethod() Method }); ok {
		return m.FlushMethod()
	}
	return Method{Whole, "the file system implements SyncFS itself"}
}

// onDevice is an open file or directory that knows which file system it is on.
type onDevice interface {
	device() (id uint64, known bool)
}

// covers reports whether s is on the file system of root, so that root's SyncFS reaches it.
func covers(root Dir, s Syncer) bool {
	r, ok := root.(onDevice)
	if !ok {
		return true
	}
	f, ok := s.(onDevice)
	if !ok {
		return true
	}
	a, knownA := r.device()
	b, knownB := f.device()
	return knownA && knownB && a == b
}

// treeWorkers bounds the files that SyncTree flushes at a time.
const treeWorkers = 8

// SyncTree makes every file and directory below dir durable, whichever process wrote it. It uses one SyncFS where that
// is enough, and flushes each file and directory elsewhere. It skips what this process may not open, such as
// lost+found, because the store cannot have written there.
func SyncTree(fs FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	mounts, ok := d.(interface{ hasMountBelow() bool })
	if MethodOf(d).Strategy == Whole && (!ok || !mounts.hasMountBelow()) {
		return errors.Join(d.SyncFS(), d.Close())
	}
	t := &treeSync{fs: fs, slots: make(chan struct{}, treeWorkers)}
	err = t.walk(dir)
	t.running.Wait()
	return errors.Join(err, t.err, d.Sync(), d.Close())
}

// treeSync flushes the entries of a directory tree one by one, several at a time.
type treeSync struct {
	fs      FS
	slots   chan struct{}
	running sync.WaitGroup

	mu  sync.Mutex
	err error // the first failed flush
}

func (t *treeSync) walk(dir string) error {
	list, err := t.fs.List(dir)
	if err != nil {
		return err
	}
	for _, e := range list {
		name := filepath.Join(dir, e.Name)
		switch e.Kind {
		case Regular:
			t.start(name, syncFile)
		case Directory:
			if err := t.walk(name); err != nil && !outOfReach(err) {
				return err
			}
			t.start(name, syncDir)
		case Other:
		}
	}
	return nil
}

func (t *treeSync) start(name string, flush func(FS, string) error) {
	t.slots <- struct{}{}
	t.running.Go(func() {
		defer func() { <-t.slots }()
		err := flush(t.fs, name)
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.err == nil && !outOfReach(err) {
			t.err = err
		}
	})
}

// outOfReach reports whether err means that a name is gone or belongs to another user. It is false for a failed flush.
func outOfReach(err error) bool {
	if e, ok := errors.AsType[*Error](err); !ok || e.Op != "open" && e.Op != "opendir" && e.Op != "list" {
		return false
	}
	return errors.Is(err, iofs.ErrNotExist) || errors.Is(err, iofs.ErrPermission)
}

func syncFile(fs FS, name string) error {
	f, err := fs.Open(name, ReadOnly)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
