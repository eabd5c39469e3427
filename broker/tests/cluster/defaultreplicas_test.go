//go:build full

package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// makeUnstated makes a queue without replicas in each way, and returns the names.
func makeUnstated(r *rig.Cluster) []string {
	r.T.Helper()
	ch, err := rig.DialGuest(r.Cluster, 0).Channel()
	r.Check(err)
	for name, arguments := range map[string]amqp091.Table{
		"quorum": {"x-queue-type": "quorum"},
		"sized":  {"x-queue-type": "quorum", "x-quorum-initial-group-size": 3},
	} {
		_, err = ch.QueueDeclare(name, true, false, false, false, arguments)
		r.Check(err)
	}
	named, err := ch.QueueDeclare("", true, false, false, false, nil)
	r.Check(err)
	r.Check(ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false,
		amqp091.Table{"x-delayed-type": "direct"}))
	r.Check(r.Nodes[0].ApplyQueue(r.Ctx, "embedded", control.QueueSpec{}))
	applySpec(r, "source", rig.DyingTo("target", control.QueueSpec{}))
	applySpec(r, "target", control.QueueSpec{})
	r.Until("the exchange has its queue", func() bool { return r.Queue("amq.delayed:later").Metadata.UID != 0 })
	return []string{"quorum", "sized", named.Name, "amq.delayed:later", "embedded", "source", "target"}
}

func applySpec(r *rig.Cluster, name string, spec control.QueueSpec) {
	r.T.Helper()
	_, err := r.Admin(0).Apply(r.Ctx, adminclient.NewManifest(control.KindQueue, name, spec), adminclient.ChangeOptions{})
	r.Check(err)
}

func wantReplicas(r *rig.Cluster, want int, queues ...string) {
	r.T.Helper()
	for _, name := range queues {
		if got := r.Queue(name).Spec.Replicas; got != want {
			r.T.Fatalf("%s has %d replicas, want %d", name, got, want)
		}
	}
}

func awaitVoters(r *rig.Cluster, want int, queues ...string) {
	r.T.Helper()
	for _, name := range queues {
		r.Placed(name, func(rows []control.Replica) bool {
			return len(rows) == want && !slices.ContainsFunc(rows, func(p control.Replica) bool { return !p.Made || p.Learner })
		})
	}
}

func TestQueuesMadeDuringAReplacementHaveThreeReplicas(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.Declaring, inprocess.AdminPort)
		r.AwaitNewestVersion()
		r.Stop(2)
		leadControl(r, 0)
		enrol(r, 0, 2, control.NodeReplace, r.Configs[2].Listen)
		queues := makeUnstated(r)
		wantReplicas(r, 3, queues...)
		r.PublishNumbered(r.Producer(r.Client(0), "quorum", rig.ReplicatedAs("p")), 0, 20)

		r.Start(2)
		awaitVoters(r, 3, queues...)
		r.AwaitStatus(0, "all is in sync", func(s status.ClusterStatus) bool { return s.Healthy && s.InSync })
		r.Stop(0)
		r.ConsumeNumbered(r.Client(1, 2), "quorum", 20)
	})
}

func TestQueuesWithoutStatedReplicasGrowWithTheCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, rig.Declaring, inprocess.AdminPort)
		r.AwaitNewestVersion()
		queues := makeUnstated(r)
		applySpec(r, "stated", control.QueueSpec{Replicas: 1})
		applySpec(r, "follows", rig.DyingTo("stated", control.QueueSpec{}))
		applySpec(r, "later", control.QueueSpec{})
		applySpec(r, "later", control.QueueSpec{Replicas: 1})
		r.MakeExchange("dead", control.ExchangeFanout, control.Binding{Queue: "stated"})
		applySpec(r, "routes", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterExchange: "dead"}})
		applySpec(r, "pinned", control.QueueSpec{Placement: control.PlacementSpec{Nodes: []string{"n1"}}})
		for _, target := range []string{"pinned", "unbound", "deleted"} {
			if target != "pinned" {
				applySpec(r, target, control.QueueSpec{Replicas: 1})
			}
			r.MakeExchange(target, control.ExchangeFanout, control.Binding{Queue: target})
			applySpec(r, "to-"+target, control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterExchange: target}})
		}
		read := r.Queue("target")
		_, err := r.Admin(0).Apply(r.Ctx, adminclient.NewManifest(control.KindQueue, "target", read.Spec),
			adminclient.ChangeOptions{Expected: &read.Metadata.ResourceVersion}) // as an editor writes it back
		r.Check(err)
		wantReplicas(r, 1, queues...)
		r.PublishNumbered(r.Producer(r.Client(0), "quorum", client.ProducerOptions{Want: wire.Stored(wire.Flushed)}), 0, 20)

		r.Restart(0)
		r.Join("n2")
		r.Join("n3")
		awaitVoters(r, 3, queues...)
		wantReplicas(r, 1, "stated", "later", "follows", "routes", "pinned")
		applySpec(r, "stated", control.QueueSpec{Replicas: 3})
		awaitVoters(r, 3, "stated", "follows", "routes")
		wantReplicas(r, 1, "to-pinned", "to-unbound", "to-deleted")
		applySpec(r, "pinned", control.QueueSpec{})
		awaitVoters(r, 3, "pinned", "to-pinned")
		r.Unbind("unbound", control.Binding{Queue: "unbound"})
		awaitVoters(r, 3, "to-unbound")
		r.Change(rig.Remove("deleted", 0))
		awaitVoters(r, 3, "to-deleted")
		r.AwaitStatus(0, "all is in sync", func(s status.ClusterStatus) bool { return s.Healthy && s.InSync })
		r.Stop(0)
		r.ConsumeNumbered(r.Client(1, 2), "quorum", 20)
	})
}

func TestStatusNamesOldQueuesWithOneReplicaOnce(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.Holding, inprocess.AdminPort)
		for _, name := range []string{"a", "b"} {
			r.MakeQueue(name, control.QueueSpec{Replicas: 1})
		}
		r.MakeQueue("pinned", rig.On("n1"))
		for i := range r.Nodes {
			r.Configs[i].HoldVersion = 0
			r.Restart(i)
		}
		r.AwaitNewestVersion()
		r.MakeQueue("new", control.QueueSpec{Replicas: 1})
		want := func(names string) {
			t.Helper()
			time.Sleep(5 * time.Second)
			var got []string
			for _, n := range r.StatusOf(0).Notices {
				if n.Reason == "OneReplica" {
					got = append(got, n.Message)
				}
			}
			if len(got) != min(len(names), 1) || !strings.Contains(fmt.Sprint(got), names) {
				t.Fatalf("the notices are %q, want one with %s", got, names)
			}
		}
		applySpec(r, "a", control.QueueSpec{})
		want(`["a" "b"]`)
		wantReplicas(r, 1, "a", "b")
		applySpec(r, "a", control.QueueSpec{Replicas: 1})
		want(`["b"]`)
		applySpec(r, "b", control.QueueSpec{Replicas: 3})
		want("")
	})
}
