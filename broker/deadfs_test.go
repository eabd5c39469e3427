package broker

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
)

// A file system that has shut down refuses writes before any flush can fail. The node ends all the same.
func TestFileSystemThatEnded(t *testing.T) {
	files := faultfs.New(fsync.OS())
	r := newRig(t, func(c *Config) { c.files = files })
	l := r.producer(wire.Stored(wire.Flushed))
	l.put(1, "before")
	for _, op := range []faultfs.Op{faultfs.OpOpenDir, faultfs.OpWrite} {
		files.Fail(faultfs.Match{Op: op}, 1, -1, syscall.EIO)
	}
	l.send(&wire.Publish{Seq: 2, Low: 2, Body: []byte("after")})
	select {
	case <-r.node.Failed():
	case <-time.After(patience):
		t.Fatal("the node goes on")
	}
	node := r.node
	r.node = nil
	if err := node.Close(); !errors.Is(err, syscall.EIO) {
		t.Errorf("it ends with %v", err)
	}
}
