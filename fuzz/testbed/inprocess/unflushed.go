package inprocess

import (
	"weida/fsync"
)

// RealFlushes makes the nodes of all later clusters flush their files. Otherwise a node in virtual time leaves out the
// calls, which take no virtual time but much real time. A package that tests the disk sets it in TestMain.
var RealFlushes bool

// unflushedFS is a file system whose flushes do nothing.
type unflushedFS struct{ fsync.FS }

func (fs unflushedFS) Create(name string) (fsync.File, error) { return unflushed(fs.FS.Create(name)) }

func (fs unflushedFS) Open(name string, access fsync.Access) (fsync.File, error) {
	return unflushed(fs.FS.Open(name, access))
}

func (fs unflushedFS) OpenDir(name string) (fsync.Dir, error) {
	d, err := fs.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return unflushedDir{d}, nil
}

func unflushed(f fsync.File, err error) (fsync.File, error) {
	if err != nil {
		return nil, err
	}
	return unflushedFile{f}, nil
}

type unflushedFile struct{ fsync.File }

func (unflushedFile) Sync() error                 { return nil }
func (unflushedFile) StartWrite(_, _ int64) error { return nil }
func (unflushedFile) DropCache(_, _ int64) error  { return nil }
func (f unflushedFile) Truncate(size int64) error { return fsync.Cut(f.File, size) }

type unflushedDir struct{ fsync.Dir }

func (unflushedDir) Sync() error   { return nil }
func (unflushedDir) SyncFS() error { return nil }
