//go:build full

package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

const historyFile = "history.tar.zst"

// historyContents records a fixture in which fillHistory has run for each of storedQueues. The fixture also has a
// backupFile of the same state.
type historyContents struct {
	fixtureNodes
	Specs map[string]json.RawMessage // by admin path
}

// historyResources returns the manifests of the stream NAME, the queue NAME-kept, and defaults for NAME-mail*.
func historyResources(name string, replicas int) string {
	return fmt.Sprintf(`{kind: Queue, metadata: {name: %[1]s}, spec: {replicas: %[2]d, stream: true}}
---
{kind: Queue, metadata: {name: %[1]s-kept}, spec: {replicas: %[2]d, history: {bytes: 1Gi}}}
---
{kind: QueueDefaults, metadata: {name: %[1]s}, spec: {match: %[1]s-mail*, queue: {limits: {messages: 77}}}}
`, name, replicas)
}

// historyCommands leave the stream Q with a cut, a reader before the cut and one after it. Q-kept is paused. One of
// its messages is settled, one removed and one moved.
var historyCommands = []string{
	"apply -f history.yaml --wait",
	"create queue Q-mail --replicas N --wait",
	"pub Q --lines letters.txt --producer till",
	"read Q --reader late --count 1",
	"read Q --reader audit --count 3",
	"purge Q --history --before 2 --yes",
	"pub Q-kept --lines letters.txt --producer till",
	"sub Q-kept --count 1",
	"pause Q-kept",
	"remove Q-kept --offset 1 --yes",
	"move Q-kept --offset 2 --to Q-mail --yes",
}

func fillHistory(c *cluster, bin, name string) {
	c.write("history.yaml", historyResources(name, len(c.nodes)))
	c.write("letters.txt", "a\nb\nc\nd\ne\n")
	names := strings.NewReplacer("Q", name, "N", fmt.Sprint(len(c.nodes)))
	for _, command := range historyCommands {
		c.run(bin, strings.Fields(names.Replace(command))...)
	}
}

// checkFilledHistory expects what fillHistory has left, and uses it.
func checkFilledHistory(c *cluster, bin, name string) {
	c.awaitLive(name+"-kept", "is paused", func(l status.Live) bool { return l.Pause != nil })
	c.run(bin, "pub", name, "f")
	c.run(bin, "resume", name+"-kept")
	for _, want := range []struct {
		command, bodies string
		status          int
	}{
		{command: "read Q", bodies: "cdef"},
		{command: "read Q --from 4", bodies: "ef"},
		{command: "read Q --reader audit", bodies: "def"},
		{command: "read Q --reader late", bodies: "cdef", status: exitRefused},
		{command: "read Q-kept", bodies: "abcde"},
		{command: "sub Q-kept --count 2", bodies: "de"},
		{command: "sub Q-mail --count 1", bodies: "c"},
	} {
		r := c.try(bin, strings.Fields(strings.ReplaceAll(want.command, "Q", name))...)
		if r.status != want.status || strings.ReplaceAll(r.stdout, "\n", "") != want.bodies {
			c.t.Errorf("%s: %+v, want %+v", name, r, want)
		}
	}
	c.run(bin, "create", "queue", name+"-mail-new", "--wait")
	for _, queue := range []string{name + "-mail", name + "-mail-new"} {
		var got control.Queue
		must(c.t, json.Unmarshal([]byte(c.run(bin, "get", "queue", queue, "-o", "json")), &got))
		if got.Spec.Limits.Messages != 77 {
			c.t.Errorf("%s lacks its default: %+v", queue, got.Spec)
		}
	}
}

func generateHistory(t *testing.T, r *release) {
	packSizes(t, r, historyFile, func(c *cluster, bin, dir string) {
		c.start(bin, c.nodes...)
		c.awaitHealthy()
		c.awaitVersion(historyVersion, c.nodes...)
		fillHistory(c, bin, "snapshot")
		causeSnapshot(c, bin, c.dial(), "snapshot")
		causeSnapshot(c, bin, c.dial(), "snapshot-kept")
		if len(c.nodes) > 1 {
			c.joinAndRemove(bin) // the control group's snapshot has the first resources
		}
		fillHistory(c, bin, "log")
		var paths []string
		for _, q := range storedQueues {
			paths = append(paths, "/v1/queues/"+q, "/v1/queues/"+q+"-kept", "/v1/queuedefaults/"+q)
		}
		want := historyContents{c.fixtureNodes(), c.readSpecs(paths...)}
		must(t, os.Mkdir(filepath.Join(c.dir, "backup"), 0o700))
		c.run(bin, "backup", "--out", filepath.Join("backup", backupFile))
		c.kill(c.nodes...)
		saveFixture(c, dir, want, "backup")
	})
}

func checkHistoryContents(c *cluster, want *historyContents) {
	c.checkSpecs(want.Specs)
	for _, name := range storedQueues {
		c.awaitPreferredLeaders(name, name+"-kept", name+"-mail")
		checkFilledHistory(c, currentBinary(c.t), name)
	}
}

// TestHistoryStoreOpens starts today's binary on data directories with streams, named readers, a pause and defaults.
func TestHistoryStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, historyVersion, func(t *testing.T, r *release) {
		forEachSize(t, r.file(historyFile), func(c *cluster, want *historyContents) {
			c.start(currentBinary(c.t), c.nodes...)
			c.awaitHealthy()
			c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
			checkHistoryContents(c, want)
		})
	})
}

// TestHistoryBackupRestores restores the same contents from a backup file of format 5 or later.
func TestHistoryBackupRestores(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, historyVersion, func(t *testing.T, r *release) {
		checkHistoryContents(restoreFixture[historyContents](t, r.file(historyFile), 5))
	})
}
