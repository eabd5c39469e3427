//go:build full

package connectortest_test

import (
	"slices"
	"strings"
	"testing"

	"weida/broker/connector"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
)

// A sink flushes what its file already holds before it records the file's end. Otherwise a power cut could leave the
// file shorter than the state says, and the sink would stop with FileChanged.
func TestSinkFlushesExistingContentFirst(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f", "before\n")
		r.publish("one")
		disk := faultfs.New(fsync.OS())
		o := r.options(sinkSpec())
		o.Files = disk
		u := r.run(o)
		u.until("done", func(s connector.Status) bool { return s.Messages == 1 })
		u.stop()
		calls := disk.Trace()
		flushed := slices.IndexFunc(calls, func(c faultfs.Call) bool {
			return c.Op == faultfs.OpSync && c.Path == r.path("f")
		})
		saved := slices.IndexFunc(calls, func(c faultfs.Call) bool {
			return c.Op == faultfs.OpRename && !strings.Contains(c.Path, ".owner")
		})
		if flushed < 0 || saved < flushed {
			t.Errorf("the state was saved in call %d, and the file first flushed in call %d", saved, flushed)
		}
	})
}
