package features_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// get returns a page of the loopback port. RabbitMQ's API gets the login guest.
func get(r *rig.HTTP, path string) string {
	r.T.Helper()
	login := ""
	if strings.HasPrefix(path, "/api/") {
		login = "guest:guest@"
	}
	browser := virtual.HTTP(nil)
	defer browser.CloseIdleConnections()
	response, err := browser.Get("http://" + login + r.Nodes[0].AdminAddr().String() + path)
	r.Check(err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		r.T.Fatalf("%s: %s %.200s, %v", path, response.Status, page, err)
	}
	return string(page)
}

func TestMetricsAndConsoleAreServed(t *testing.T) {
	withHTTP(t, func(r *rig.HTTP) {
		r.Keyless(0).Post(rig.OnQ, "job")
		for path, want := range map[string]string{"/metrics": `weida_queues_messages{state="ready"} 1`, "/": "page.js"} {
			if page := get(r, path); !strings.Contains(page, want) {
				r.T.Errorf("%s lacks %s: %s", path, want, page)
			}
		}
	})
}

func TestClusterRepairsTheReplicaOfALostNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		c := r.Client(0, 1)
		r.PublishNumbered(r.Producer(c, "q", rig.ReplicatedAs("p")), 0, 10)
		r.Join("n4")
		r.Registered(0)
		_, err := r.Admin(0).SetRepairAfter(r.Ctx, "10s")
		r.Check(err)
		r.Stop(2)
		r.Placed("q", func(rows []control.Replica) bool {
			onLost := func(row control.Replica) bool { return row.Node == "n3" }
			return len(rows) == 3 && rig.AllMade(rows) && !slices.ContainsFunc(rows, onLost)
		})
		r.ConsumeNumbered(c, "q", 10)
	})
}

func TestClusterUpgradesNodeByNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.AtVersion(control.MinClusterVersion))
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		c := r.Client()
		stop := r.KeepPublishing(r.Producer(c, "q", rig.ReplicatedAs("p")), 0, func(client.Result) {})
		for i := range r.Nodes {
			rig.SupportVersion(&r.Configs[i], rig.Newest)
			r.Restart(i)
		}
		r.AwaitNewestVersion()
		r.ConsumeNumbered(c, "q", stop())
	})
}

// Three nodes: a queue of factor 3 confirms with the replicas that hold the message, flushed, and gives it back.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		c := r.Client()
		p := r.Producer(c, "q", client.ProducerOptions{ID: "p", Want: wire.Replicated(3, wire.Flushed)})
		for i := range 100 {
			res, err := p.Publish(r.Ctx, client.Message{Bytes: fmt.Appendf(nil, "message %d", i)})
			if err != nil || res.Outcome != client.OK || res.Evidence != wire.Replicated(3, wire.Flushed) {
				t.Fatalf("message %d: %+v, %v", i, res, err)
			}
		}
		k := r.Consumer(c, "q", client.ConsumerOptions{Subscription: "s", Limit: 100})
		n := 0
		for d := range r.Each(k.Deliveries(r.Ctx)) {
			b, err := io.ReadAll(d.Body())
			if want := fmt.Sprintf("message %d", n); err != nil || string(b) != want {
				t.Fatalf("%q, want %q: %v", b, want, err)
			}
			r.Check(d.Accept(r.Ctx))
			n++
		}
		if n != 100 {
			t.Fatalf("%d messages came back", n)
		}
	})
}

// A fourth node is added to three. It joins, copies the control log, takes queues, and later starts on its own.
func TestNodeJoins(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		cut := r.Identity("n4").Fingerprint().String()[:20]
		res, err := r.Mutate(control.Mutation{
			Verb: control.NodeAdd, Kind: control.KindNode, Name: "n4", Node: &control.NodeSpec{Fingerprint: cut},
		})
		if err != nil || res.Err == nil || res.Err.Reason != control.Invalid || res.Err.Field != "spec.fingerprint" {
			t.Fatalf("a key cut short: %+v, %v", res.Err, err)
		}
		r.Join("n4")
		r.MakeQueue("there", rig.On("n4"))
		r.MakeQueue("three", control.QueueSpec{
			Replicas: 3, Placement: control.PlacementSpec{Nodes: []string{"n4", "n1", "n2"}, PreferredLeader: "n4"},
		})
		// Leadership goes back to the node that comes: a producer with an id sends again by itself.
		published := 0
		publish := func(queue string, want wire.Evidence) {
			t.Helper()
			published++
			p := r.Producer(r.Client(), queue, client.ProducerOptions{Want: want, ID: fmt.Sprint("p", published)})
			res, err := p.Publish(r.Ctx, client.Message{Bytes: []byte("hello")})
			if err != nil || res.Outcome != client.OK || res.Evidence != want {
				t.Fatalf("%+v, %v", res, err)
			}
		}
		publish("there", wire.Stored(wire.Flushed))
		publish("three", wire.Replicated(3, wire.Flushed))
		r.Restart(3)
		publish("there", wire.Stored(wire.Flushed))
		publish("three", wire.Replicated(3, wire.Flushed))
	})
}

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

// Each request goes to another node, which must judge by what the others have committed.
func TestAdminAPINeedsConsent(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, ctx := inprocess.Start(t, 3, inprocess.AdminPort), t.Context()
		spec := control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 9}}
		for node, spec := range []control.QueueSpec{{}, spec} {
			it, err := c.Admin(node).ApplyQueue(ctx, "q", spec)
			c.Check(err)
			if got := adminclient.As[control.Queue](it).Spec.Replicas; got != 3 {
				t.Fatalf("after apply %d the queue has %d replicas", node+1, got)
			}
		}
		c.Check(c.Any().AwaitQueue(ctx, "q"))
		conn := c.Client()
		c.Publish(c.Producer(conn, "q", client.ProducerOptions{Want: wire.Stored(wire.Flushed)}), client.Message{})
		consumer := c.Consumer(conn, "q", client.ConsumerOptions{Subscription: "s", Credit: 1})
		for range c.Each(consumer.Deliveries(ctx)) {
			break
		}

		spec.Delivery.TTL = control.Duration(time.Hour)
		_, applied := c.Admin(2).ApplyQueue(ctx, "q", spec)
		_, deleted := c.Admin(0).Delete(ctx, control.KindQueue, "q", adminclient.DeleteOptions{})
		_, ended := c.Admin(1).EndUsers(ctx, "q", "subscriptions", adminclient.EndOptions{ID: "s"})
		for what, err := range map[string]error{"apply": applied, "deletion": deleted, "end of the subscription": ended} {
			if !adminclient.HasCode(err, wire.NeedsConsent) || len(adminclient.HarmsOf(err)) != 1 {
				t.Errorf("the %s gets %v", what, err)
			}
		}
		if q := c.Queue("q"); q.Spec.Delivery.TTL != 0 || q.Metadata.DeletionTimestamp != 0 || c.Live("q").Unsettled != 1 {
			t.Fatalf("the refusals have left %+v", q)
		}
		shown := adminclient.WithConsent(ctx, adminclient.HarmsOf(applied)...)
		fewerCopies := spec
		fewerCopies.Replicas = 1
		if _, err := c.Admin(2).ApplyQueue(shown, "q", fewerCopies); !adminclient.HasCode(err, wire.NeedsConsent) {
			t.Errorf("a kind of harm that was not shown gets %v", err)
		}
		_, err := c.Admin(2).ApplyQueue(shown, "q", spec)
		c.Check(err)
	})
}
