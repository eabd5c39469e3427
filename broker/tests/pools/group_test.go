//go:build full

package pools_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
)

// These tests change the group of a pool whose queues hold messages.

func TestMessagesSurviveClosingAndRestarts(t *testing.T) {
	for name, nodes := range map[string]int{"without seeds": 1, "three nodes": 3} {
		var options []inprocess.Option
		if nodes == 1 {
			options = append(options, inprocess.Seedless)
		}
		t.Run(name, func(t *testing.T) {
			withPool(t, nodes, `{}`, func(r pooled) {
				if got := r.Queue("a").Spec.Replicas; got != nodes {
					r.T.Errorf("a has %d replicas", got)
				}
				r.publish(3, members...)
				r.awaitClosed(members...)
				r.publish(2, members...)
				r.consumeAll("a")
				r.restartAll()
				r.publish(1, "a", "b")
				r.consumeAll(members...)
			}, options...)
		})
	}
}

func TestConsumersFollowANewLeader(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		r.publish(2, "c")
		r.awaitClosed("c")
		c := r.Client()
		consumers := make(map[string]*client.Consumer)
		for _, name := range []string{"a", "b"} {
			consumers[name] = r.Consumer(c, name, client.ConsumerOptions{Subscription: "s"})
		}
		r.Stop(r.Leads(record))
		r.publish(3, members...)
		for name, consumer := range consumers {
			next := 0
			for d := range r.Each(consumer.Deliveries(r.Ctx)) {
				if got, want := string(r.Body(d)), fmt.Sprint(name, next); got != want {
					r.T.Fatalf("%s has delivered %q, want %q", name, got, want)
				}
				r.Check(d.Accept(r.Ctx))
				next++
				if next == 3 {
					break
				}
			}
		}
		r.consumeAll("c")
	})
}

func TestPoolIsDrainedAndRepaired(t *testing.T) {
	withPool(t, 5, `{"replicas":3}`, func(r pooled) {
		r.publish(3, members...)
		r.awaitClosed(members...)
		holder := func() int { return 1 + slices.IndexFunc([]int{1, 2, 3, 4}, r.isOn) }
		drained := holder()
		_, err := r.Admin(0).ChangeNode(r.Ctx, control.NodeDrain, r.Configs[drained].Name, adminclient.ChangeOptions{})
		r.Check(err)
		r.Until("the pool has left the drained node", func() bool { return !r.isOn(drained) })
		r.awaitSteady()
		r.publish(1, members...)

		_, err = r.Admin(0).Rebalance(r.Ctx, true)
		r.Check(err)
		_, err = r.Admin(0).SetRepairAfter(r.Ctx, "10s")
		r.Check(err)
		lost := holder()
		r.Stop(lost)
		r.Until("the pool has left the stopped node", func() bool { return !r.isOn(lost) })
		r.awaitSteady()
		r.Stop(r.Leads(record))
		r.consumeAll(members...)
	})
}

func TestQueuesFollowAChangeOfTheirPool(t *testing.T) {
	withPool(t, 3, `{"replicas":1}`, func(r pooled) {
		r.publish(2, members...)
		for _, want := range []control.PoolSpec{
			{Replicas: 3, Durability: control.Flushed},
			{Replicas: 3, Durability: control.Written},
			{Replicas: 1, Durability: control.Flushed},
		} {
			r.awaitClosed("c")
			r.setPool(fmt.Sprintf(`{"replicas":%d,"durability":%q}`, want.Replicas, want.Durability))
			if got := r.Queue("c").Spec; got.Replicas != want.Replicas || got.Durability != want.Durability {
				r.T.Errorf("c has %+v, want %+v", got, want)
			}
			r.publish(1, members...)
			r.consumeAll("a")
		}
		r.consumeAll(members...)
	})
}

func TestWeakerPoolNeedsConsent(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		code, text := r.Request(0, http.MethodPut, "/v1/pools/p", `{"spec":{"replicas":1}}`)
		if code != http.StatusConflict || !strings.Contains(text, "for all its queues (3)") {
			r.T.Errorf("fewer replicas: %d %s", code, text)
		}
		same := `{"items":[{"kind":"Pool","metadata":{"name":"p"},"spec":{}}]}`
		if code, text := r.Request(0, http.MethodPost, "/v1/review", same); code != http.StatusOK ||
			strings.Contains(text, "replicas") {
			r.T.Errorf("the review of a manifest without replicas: %d %s", code, text)
		}
	})
}

func TestPoolOfOneNodeGrowsWithItsCluster(t *testing.T) {
	withPool(t, 1, `{}`, func(r pooled) {
		r.publish(2, members...)
		r.Join("n2")
		r.Join("n3")
		r.Until("a has three replicas", func() bool { return r.Queue("a").Spec.Replicas == 3 })
		r.awaitSteady()
		r.AwaitVoters(3)
		r.Stop(0)
		r.consumeAll(members...)
	})
}

// recoverPool recovers the pool in a running cluster, and checks that each queue reports that once.
func (r pooled) recoverPool() (plan *status.RecoverResponse) {
	r.T.Helper()
	r.Until("the pool is recovered", func() bool {
		request := status.RecoverRequest{Group: "pool/p"}
		dry, err := r.Admin(0).Recover(r.Ctx, request, true)
		if err == nil {
			request.Plan = dry.Plan
			plan, err = r.Admin(0).Recover(r.Ctx, request, false)
		}
		return err == nil
	})
	r.wantLosses()
	return plan
}

func (r pooled) wantLosses() {
	r.T.Helper()
	for _, name := range members {
		r.AwaitStatus(0, name+" reports the loss", func(s status.ClusterStatus) bool {
			return slices.ContainsFunc(s.Notices, func(n status.Notice) bool {
				return n.Object == "queue/"+name && n.Reason == status.ReasonDataLoss
			})
		})
		if loss := r.Live(name).DataLoss; loss == nil || loss.Count != 1 {
			r.T.Errorf("%s has the losses %+v", name, loss)
		}
	}
}

func TestRecoveryFromASurvivor(t *testing.T) {
	withPool(t, 5, `{"replicas":3,"placement":{"nodes":["n1","n4","n5"],"preferredLeader":"n1"}}`, func(r pooled) {
		r.publish(3, "a", "b")
		r.awaitClosed(members...)
		r.Stop(3, 4)
		_, err := r.Admin(0).Recover(r.Ctx, status.RecoverRequest{Group: "queue/a"}, true)
		if !strings.Contains(fmt.Sprint(err), "name pool/p instead") {
			r.T.Errorf("the recovery of one queue: %v", err)
		}
		if plan := r.recoverPool(); plan.Keep != "n1" || plan.Replicas[0].Messages != 6 {
			r.T.Errorf("the plan is %+v", plan)
		}
		r.consumeAll(members...)
	})
}

func TestRecoveryBringsNoDeletedQueueBack(t *testing.T) {
	withPool(t, 7, `{"replicas":3,"placement":{"nodes":["n5","n6","n7"],"preferredLeader":"n7"}}`, func(r pooled) {
		r.MakeQueue("gone", control.QueueSpec{Pool: "p"})
		r.publish(2, "a", "gone")
		r.awaitClosed("a", "gone")
		r.Stop(4)
		now := new(control.Duration(0))
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "gone", Drain: now})
		r.AwaitGone("gone")
		r.Stop(5, 6)
		r.Start(4)
		r.Until("the plan has the survivor", func() bool {
			dry, err := r.Admin(0).Recover(r.Ctx, status.RecoverRequest{Group: "pool/p"}, true)
			return err == nil && dry.Keep == "n5"
		})
		if plan := r.recoverPool(); plan.Keep != "n5" {
			r.T.Fatalf("the plan is %+v", plan)
		}
		r.Until("the pool holds only the messages of a", func() bool {
			p := rig.GetFrom[status.Pool](r.Cluster.Cluster, 0, "/v1/pools/p")
			return p.Live != nil && p.Live.Ready == 2
		})
		r.consumeAll(members...)
	})
}

func TestNewQueueAvoidsALostPool(t *testing.T) {
	withPool(t, 3, `{"replicas":1,"placement":{"nodes":["n3"]}}`, func(r pooled) {
		r.setPool(`{"replicas":1}`)
		r.Change(poolByDefault("*"))
		r.Stop(2)
		r.Until("n3 is replaced", func() bool {
			spec := control.NodeSpec{Fingerprint: r.Configs[2].Identity.Fingerprint().String(), Address: "127.0.0.1:1"}
			spec.Fingerprint = spec.Fingerprint[:len(spec.Fingerprint)-8] + "00000000"
			_, err := r.Admin(0).ReplaceNode(r.Ctx, "n3", spec, true, adminclient.ChangeOptions{})
			return err == nil
		})
		r.Until("a is degraded with its pool", func() bool {
			return rig.GetFrom[status.Queue](r.Cluster.Cluster, 0, "/v1/queues/a").Status.Phase == control.Degraded
		})
		r.Request(0, http.MethodPost, "/v1/queues?defaults=1", `{"metadata":{"name":"new"},"spec":{}}`)
		if q := r.Queue("new"); q.Spec.Pool != "" || !strings.Contains(fmt.Sprint(q.Status.Defaults), "has lost most") {
			r.T.Errorf("it has the pool %q, and the defaults %+v", q.Spec.Pool, q.Status.Defaults)
		}
	})
}

func TestRecoveryWithoutASurvivor(t *testing.T) {
	withPool(t, 3, `{"replicas":1,"placement":{"nodes":["n3"]}}`, func(r pooled) {
		r.publish(3, members...)
		r.setPool(`{"replicas":1}`)
		if !r.isOn(2) {
			r.T.Fatal("the pool has moved")
		}
		verdict, err := r.Admin(0).Check(r.Ctx, status.CheckCanStop, "n3")
		r.Check(err)
		if !slices.Equal(verdict.Pauses, []string{"pool/p"}) {
			r.T.Errorf("a stop of n3 pauses %q", verdict.Pauses)
		}
		r.Stop(2)
		if plan := r.recoverPool(); !plan.Empty {
			r.T.Errorf("the plan is %+v", plan)
		}
		clear(r.published)
		r.publish(1, members...)
		r.consumeAll(members...)
	})
}

func TestRecoveryOfTheWholeCluster(t *testing.T) {
	withPool(t, 3, `{"placement":{"preferredLeader":"n1"}}`, func(r pooled) {
		r.publish(3, members...)
		r.StopAll()
		plan, err := rig.RecoverAlone(r.Configs[0])
		r.Check(err)
		if len(plan.Queues) != 1 || plan.Queues[0].Copies[0].Messages != 9 {
			r.T.Errorf("the plan is %+v", plan)
		}
		r.Start(0)
		r.wantLosses()
		r.consumeAll(members...)
	})
}

func TestQueueThatARecoveryLosesLeavesAfterTheAcknowledgement(t *testing.T) {
	withPool(t, 3, `{"placement":{"preferredLeader":"n1"}}`, func(r pooled) {
		r.publish(1, members...)
		r.Stop(0)
		registry, older := filepath.Join(r.Configs[0].Dir, "groups", "1"), filepath.Join(r.Dir, "older")
		r.Check(os.CopyFS(older, os.DirFS(registry)))
		r.Start(0)
		r.MakeQueue("late", control.QueueSpec{Pool: "p"})
		r.publish(5, "late")
		r.awaitClosed("late")
		r.StopAll()
		r.Check(os.RemoveAll(registry))
		rig.Move(r.T, older, registry)
		_, err := rig.RecoverAlone(r.Configs[0])
		r.Check(err)
		r.Start(0)
		r.wantLosses()
		holds := func(want uint64) bool {
			p := rig.GetFrom[status.Pool](r.Cluster.Cluster, 0, "/v1/pools/p")
			return p.Live != nil && p.Live.Ready == want
		}
		for _, name := range members {
			time.Sleep(2 * time.Minute)
			if !holds(8) {
				r.T.Fatalf("the messages of the lost queue are gone while %s has an event", name)
			}
			_, err := r.Admin(0).AcknowledgeLoss(r.Ctx, name, 0, false)
			r.Check(err)
		}
		time.Sleep(time.Minute)
		r.Until("the pool holds only the messages of its queues", func() bool { return holds(3) })
		r.consumeAll(members...)
	})
}

func TestDeletedQueueLeavesNothingToItsSuccessor(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		r.publish(3, members...)
		r.awaitClosed(members...)
		r.Change(rig.Remove("a", 0))
		r.AwaitGone("a")
		r.MakeQueue("a", control.QueueSpec{Pool: "p"})
		r.consumed["a"] = r.published["a"]
		r.publish(1, "a")
		r.restartAll()
		r.consumeAll(members...)

		if code, text := r.Request(0, http.MethodDelete, "/v1/pools/p", ""); code != http.StatusConflict {
			r.T.Errorf("the deletion of a pool with queues: %d %s", code, text)
		}
		for _, name := range members {
			r.Change(rig.Remove(name, 0))
			r.AwaitGone(name)
		}
		if code, text := r.Request(0, http.MethodDelete, "/v1/pools/p", ""); code != http.StatusAccepted {
			r.T.Errorf("the deletion of an empty pool: %d %s", code, text)
		}
		r.AwaitGone(record)
	})
}
