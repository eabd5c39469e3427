//go:build full

package admin_test

import (
	"fmt"
	"sync"
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// A node proposes an apply with the version that it has judged. That must cost no caller a conflict.
func TestConcurrentAppliesOfOneQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort)
		var all sync.WaitGroup
		for i := range 12 {
			all.Go(func() {
				spec := control.QueueSpec{Limits: control.QueueLimits{Messages: uint64(i + 1)}}
				if _, err := c.Admin(i%3).ApplyQueue(t.Context(), "q", spec); err != nil {
					t.Error(fmt.Errorf("apply %d: %w", i, err))
				}
			})
		}
		all.Wait()
	})
}

func TestEmbeddedNodeResolvesReplicas(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3)
		for attempts := range uint64(2) {
			spec := control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: attempts}}
			c.Check(c.Any().MakeQueue(t.Context(), "q", spec))
			if got := c.Queue("q").Spec.Replicas; got != 3 {
				t.Fatalf("after apply %d the queue has %d replicas", attempts+1, got)
			}
		}
	})
}
