//go:build full

package pools_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// These tests pair a pool with another feature.

func poolByDefault(match string) control.Mutation {
	spec := &control.QueueDefaultsSpec{Match: match, Pools: []string{"p"}}
	return control.Mutation{Verb: control.Apply, Kind: control.KindQueueDefaults, Name: "d", QueueDefaults: spec}
}

func TestOnlyANamedPoolNeedsPermission(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindPool, Name: "p", Pool: new(control.PoolSpec)})
		r.Change(poolByDefault("team.*"))
		r.AddClient("team", control.ClientSpec{Admin: []string{"team.*"}}, "t")
		r.AddClient("owner", control.ClientSpec{Admin: []string{"team.*", "p"}}, "o")
		team, owner := r.Bearer(0, rig.TokenOf("t")), r.Bearer(0, rig.TokenOf("o"))
		const inPool = `{"spec":{"pool":"p"}}`
		team.Do(http.StatusForbidden, http.MethodPut, "/v1/queues/team.a", inPool)
		owner.Do(http.StatusCreated, http.MethodPut, "/v1/queues/team.a", inPool)
		team.Do(http.StatusOK, http.MethodPut, "/v1/queues/team.a", inPool)
		team.Do(http.StatusCreated, http.MethodPost, "/v1/queues?defaults=1", `{"metadata":{"name":"team.b"},"spec":{}}`)
		if pool := r.Queue("team.b").Spec.Pool; pool != "p" {
			t.Errorf("the defaults have given the pool %q", pool)
		}
		owner.Do(http.StatusForbidden, http.MethodPut, "/v1/pools/p", `{"spec":{}}`)
		owner.Do(http.StatusForbidden, http.MethodGet, "/v1/pools", "")
		for _, path := range []string{"/v1/queues", "/v1/overview", "/v1/overview/queues/team.b", "/v1/activity"} {
			if text := team.Do(http.StatusOK, http.MethodGet, path, ""); strings.Contains(text, record) {
				t.Errorf("%s has %s", path, text)
			}
		}
	})
}

func TestDeadLettersEnterAndLeaveAPool(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		ttl := control.DeliveryPolicy{TTL: control.Duration(5 * time.Second)}
		r.MakeQueue("outside", rig.DyingTo("c", control.QueueSpec{Replicas: 3, Delivery: ttl}))
		r.MakeQueue("b", rig.DyingTo("outside", control.QueueSpec{Pool: "p", Delivery: ttl}))
		r.MakeQueue("a", rig.DyingTo("b", control.QueueSpec{Pool: "p", Delivery: ttl}))
		r.awaitClosed("b", "c")
		r.publish(2, "a")
		r.awaitDepth("c", 2)
		if got := r.Consume(r.Client(), "c", 2); !slices.Equal(got, []string{"a0", "a1"}) {
			r.T.Errorf("c has %q", got)
		}
		for _, name := range []string{"a", "b", "outside"} {
			r.awaitDepth(name, 0)
		}
	})
}

func TestRedriveOpensItsQueues(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		ttl := control.DeliveryPolicy{TTL: control.Duration(5 * time.Second)}
		r.MakeQueue("a", rig.DyingTo("b", control.QueueSpec{Pool: "p", Delivery: ttl}))
		r.publish(2, "a")
		r.awaitDepth("b", 2)
		r.awaitClosed(members...)
		_, err := r.Admin(0).Redrive(r.Ctx, "b", adminclient.RedriveOptions{To: "c"})
		r.Check(err)
		if got := r.Consume(r.Client(), "c", 2); !slices.Equal(got, []string{"a0", "a1"}) {
			r.T.Errorf("c has %q", got)
		}
	})
}

func TestDeadlinesSurviveARestart(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		const soon = 40 * time.Second
		r.MakeQueue("b", control.QueueSpec{Pool: "p", Delivery: control.DeliveryPolicy{TTL: control.Duration(soon)}})
		r.MakeQueue("unused", control.QueueSpec{Pool: "p", Lifetime: control.Lifetime{Expires: control.Duration(soon)}})
		c := r.Client()
		r.Store(c, "a", client.Message{Bytes: []byte("later"), Delay: soon})
		c.Close()
		r.publish(1, "b")
		r.restartAll()
		r.Until("a counts its delayed message", func() bool { return r.Live("a").Delayed == 1 })
		time.Sleep(soon)
		r.Until("the message of a is due", func() bool { return r.Live("a").Ready == 1 })
		r.Until("the message of b has expired", func() bool { return r.Live("b").Expired == 1 })
		r.AwaitGone("unused")
	})
}

func TestQuotaCountsClosedQueuesAfterARestart(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		spec := &control.QuotaSpec{Match: "*", Queues: 10, Bytes: 1 << 30}
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "all", Quota: spec})
		r.publish(2, members...)
		want := control.QuotaAmounts{Queues: 3, Bytes: 6 * (256 + 2)}
		counted := func() bool { return *r.Any().Registry().Quotas[0].Status.Used == want }
		r.awaitClosed(members...)
		r.Until("the quota has counted the messages", counted)
		r.restartAll()
		r.awaitClosed(members...)
		r.Until("the quota has counted them again", counted)
	})
}

func TestPauseHoldsOneQueue(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		r.publish(2, members...)
		r.awaitClosed(members...)
		_, err := r.Admin(0).Pause(r.Ctx, "a", 0)
		r.Check(err)
		r.restartAll()
		r.consumeAll("b")
		r.AwaitStatus(0, "the notice of the pause", func(s status.ClusterStatus) bool {
			return len(s.Notices) == 1 && s.Notices[0].Object == "queue/a"
		})
		for d := range r.Each(r.Client().Receive(r.Ctx, "a", client.ReceiveOptions{Max: 1})) {
			r.T.Errorf("the paused queue has delivered offset %d", d.Offset)
		}
		_, err = r.Admin(0).Resume(r.Ctx, "a")
		r.Check(err)
		r.consumeAll("a")
	})
}

func TestMonitoringOpensNoQueue(t *testing.T) {
	withPool(t, 3, `{"placement":{"preferredLeader":"n2"}}`, func(r pooled) {
		r.MakeQueue("a", control.QueueSpec{Pool: "p", Limits: control.QueueLimits{Messages: 2}})
		r.publish(2, "a", "b")
		r.awaitClosed(members...)
		rig.WantNotices(r.Cluster.Cluster, "a", status.ReasonFull, "limits.messages of 2")
		metrics := rig.ScrapeAll(r.Cluster.Cluster)
		for _, line := range []string{
			`weida_pool_queues{pool="p"} 3`, `weida_pool_messages{pool="p"} 4`, `weida_queues_served 3`,
			`weida_queue_messages{queue="b",state="ready"} 2`, `weida_queues_messages{state="ready"} 4`,
		} {
			if !strings.Contains(metrics, line+"\n") {
				r.T.Errorf("no node has %s", line)
			}
		}
		for node := range r.Nodes {
			if o := rig.GetFrom[status.Overview](r.Cluster.Cluster, node, "/v1/overview"); o.QueueCount != 3 ||
				o.Totals.Depth != 4 || o.Uncounted != 0 {
				r.T.Errorf("the overview is %+v", o)
			}
			if p := rig.GetFrom[status.Pool](r.Cluster.Cluster, node, "/v1/pools/p"); p.Status.Queues != 3 ||
				p.Live == nil || p.Live.Ready != 4 {
				r.T.Errorf("the pool is %+v", p)
			}
		}
		r.MakeExchange("e", control.ExchangeFanout, control.Binding{Queue: "b"})
		_, err := r.Admin(0).KeyWindow(r.Ctx, "e", "")
		r.Check(err)
		for _, path := range []string{
			"/v1/cluster", "/v1/status", "/v1/queues", "/v1/queues/b", "/v1/pools", "/v1/nodes", "/v1/activity",
			"/v1/queues/b/activity", "/v1/queues/b/replicas", "/v1/overview/queues/b", "/metrics", "/metrics/queues",
		} {
			code, text := r.Request(1, http.MethodGet, path, "")
			if code != http.StatusOK || strings.Contains(text, record) || !r.areClosed(members...) {
				r.T.Fatalf("%s: the queues are closed: %t; %d %s", path, r.areClosed(members...), code, text)
			}
		}
	})
}

func TestDeletionOfAPoolWarnsOfItsDefaults(t *testing.T) {
	withPool(t, 1, `{"replicas":1}`, func(r pooled) {
		r.Request(0, http.MethodPut, "/v1/pools/empty", `{"spec":{"replicas":1}}`)
		defaults := poolByDefault("*")
		defaults.QueueDefaults.Pools = []string{"p", "empty"}
		r.Change(defaults)
		answer, err := r.Admin(0).Do(r.Ctx, adminclient.Request{Method: http.MethodDelete, Path: "/v1/pools/empty"})
		r.Check(err)
		if !strings.Contains(string(answer.Body), "name this pool") {
			r.T.Errorf("the answer is %s", answer.Body)
		}
	})
}

func TestRecordOfAPoolIsNoQueue(t *testing.T) {
	withPool(t, 1, `{}`, func(r pooled) {
		for _, request := range []string{
			"GET ", "DELETE ", "GET /replicas", "GET /activity", "GET /subscriptions", "POST /purge", "POST /pause",
			"POST /redrive",
		} {
			method, below, _ := strings.Cut(request, " ")
			if code, text := r.Request(0, method, "/v1/queues/"+record+below, ""); code != http.StatusNotFound {
				r.T.Errorf("%s: %d %s", request, code, text)
			}
		}
		if res, err := r.Client().PublishMessage(r.Ctx, record, client.Message{Bytes: []byte("x")}); res.Committed {
			r.T.Errorf("a publish has given %+v, %v", res, err)
		}
		_, err := r.Admin(0).TransferLeader(r.Ctx, "queue/"+record, "n1", true)
		if !rig.RefusedAs(err, http.StatusNotFound) {
			r.T.Errorf("a transfer has given %v", err)
		}
	}, inprocess.Seedless)
}

func TestAMQPApplicationIsPooledByDefaults(t *testing.T) {
	withPool(t, 3, `{}`, func(r pooled) {
		r.Change(poolByDefault("*"))
		ch, err := rig.DialGuest(r.Cluster.Cluster, 1).Channel()
		r.Check(err)
		r.Check(ch.Confirm(false))
		for name, durable := range map[string]bool{"jobs": true, "transient": false} {
			for declared := range 2 {
				q, err := ch.QueueDeclare(name, durable, false, false, false, amqp091.Table{"x-expires": int32(3_600_000)})
				r.Check(err)
				if q.Messages != declared {
					r.T.Errorf("the declare of %s counts %d messages, want %d", name, q.Messages, declared)
				}
				message := amqp091.Publishing{Body: fmt.Append(nil, name, declared)}
				confirm, err := ch.PublishWithDeferredConfirm("", name, true, false, message)
				r.Check(err)
				if !confirm.Wait() {
					r.T.Fatalf("%s has refused a message", name)
				}
			}
			if q := r.Queue(name); (q.Spec.Pool == "p") != durable {
				r.T.Errorf("%s has the pool %q, and the defaults %+v", name, q.Spec.Pool, q.Status.Defaults)
			}
		}
		d, ok, err := ch.Get("jobs", true)
		if err != nil || !ok || string(d.Body) != "jobs0" {
			r.T.Errorf("the get has given %q, %v", d.Body, err)
		}
		_, err = ch.QueueDelete("jobs", false, false, false)
		r.Check(err)
		r.AwaitGone("jobs")
	}, rig.Declaring)
}
