//go:build full

package cluster_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// A node is ready whatever queues other nodes have: those with one replica are on one of three.
func TestReadyWithoutAReplica(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 1})
		for i, n := range r.Nodes {
			r.Until(fmt.Sprintf("n%d is ready", i+1), func() bool {
				queues, problems := n.Registry().Queues, append(n.Health().Ready, n.Health().Queues...)
				return len(queues) == 1 && len(queues[0].Status.Placement) == 1 && len(problems) == 0
			})
		}
	})
}

// A queue of three replicas becomes one of one, and of three again, while a producer goes on: everything that is
// confirmed is there once and in order.
func TestFactorChanges(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		c := r.Client()
		p := r.Producer(c, "q", client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Flushed)})
		stop := r.KeepPublishing(p, 0, func(client.Result) {})
		for _, factor := range []int{1, 3, 1, 3} {
			r.MakeQueue("q", control.QueueSpec{Replicas: factor})
		}
		r.ConsumeNumbered(c, "q", stop())
	})
}

// A node that nobody has added is not let in, and says so when it gives up.
func TestUnknownNodeDoesNotJoin(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		ctx, cancel := context.WithTimeout(r.Ctx, 2*time.Second)
		defer cancel()
		c := r.Config("n4", r.FreeAddr())
		c.Seeds, c.Number, c.Wait = r.Configs[0].Seeds, 4711, ctx
		n, err := broker.Open(c)
		if err == nil {
			t.Fatal("it came in", n.Close())
		}
		if !strings.Contains(err.Error(), "has not let this node join") {
			t.Error(err)
		}
	})
}

// A replica whose directory is gone is lost, and is never created again under its id: it would know nothing of what it
// had acknowledged.
func TestMissingReplicaIsLost(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.ShortTimeouts)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		rows := r.Placed("q", rig.AllMade)
		i := 1
		key := r.Configs[i].Identity.Fingerprint().String()
		was := rows[slices.IndexFunc(rows, func(p control.Replica) bool { return p.Node == key })].Replica
		r.Stop(i)
		r.Check(os.RemoveAll(r.GroupDir(i, "q")))
		r.Start(i)
		r.Placed("q", func(rows []control.Replica) bool {
			return slices.ContainsFunc(rows, func(p control.Replica) bool { // another one may be there already
				return p.Node == key && (p.Lost == "Missing" || p.Replica != was)
			})
		})
	})
}
