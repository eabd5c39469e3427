package broker_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/fsync"
	"weida/fsync/faultfs"
)

// All nodes end in the middle of making their replicas of a queue, at each of its steps. None has voted, so none is
// lost: after a start the founders serve it.
func TestHalfMadeQueueServes(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]faultfs.Match{
		"before its directory": {Op: faultfs.OpMkdir, Path: "*.new"},
		"before its name":      {Op: faultfs.OpRename, Path: "*.new"},
		"before it is noted":   {Op: faultfs.OpRename, Path: "begun*"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var disks []*faultfs.FS
			r := newClusterWith(t, 3, func(c *broker.Config) {
				disks = append(disks, faultfs.New(fsync.OS()))
				broker.OnFiles(c, disks[len(disks)-1])
			})
			r.make("first", control.QueueSpec{Replicas: 1})
			before := make([]int, len(disks))
			for i, d := range disks {
				before[i] = len(d.Trace())
				d.Fail(m, 1, -1, syscall.ENOSPC)
			}
			for r.any().ApplyQueue(r.ctx, "q", control.QueueSpec{Replicas: 3}) != nil && r.ctx.Err() == nil {
			}
			met := func(c faultfs.Call) bool { return c.Op == m.Op && strings.Contains(c.Path, strings.Trim(m.Path, "*")) }
			for i, d := range disks {
				for !slices.ContainsFunc(d.Trace()[before[i]:], met) && r.ctx.Err() == nil {
					time.Sleep(10 * time.Millisecond)
				}
			}
			group := strconv.FormatUint(r.any().Registry().Queues[1].Metadata.UID, 10)
			for i, d := range disks {
				r.stop(i)
				d.Heal()
				_, noted := os.Stat(filepath.Join(r.configs[i].Dir, "begun"))
				if _, err := os.Stat(filepath.Join(r.configs[i].Dir, "groups", group)); err != nil && noted == nil {
					t.Fatalf("node %d has noted a replica as begun that never was: %v", i+1, err)
				}
			}
			for i := range disks {
				r.start(i)
			}
			for i, n := range r.nodes {
				if err := n.AwaitQueue(r.ctx, "q"); err != nil {
					t.Fatal(err)
				}
				if _, err := os.Stat(filepath.Join(r.configs[i].Dir, "begun")); err != nil {
					t.Errorf("node %d takes part and has not noted it: %v", i+1, err)
				}
			}
		})
	}
}
