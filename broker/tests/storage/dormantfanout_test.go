//go:build full

package storage_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// Opening the replicas takes no virtual time, so the disks stand in for busy nodes.
func TestFirstPublishToManyDormantQueuesIsConfirmed(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		disk := faultfs.New(fsync.OS())
		onDisk := func(c *broker.Config) { rig.OnFiles(c, disk) }
		c := withIdleQueues(rig.NewCluster(t, 3, inprocess.AdminPort, inprocess.AdminRole, closesSoon, onDisk))
		names := []string{"other", "q"}
		c.Ctx = t.Context() // the test outlasts the usual deadline
		var bindings []control.Binding
		var made sync.WaitGroup
		for i := range 300 {
			name := fmt.Sprint("subscriber-", i)
			names = append(names, name)
			bindings = append(bindings, control.Binding{Queue: name})
			made.Go(func() { c.MakeQueue(name, control.QueueSpec{Replicas: 3}) })
		}
		made.Wait()
		c.MakeExchange("all", control.ExchangeFanout, bindings...)
		c.coldStart()
		c.wantClosed(slices.Sorted(slices.Values(names))...)
		time.AfterFunc(6*time.Second, disk.Gate(faultfs.Match{Op: faultfs.OpSync, Path: "*.seg"}).Open)
		result, err := c.Client().PublishToExchange(c.Ctx, "all", client.Message{})
		c.Check(err)
		if n := len(result.Copies()); n != len(bindings) {
			t.Errorf("the answer has %d copies", n)
		}
	})
}
