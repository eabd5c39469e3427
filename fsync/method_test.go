package fsync_test

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
)

// weakFS is a file system on which SyncFS is not enough.
type weakFS struct{ fsync.FS }

type weakDir struct{ fsync.Dir }

func (w weakFS) OpenDir(name string) (fsync.Dir, error) {
	d, err := w.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return weakDir{d}, nil
}

func (weakDir) FlushMethod() fsync.Method { return fsync.Method{Strategy: fsync.Files} }

// weakTree makes two directories and three written files on a weakFS.
func weakTree(t *testing.T) (fs *faultfs.FS, files []fsync.Syncer) {
	t.Helper()
	fs = faultfs.New(weakFS{memfs.New()})
	if err := errors.Join(fs.Mkdir("/data"), fs.Mkdir("/data/sub")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"/data/a", "/data/sub/b", "/data/sub/c"} {
		f, err := fs.Create(name)
		if err == nil {
			_, err = f.WriteAt([]byte(name), 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	return fs, files
}

// flushedPaths returns the sorted paths that were flushed by themselves. A SyncFS fails the test.
func flushedPaths(t *testing.T, fs *faultfs.FS) (paths []string) {
	t.Helper()
	for _, c := range fs.Trace() {
		if c.Op == faultfs.OpSyncFS {
			t.Error("SyncFS was called where it is not enough")
		}
		if c.Op == faultfs.OpSync || c.Op == faultfs.OpSyncDir {
			paths = append(paths, c.Path)
		}
	}
	slices.Sort(paths)
	return paths
}

func TestRoundsGoFileByFileWhereSyncFSIsNotEnough(t *testing.T) {
	for _, s := range []fsync.Strategy{fsync.Auto, fsync.Whole} {
		fs, files := weakTree(t)
		root, err := fs.OpenDir("/data")
		if err != nil {
			t.Fatal(err)
		}
		f := fsync.NewFlusher(fsync.Options{Root: root, Strategy: s})
		if err := errors.Join(f.Flush("all", files...), f.Close()); err != nil {
			t.Fatal(err)
		}
		if got, want := flushedPaths(t, fs), []string{"/data/a", "/data/sub/b", "/data/sub/c"}; !slices.Equal(got, want) {
			t.Errorf("strategy %d flushed %v, want %v", s, got, want)
		}
	}
}

func TestSyncTreeFlushesEveryEntryWhereSyncFSIsNotEnough(t *testing.T) {
	fs, _ := weakTree(t)
	if err := fsync.SyncTree(fs, "/data"); err != nil {
		t.Fatal(err)
	}
	want := []string{"/data", "/data/a", "/data/sub", "/data/sub/b", "/data/sub/c"}
	if got := flushedPaths(t, fs); !slices.Equal(got, want) {
		t.Errorf("flushed %v, want %v", got, want)
	}
}

func TestSyncTreeErrors(t *testing.T) {
	for _, c := range []struct {
		op        faultfs.Op
		path      string
		err, want error
	}{
		{faultfs.OpSync, "b", syscall.EIO, syscall.EIO},
		{faultfs.OpSync, "b", syscall.EACCES, syscall.EACCES},
		{faultfs.OpSyncDir, "sub", syscall.EIO, syscall.EIO},
		{faultfs.OpOpen, "b", syscall.EMFILE, syscall.EMFILE},
		{faultfs.OpList, "sub", syscall.EIO, syscall.EIO},
		{faultfs.OpOpen, "b", syscall.EACCES, nil},
		{faultfs.OpList, "sub", syscall.EACCES, nil},
	} {
		fs, _ := weakTree(t)
		fs.Fail(faultfs.Match{Op: c.op, Path: c.path}, 1, 1, c.err)
		if err := fsync.SyncTree(fs, "/data"); !errors.Is(err, c.want) {
			t.Errorf("%s of %s fails with %v: SyncTree returns %v, want %v", c.op, c.path, c.err, err, c.want)
		}
	}
}
