//go:build full

package storage_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/virtual"
)

func TestMissingSnapshotOfADormantReplicaIsFound(t *testing.T) {
	t.Parallel()
	for finder, limit := range map[string]time.Duration{"the start": 20 * time.Second, "the scrub": 2 * time.Minute} {
		virtual.Run(t, finder, func(t *testing.T) {
			c := newIdleCluster(t, 3)
			dir := c.GroupDir(1, "q")
			rebuilt := func() bool {
				q := rig.ReplicaOf(c.Nodes[1], "q")
				return q != nil && q.Counts().Ready == 1
			}
			c.Stop(1)
			c.Check(os.RemoveAll(dir)) // the new replica begins with a snapshot
			c.Start(1)
			c.Until("the replica is rebuilt", rebuilt)
			c.awaitHealthy()
			c.coldStart()
			c.wantDormant("other", "q")
			snapshots, err := filepath.Glob(filepath.Join(dir, "*.snap"))
			if err != nil || len(snapshots) != 1 {
				t.Fatalf("the replica has the snapshots %q, %v", snapshots, err)
			}
			c.Check(os.Remove(snapshots[0]))
			if finder == "the start" {
				c.Stop(1)
				c.Start(1)
			}
			for began := time.Now(); !rebuilt(); time.Sleep(100 * time.Millisecond) {
				if time.Since(began) > limit {
					t.Fatal("the replica is not rebuilt")
				}
			}
			c.awaitHealthy()
		})
	}
}
