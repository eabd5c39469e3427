package broker_test

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
)

func TestEachBackupLeavesOneAuditLine(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	r := newClusterWith(t, 1, func(c *broker.Config) { c.Seeds, c.Log = nil, slog.New(slog.NewTextHandler(log, nil)) })
	r.setClient("ops", "ops", &control.ClientSpec{Role: control.AdminRole})
	for _, queue := range []string{"a", "b"} {
		r.make(queue, control.QueueSpec{})
	}
	for range 2 {
		c := r.clientAs("ops", 0, false)
		for _, q := range r.any().Registry().Queues {
			name, uid := q.Metadata.Name, q.Metadata.UID
			if _, err := c.Inventory(r.ctx, name, client.InventoryOptions{UID: uid}); err != nil {
				t.Fatal(err)
			}
			ignore := func(uint64, int64, io.Reader) error { return nil }
			if err := c.Export(r.ctx, name, client.ExportOptions{UID: uid, End: 1}, ignore); err != nil {
				t.Fatal(err)
			}
		}
		c.Close()
	}
	r.stop(0)
	text, err := os.ReadFile(log.Name())
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`msg=audit who="client ops .* verb=backup result=begun`)
	if n := len(line.FindAll(text, -1)); n != 2 {
		t.Errorf("two backups left %d lines:\n%s", n, text)
	}
}
