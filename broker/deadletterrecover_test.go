package broker_test

import (
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/adminclient"
	"weida/internal/testbed/inprocess"
)

// After a recovery the specs ask for three replicas, and the queues have one.
func TestMovesOnTheOnlySurvivor(t *testing.T) {
	t.Parallel()
	c := inprocess.Start(t, 3, inprocess.AdminPort, inprocess.AdminRole)
	spec := control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{DeadLetterQueue: "failed"}}
	c.MakeQueue("failed", control.QueueSpec{Replicas: 3})
	c.MakeQueue("jobs", spec)
	c.Until("the first node knows the queues", func() bool { return len(c.Nodes[0].Registry().Queues) == 2 })
	c.StopAll()
	_, err := recoverAlone(c.Configs[0])
	c.Check(err)
	c.Start(0)
	c.Until("both queues serve", func() bool {
		_, jobs := c.Nodes[0].Live(c.Queue("jobs").Metadata.UID)
		_, failed := c.Nodes[0].Live(c.Queue("failed").Metadata.UID)
		return jobs && failed
	})
	_, err = c.Client(0).PublishMessage(c.Ctx, "jobs", client.Message{
		Bytes: []byte("job"), TTL: time.Millisecond, Want: wire.Stored(wire.Flushed),
	})
	c.Check(err)
	c.Until("the dead letter has moved", func() bool { return c.Live("jobs").DeadLettered == 1 })
	res, err := c.Admin(0).Redrive(c.Ctx, "failed", adminclient.RedriveOptions{})
	if c.Check(err); res.Moved != 1 || c.Live("jobs").Ready != 1 {
		t.Errorf("%+v", res)
	}
}
