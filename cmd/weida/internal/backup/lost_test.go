//go:build full

package backup

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/terminal"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// The only copy of a body is damaged, so the queue's new replicas are built without it.
func TestBackupOfALostMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startTestCluster(t, 3)
		spec := control.QueueSpec{Replicas: 3, History: control.HistoryLimits{Bytes: 1 << 30}}
		alone := spec
		alone.Replicas, alone.Placement.Nodes = 1, []string{"n1"}
		c.MakeQueue("demo", alone)
		p := c.Producer(c.client, "demo", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		succeed(t, publishNumbered(c.Ctx, p, 149, 152))
		files, err := filepath.Glob(filepath.Join(c.GroupDir(0, "demo"), "*.body"))
		succeed(t, err)
		f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
		succeed(t, err)
		_, err = f.WriteAt(bytes.Repeat([]byte{0xff}, 8), 1_200_000)
		succeed(t, errors.Join(err, f.Close()))
		c.MakeQueue("demo", spec)
		c.Stop(0)
		c.api, c.client = c.Admin(1), c.Client(1, 2)

		b := &backupRun{api: c.api, client: c.client, bar: &terminal.Bar{}}
		b.Timeout = inprocess.Timeout
		out, err := os.Create(filepath.Join(t.TempDir(), "backup"))
		succeed(t, err)
		defer func() { succeed(t, out.Close()) }()
		b.writer, err = archive.NewWriter(out, archive.Header{ID: "test"})
		succeed(t, err)
		if _, err = b.queue(c.Ctx, c.queue(), false); !adminclient.HasCode(err, wire.BodyDamaged) {
			t.Fatalf("the backup ends with %v", err)
		}
		said := b.queueFailure(c.Ctx, "demo", err).Error()
		for _, want := range []string{"queue/demo", "no replica", "offset is 1 ", "reject", "--skip-queue demo"} {
			if !strings.Contains(said, want) {
				t.Errorf("%q lacks %q", said, want)
			}
		}

		k := c.Consumer(c.client, "demo", client.ConsumerOptions{Limit: 3})
		for d := range c.Each(k.Deliveries(c.Ctx)) {
			if _, err := io.ReadAll(d.Body()); err != nil {
				succeed(t, d.Reject(c.Ctx))
			}
		}
		_, err = k.Flush(c.Ctx)
		succeed(t, err)
		file, line := c.backUp(func() error { return nil })
		if _, err := archive.Verify(file); err != nil || line.Messages != 2 || len(line.Notes) != 1 {
			t.Errorf("after the rejection, the backup reports %+v: %v", line, err)
		}
	})
}
