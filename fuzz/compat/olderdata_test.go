//go:build full

package compat

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// checkWithDeadMember starts all nodes of a fixture but the last. They reach the version of the latest release without
// it, and serve every message of the queues that have a replica on them.
func checkWithDeadMember(c *cluster, want *contents) {
	alive := c.nodes[:len(c.nodes)-1]
	c.start(currentBinary(c.t), alive...)
	c.awaitVersion(int(control.MinClusterVersion), alive...)
	c.awaitAddresses(alive...)
	checkQueuesOn(c, want, alive...)
	c.expectVersion(int(control.MinClusterVersion), alive...)
}

// checkQueuesOn compares the messages of the queues that have a replica on one of the nodes.
func checkQueuesOn(c *cluster, want *contents, nodes ...*node) {
	t, conn, checked := c.t, c.dial(), 0
	defer conn.Close()
	for name, contents := range want.Queues {
		q, err := getJSON[status.Queue](nodes[0], "/v1/queues/"+name)
		must(t, err)
		if !slices.ContainsFunc(q.Status.Placement, func(r control.Replica) bool {
			return slices.ContainsFunc(nodes, func(n *node) bool { return n.key.String() == r.Node })
		}) {
			continue
		}
		c.awaitLive(name, "is open", func(l status.Live) bool { return l.In == contents.Counts.In })
		checkMessages(t, name, conn.Peek(bounded(t), name, client.PeekOptions{}), contents.Messages)
		checked += len(contents.Messages)
	}
	if checked == 0 {
		t.Error("the nodes have no message")
	}
}

// One node with older data serves nothing, and says why. A recovery lets it serve without the others.
func TestOlderDataWithoutAMajority(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	forEachOlderRelease(t, func(t *testing.T, r *release) {
		c, want := openFixture[contents](t, r.file(storesFile), "cluster-stopped")
		bin, n1 := currentBinary(t), c.nodes[0]
		c.start(bin, n1)
		if got := c.try(bin, "status"); !strings.Contains(got.stdout, "start a majority of the nodes") {
			t.Errorf("status: %+v", got)
		}
		if got := c.try(bin, "create", "queue", "early"); got.status != exitRefused {
			t.Errorf("a new queue: %+v", got)
		}
		local, err := getJSON[struct{ Groups []groupState }](n1, "/v1/local/groups")
		must(t, err)
		if len(local.Groups) != 1 {
			t.Errorf("queues are open: %+v", local.Groups)
		}
		for name := range want.Queues { // a recovery creates the others again, without messages
			q, err := getJSON[status.Queue](n1, "/v1/queues/"+name)
			must(t, err)
			if !slices.ContainsFunc(q.Status.Placement, func(r control.Replica) bool { return r.Node == n1.key.String() }) {
				delete(want.Queues, name)
			}
		}
		c.stop(n1)
		c.run(bin, "quorum", "recover", "--config", "n1.yaml", "--yes")
		c.start(bin, n1)
		c.awaitVersion(int(control.MaxClusterVersion), n1)
		checkQueuesOn(c, want, n1)
	})
}

// The version rises further once a dead member is removed.
func TestOlderDataAfterTheRemovalOfAMember(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	forEachOlderRelease(t, func(t *testing.T, r *release) {
		c, want := openFixture[contents](t, r.file(storesFile), "cluster-stopped")
		bin, alive := currentBinary(t), c.nodes[:2]
		checkWithDeadMember(c, want)
		n4 := c.join(bin)
		for name := range want.Queues {
			q, err := getJSON[status.Queue](alive[0], "/v1/queues/"+name)
			must(t, err)
			if rows := q.Status.Placement; len(rows) == 1 && rows[0].Node == c.nodes[2].key.String() {
				c.run(bin, "quorum", "recover", name, "--yes")
				delete(want.Queues, name)
			}
		}
		eventually(t, "n3 is removed", func() error {
			if got := c.try(bin, "node", "remove", "n3", "--wait"); got.status != 0 {
				return fmt.Errorf("%+v", got)
			}
			return nil
		})
		c.nodes[2] = n4
		c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
		checkQueuesOn(c, want, c.nodes...)
	})
}

// forEachOlderRelease is forEachRelease for the releases before the latest.
func forEachOlderRelease(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range latestRelease().earlier() {
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// The latest release stays at the version of its data while a member is down. Today's binary does not start there.
func TestStartInAnOlderClusterChangesNothing(t *testing.T) {
	tier.System(t)
	t.Parallel()
	earlier := latestRelease().earlier()
	r := earlier[len(earlier)-1]
	c, _ := openFixture[contents](t, r.file(storesFile), "cluster-killed")
	c.start(latestRelease().binary(t), c.nodes[:2]...)
	c.expectRefusedStart(r, c.nodes[2])
}

// Beside nodes of an older release, today's binary does not start, and the node can go on with that release. An older
// node beside today's is refused with the step to take, and has its data afterwards.
func TestOlderReleaseIsRefused(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	forEachOlderRelease(t, func(t *testing.T, r *release) {
		released, current := r.binary(t), currentBinary(t)
		c, want := openFixture[contents](t, r.file(storesFile), "cluster-stopped")
		n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
		c.start(released, n1, n2)
		c.expectRefusedStart(r, n3)
		c.start(released, n3)
		if r != releases[0] { // it dials the addresses in its control log, and these nodes have new ones
			c.awaitHealthy()
		}

		c.stop(c.nodes...)
		c.start(current, n1, n2)
		c.awaitVersion(int(control.MinClusterVersion), n1, n2)
		c.start(released, n3)
		eventually(t, "status names the step", func() error {
			if got := c.try(current, "status"); !strings.Contains(got.stdout, "stop that node, and start it with this build") {
				return fmt.Errorf("%+v", got)
			}
			return nil
		})
		c.stop(n3)
		checkStore(c, want)
	})
}

// expectRefusedStart starts today's binary on a node whose cluster runs at the version of release r.
func (c *cluster) expectRefusedStart(r *release, n *node) {
	t := c.t
	before := hashFiles(t, n.dir)
	c.launch(currentBinary(t), n)
	select {
	case <-n.exited:
	case <-time.After(waitMax):
		t.Fatal("the node keeps running")
	}
	for _, want := range []string{fmt.Sprint("still runs at version ", r.clusterVersion, " (n1, n2)"), "stop all nodes"} {
		if n.cmd.ProcessState.Success() || !strings.Contains(n.logTail(), want) {
			t.Errorf("it ends with %v, and must say %q", n.cmd.ProcessState, want)
		}
	}
	if after := hashFiles(t, n.dir); !maps.Equal(before, after) {
		t.Errorf("the data directory has changed (-before +after):\n%s", cmp.Diff(before, after))
	}
}

// hashFiles returns the digest of each file below dir, and "" for each directory.
func hashFiles(t *testing.T, dir string) map[string]string {
	files, sums := os.DirFS(dir), make(map[string]string)
	must(t, fs.WalkDir(files, ".", func(path string, d fs.DirEntry, err error) error {
		sums[path] = ""
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(files, path)
		sums[path] = fmt.Sprintf("%x", sha256.Sum256(data))
		return err
	}))
	return sums
}
