//go:build full

package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// TestHoldAndReturn runs all nodes on today's binary under load, with the version held, and then returns them to the
// latest release. That release must deliver every message.
func TestHoldAndReturn(t *testing.T) {
	tier.System(t)
	if !tier.IsLong() { // the load of the long tier takes all processors
		t.Parallel()
	}
	r := latestRelease()
	released, current := r.binary(t), currentBinary(t)
	c := startCluster(t, released, r)
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	l, backlog, _ := startReleasedLoad(c, released)

	c.hold = true
	for _, n := range c.nodes {
		c.replace(current, n)
	}
	c.awaitHealthy()
	l.consume(l.addQueue(current, "made-while-held", "--replicas=3"))
	fillHistory(c, current, "held")
	c.checkDeadLetter(current, "dies-while-held", n1, n2)
	l.awaitProgress("while the version is held")
	held := fmt.Sprintf("n1 (WEIDA_HOLD_VERSION=%d), n2 (WEIDA_HOLD_VERSION=%[1]d), n3 (", r.clusterVersion)
	if got := c.try(current, "status"); !strings.Contains(got.stdout, held) {
		t.Errorf("status: %+v", got)
	}
	if tier.IsLong() {
		c.joinAndRemove(current) // today's binary writes and sends a snapshot of the registry
		catchUpBySnapshot(l, current, n1, n3)
	}
	c.expectVersion(r.clusterVersion, c.nodes...)

	c.kill(n1)
	c.start(released, n1)
	c.awaitHealthy()
	c.replace(released, n2)
	c.awaitHealthy()
	c.replace(released, n3)
	c.awaitHealthy()
	l.awaitProgress("after the return")
	checkFilledHistory(c, released, "held")
	checkFilledTeam(c, released, "before")
	l.consume(backlog)
	l.finish()
	c.stop(c.nodes...)
	c.verifyStores(released)
}

// A single node that was founded with the hold returns with its data, and the latest release restores its backup.
// Without the hold, the version rises at the next start.
func TestHoldOfASingleNode(t *testing.T) {
	tier.System(t)
	t.Parallel()
	released, current := latestRelease().binary(t), currentBinary(t)
	c := newCluster(t, current, t.TempDir(), "127.0.0.1", 1)
	n1 := c.nodes[0]
	c.hold = true
	c.start(current, n1)
	fillHistory(c, current, "held")
	fillTeam(c, current, "held")
	c.run(current, "create", "queue", "later", "--wait")
	c.run(current, "create", "exchange", "later", "--type=fanout", "--delayed")
	c.run(current, "bind", "later", "later")
	c.run(current, "client", "add", "gone", "--publish", "later")
	c.run(current, "client", "revoke", "gone")
	c.run(current, "backup", "--out", backupFile)
	c.replace(released, n1)
	c.awaitHealthy()
	checkFilledHistory(c, released, "held")
	checkFilledTeam(c, released, "held")

	restored := newCluster(t, released, t.TempDir(), "127.0.0.1", 1)
	restored.start(released, restored.nodes...)
	restored.run(released, "restore", filepath.Join(c.dir, backupFile))
	checkFilledHistory(restored, released, "held")

	c.hold = false
	c.replace(current, n1)
	c.expectVersion(int(control.MaxClusterVersion), n1)
}
