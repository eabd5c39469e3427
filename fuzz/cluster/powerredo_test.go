//go:build system

package cluster

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
)

// cutsOfOneSet is after how many cuts the queues are replaced, because each cut reads all their entries.
const cutsOfOneSet = 10

// awaitRedo waits until every node confirms messages through its redo file.
func (c *cuts) awaitRedo() {
	c.r.t.Helper()
	c.r.await(c.queues[0], "every node uses its redo file", func(tally) bool {
		return !slices.ContainsFunc(c.r.nodes, func(x *node) bool { return !testbed.UsesRedo(x.Dir) })
	})
}

// All nodes lose power while their redo files have the records of many queues. Every tenth cut comes while those are
// written back. WEIDA_RUNS sets the number of cuts on each file system.
func TestPowerWithRedo(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	eachFS(t, func(t *testing.T, fs string, rng *rand.Rand) {
		withRedo := func(_ *testbed.Node, file testbed.NodeFile) { file["redo"] = true }
		disks := newDisks(t, 3, powercut.Options{FS: fs, Size: 1 << 30}, rng) // a ring needs four times its size free
		r := newRigOn(t, testbed.Options{Bin: weida, FastElections: true, Configure: withRedo}, disks)
		done := 0
		for set := range slices.Chunk(testseed.Range(t, soakCount(1, 50)), cutsOfOneSet) {
			var names []string
			for i := range 16 {
				names = append(names, fmt.Sprintf("q%d-%d", done, i))
			}
			c := newCutsOf(r, rng, control.QueueSpec{Replicas: 3}, wire.Replicated(2, wire.Flushed), []int{100}, names)
			for i := range set {
				c.awaitRedo()
				if i == cutsOfOneSet-1 {
					time.Sleep(10*time.Second + time.Duration(rng.Int64N(int64(15*time.Second))))
				}
				c.once()
			}
			c.awaitRedo()
			c.end()
			done += c.done
			if t.Failed() {
				return
			}
			r.drop(names...)
		}
		for _, x := range r.nodes {
			replays := strings.Count(x.Output(math.MaxInt32), testbed.RedoReplayed)
			t.Logf("%s has replayed records after %d of %d cuts", x.Name, replays, done)
			if 2*replays < done || strings.Contains(x.Output(math.MaxInt32), "redo_damaged") {
				t.Errorf("%s has seldom had records, or has taken a cut for damage", x.Name)
			}
		}
	})
}
