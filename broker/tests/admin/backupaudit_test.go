package admin_test

import (
	"io"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestEachBackupLeavesOneAuditLine(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		said := new(rig.LogCapture)
		r := rig.NewCluster(t, 1, inprocess.Seedless, said.Attach)
		r.SetClient("ops", "ops", &control.ClientSpec{Role: control.AdminRole})
		for _, queue := range []string{"a", "b"} {
			r.MakeQueue(queue, control.QueueSpec{})
		}
		for range 2 {
			c := r.ClientAs("ops", 0, false)
			for _, q := range r.Any().Registry().Queues {
				name, uid := q.Metadata.Name, q.Metadata.UID
				if _, err := c.Inventory(r.Ctx, name, client.InventoryOptions{UID: uid}); err != nil {
					t.Fatal(err)
				}
				ignore := func(uint64, int64, io.Reader) error { return nil }
				r.Check(c.Export(r.Ctx, name, client.ExportOptions{UID: uid, End: 1}, ignore))
			}
			c.Close()
		}
		r.Stop(0)
		lines := said.With(`msg=audit who="client ops `, ` request="back up" name=a verb=backup result=begun`)
		if len(lines) != 2 {
			t.Errorf("two backups left %d lines:\n%s", len(lines), said)
		}
	})
}
