package backup

import (
	"strings"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/virtual"
)

// Each queue is full, and has an unsettled and a delayed message besides.
func TestRestoreDropsNothingForAMaximumLength(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		for name, policy := range map[string]control.DeliveryPolicy{"count": {MaxLength: 1}, "size": {MaxLengthBytes: 4}} {
			source.MakeQueue(name, control.QueueSpec{Delivery: policy})
			publish := func(delay time.Duration) {
				_, err := source.client.PublishMessage(source.Ctx, name, client.Message{Bytes: []byte("body"), Delay: delay})
				succeed(t, err)
			}
			publish(0)
			k := source.Consumer(source.client, name, client.ConsumerOptions{Limit: 1})
			defer k.Close()
			for _, err := range k.Deliveries(source.Ctx) {
				succeed(t, err)
				break
			}
			publish(0)
			publish(time.Hour)
		}
		r := &restoreRun{api: target.api, client: target.client, producer: "restore-test"}
		r.Timeout = inprocess.Timeout
		_, err := r.plan(target.Ctx, source.backUpAll())
		for _, want := range []string{"maxLength is 1, and the backup needs 2", "Bytes is 4, and the backup needs 8"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("the obstacles are %v, want %q", err, want)
			}
		}
		target.MakeQueue("count", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 2}})
		target.MakeQueue("size", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLengthBytes: 8}})
		steps, err := r.plan(target.Ctx, source.backUpAll())
		succeed(t, err)
		succeed(t, r.execute(target.Ctx, steps))
		for _, name := range []string{"count", "size"} {
			if live := target.Live(name); live.Ready != 2 || live.Delayed != 1 {
				t.Errorf("%s: %+v", name, live)
			}
		}
	})
}
