//go:build full

package compat

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

const (
	backupArchive = "backup.tar.zst"
	backupFile    = "weida.backup"
	backupQueue   = "log"
)

// generateBackup has a release back up a queue with deliveryMessages, its full dead-letter queue, a client with a token
// and a connector. contentsFile has their specs.
func generateBackup(t *testing.T, r *release) {
	bin, out := r.binary(t), t.TempDir()
	c := newCluster(t, bin, t.TempDir(), "127.0.0.1", 1)
	c.start(bin, c.nodes...)
	c.awaitVersion(deliveryVersion, c.nodes...)
	fillDelivery(c, bin, backupQueue)
	c.run(bin, "client", "add", "shop", "--publish", backupQueue)
	c.run(bin, "client", "token", "add", "shop")
	c.run(bin, "create", "queue", lineQueue, "--durability", "written", "--bytes", "1MiB")
	c.write("connector.json", fileConnector("writer", "sink", "out.txt", "flushed", "duplicates"))
	c.run(bin, "apply", "-f", "connector.json")

	dir := filepath.Join(out, "backup")
	must(t, os.Mkdir(dir, 0o700))
	c.run(bin, "backup", "--out", filepath.Join(dir, backupFile))
	specs, err := json.Marshal(c.readSpecs("/v1/clients/shop", "/v1/connectors/writer", "/v1/queues/"+lineQueue,
		"/v1/queues/"+backupQueue, "/v1/queues/"+backupQueue+"-dead"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, contentsFile), specs, 0o600))
	c.stop(c.nodes...)
	pack(t, out, r.file(backupArchive))
}

// TestBackupRestores restores a released backup file into a new node with today's binary.
func TestBackupRestores(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, deliveryVersion, func(t *testing.T, r *release) {
		bin, dir := currentBinary(t), unpack(t, r.file(backupArchive), "backup")
		c := newCluster(t, bin, t.TempDir(), "127.0.0.1", 1)
		c.start(bin, c.nodes...)
		c.awaitVersion(deliveryVersion, c.nodes...)
		c.run(bin, "restore", filepath.Join(dir, backupFile))

		data, err := os.ReadFile(filepath.Join(dir, contentsFile))
		must(t, err)
		var specs map[string]json.RawMessage
		must(t, json.Unmarshal(data, &specs))
		c.checkSpecs(specs)

		// The queue's first message had left before the backup, so each offset is one lower now.
		conn := c.dial()
		checkMovesEnd(c, conn, backupQueue, 2, func(offset int) int { return max(offset-1, 0) })
		var want []peeked
		for offset, m := range deliveryMessages[releasedOffset:] {
			want = append(want, peeked{
				Offset: uint64(offset + releasedOffset - 1), Body: true, Headers: traceHeader,
				Delayed: m.delay > 0, Expires: m.ttl > 0,
			})
		}
		got := peekAll(t, conn, backupQueue, func(offset uint64) []byte { return deliveryBody(backupQueue)(offset + 1) })
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("messages differ (-want +got):\n%s", diff)
		}
	})
}

// restoreFixture restores the backupFile of an archive into a new node. The file must have at least the given format.
func restoreFixture[C any](t *testing.T, archive string, least uint32) (*cluster, *C) {
	dir := unpack(t, archive, "single")
	file := filepath.Join(dir, "backup", backupFile)
	backup, backupErr := os.ReadFile(file)
	contents, err := os.ReadFile(filepath.Join(dir, contentsFile))
	var want C
	must(t, errors.Join(backupErr, err, json.Unmarshal(contents, &want)))
	if format := binary.BigEndian.Uint32(backup[len("WEIDABAK"):]); format < least {
		t.Fatalf("the backup has format %d", format)
	}
	bin := currentBinary(t)
	c := newCluster(t, bin, t.TempDir(), "127.0.0.1", 1)
	c.start(bin, c.nodes...)
	c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
	c.run(bin, "restore", file)
	return c, &want
}
