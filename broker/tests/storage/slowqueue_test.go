//go:build full

package storage_test

import (
	"path/filepath"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	router "weida/broker/session/exchange"
	"weida/broker/tests/internal/rig"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
)

// A burst over AMQP waits for a queue that is only slow. A queue without a leader refuses what exceeds its backlog.
func TestBurstIntoASilentQueue(t *testing.T) {
	t.Parallel()
	const burst = router.StalledCopiesMax + 200
	for name, slow := range map[string]bool{"slow disk": true, "no leader": false} {
		virtual.Run(t, name, func(t *testing.T) {
			d := rig.NewDisks(t, rig.Declaring)
			d.MakeQueue("q", control.QueueSpec{Replicas: 1})
			owner := leaderOf(d, "q")
			ch, err := rig.DialGuest(d.Cluster.Cluster, (owner+1)%3).Channel()
			d.Check(err)
			d.Check(ch.Confirm(false))
			resume, want := func() { d.Start(owner) }, router.StalledCopiesMax
			if slow {
				gate := d.Files[owner].Gate(faultfs.Match{Op: faultfs.OpWrite, Path: filepath.Join(d.GroupDir(owner, "q"), "*")})
				t.Cleanup(gate.Open)
				resume, want = gate.Open, burst
			} else {
				d.Stop(owner)
			}
			confirms := make([]*amqp091.DeferredConfirmation, burst)
			for i := range confirms {
				confirms[i], err = ch.PublishWithDeferredConfirm("", "q", false, false, amqp091.Publishing{DeliveryMode: 2})
				d.Check(err)
			}
			time.Sleep(3 * router.SenderStall)
			resume()
			for i, confirm := range confirms {
				if acked := confirm.Wait(); acked != (i < want) {
					t.Fatalf("message %d is confirmed: %v; want the first %d confirmed", i, acked, want)
				}
			}
		})
	}
}
