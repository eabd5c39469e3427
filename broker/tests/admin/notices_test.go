//go:build full

package admin_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue/traffic"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// startShop starts a cluster, and opens a channel on its first node for a client that owns the virtual host shop.
func startShop(t *testing.T, nodes int, options ...inprocess.Option) (*inprocess.Cluster, *amqp091.Channel) {
	c := inprocess.Start(t, nodes, append(options, inprocess.AdminPort, func(c *broker.Config) {
		c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin"}
	})...)
	token, all := control.TokenPrefix+strings.Repeat("A", 26), []string{"shop/*"}
	c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "app", Client: &control.ClientSpec{
		Fingerprint: c.Identity("app").Fingerprint().String(),
		Publish:     all, Consume: all, Admin: all, Tokens: []control.Token{{Name: "t", Hash: control.HashToken(token)}},
	}})
	ch := rig.ShopChannel(c, 0, "app:"+token)
	c.Check(ch.Confirm(false))
	return c, ch
}

// publishSix publishes six messages of 100 bytes in one group, and waits for each ack or nack.
func publishSix(c *inprocess.Cluster, ch *amqp091.Channel, queue string) {
	for range 6 {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false,
			amqp091.Publishing{Body: make([]byte, 100), Headers: amqp091.Table{wire.HeaderGroup: "g"}})
		c.Check(err)
		confirm.Wait()
	}
}

func TestEveryRefusalAndDropHasANotice(t *testing.T) {
	t.Parallel()
	type (
		limits = control.QueueLimits
		policy = control.DeliveryPolicy
	)
	cases := []struct {
		name          string
		limits        limits
		policy        policy
		reasons, text string
	}{
		{"dead", limits{}, policy{}, "", ""},
		{"messages", limits{Messages: 5}, policy{}, "Full Refused", "limits.messages (1 recently"},
		{"bytes", limits{Bytes: 1200}, policy{}, "Full Refused", "limits.bytes of 1200"},
		{"size", limits{MessageBytes: 99}, policy{}, "Refused", "messageMax (6 recently"},
		{"group", limits{GroupMessages: 4}, policy{GroupConcurrency: 1}, "Refused", "groupMessages (2 recently"},
		{"reject", limits{}, policy{MaxLength: 5, RejectPublish: true}, "Full Refused", "maxLength of 5"},
		{"rejectBytes", limits{}, policy{MaxLengthBytes: 450, RejectPublish: true}, "Full Refused", "(2 recently"},
		{"dlx", limits{}, policy{MaxLength: 5, RejectPublishDLX: true, DeadLetterQueue: "shop/dead"}, "Full Refused", "(1 "},
		{"head", limits{}, policy{MaxLength: 5}, "AtMaxLength Dropped", "deletes its oldest"},
		{"headBytes", limits{}, policy{MaxLengthBytes: 450}, "Dropped", "(2 recently"},
		{"headKept", limits{}, policy{MaxLength: 5, DeadLetterQueue: "shop/dead"}, "AtMaxLength", "dead-letters its"},
		{"unroutable", limits{}, policy{MaxLength: 5, DeadLetterExchange: "unbound"}, "AtMaxLength Dropped", "(1 recently"},
		{"ttl", limits{}, policy{TTL: control.Duration(time.Second)}, "Expired", "(6 recently"},
		{"ttlKept", limits{}, policy{TTLZero: true, DeadLetterQueue: "shop/dead"}, "", ""},
		{"failing", limits{}, policy{MaxAttempts: 1}, "Exhausted Rejected", "maxAttempts"},
	}
	virtual.Test(t, func(t *testing.T) {
		c, ch := startShop(t, 3)
		c.MakeExchange("unbound", control.ExchangeFanout)
		elsewhere := control.PlacementSpec{Nodes: []string{"n2"}}
		for _, x := range cases {
			c.MakeQueue("shop/"+x.name, control.QueueSpec{Limits: x.limits, Delivery: x.policy, Placement: elsewhere})
			publishSix(c, ch, x.name)
		}
		for _, requeue := range []bool{true, false} {
			d, _, err := ch.Get("failing", false)
			c.Check(err)
			c.Check(d.Reject(requeue))
		}
		time.Sleep(5 * time.Second)
		for _, x := range cases {
			rig.WantNotices(c, "shop/"+x.name, x.reasons, x.text)
		}
		if !strings.Contains(rig.ScrapeAll(c), `weida_queue_refused_total{queue="shop/size"} 6`) {
			t.Error("the metrics do not count the refusals")
		}
		c.MakeQueue("shop/bytes", control.QueueSpec{Limits: limits{Bytes: 1 << 20}, Placement: elsewhere})
		time.Sleep(time.Second)
		rig.WantNotices(c, "shop/bytes", "Refused", "")
	})
}

func TestNoticesEndAndDoNotReturnWithARestart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, ch := startShop(t, 1)
		c.MakeQueue("shop/jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 5}})
		c.MakeQueue("shop/bytes", control.QueueSpec{Limits: control.QueueLimits{Bytes: 1200}})
		publishSix(c, ch, "jobs")
		publishSix(c, ch, "bytes")
		rig.WantNotices(c, "shop/jobs", "AtMaxLength Dropped", "")
		c.Ctx = t.Context() // its deadline would pass
		time.Sleep(traffic.Recent)
		rig.WantNotices(c, "shop/jobs", "AtMaxLength", "")
		rig.WantNotices(c, "shop/bytes", "Full", "")
		c.Restart(0)
		time.Sleep(5 * time.Second)
		rig.WantNotices(c, "shop/jobs", "AtMaxLength", "")
	})
}

func TestNoticesOutliveALeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, ch := startShop(t, 3)
		c.MakeQueue("shop/jobs", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxLength: 5}})
		publishSix(c, ch, "jobs")
		for _, leader := range []string{"n1", "n2"} {
			time.Sleep(2 * time.Second)
			_, err := c.Admin(0).TransferLeader(c.Ctx, "queue/shop/jobs", leader, false)
			c.Check(err)
			time.Sleep(2 * time.Second)
			rig.WantNotices(c, "shop/jobs", "AtMaxLength Dropped", "(1 recently")
		}
	})
}

func TestStatusSuggestsNoRemovalThatIsRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort)
		c.MakeQueue("jobs", control.QueueSpec{Replicas: 3})
		c.Stop(2)
		time.Sleep(15 * time.Second)
		s := rig.GetFrom[status.ClusterStatus](c, 0, "/v1/cluster")
		text := fmt.Sprint(s.Groups, s.Notices)
		if strings.Contains(text, "node remove") || !strings.Contains(text, "node replace") {
			t.Errorf("the status has %s", text)
		}
	})
}

func TestStartingNodeReportsOnlyStoppedNodesAsAway(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort)
		c.Until("it is founded", func() bool { return len(c.Nodes[0].Registry().Nodes) == 3 })
		for _, want := range []string{"", "n3"} {
			if want != "" {
				c.Stop(2)
			}
			time.Sleep(5 * time.Second)
			c.Restart(0)
			var away string
			for _, n := range rig.GetFrom[status.ClusterStatus](c, 0, "/v1/cluster").Nodes {
				if !n.Live.Reached {
					away += n.Metadata.Name
				}
			}
			if away != want {
				t.Errorf("n1 reports %q as away, want %q", away, want)
			}
		}
	})
}

func TestHeadersDoNotKeepAQueueFull(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, ch := startShop(t, 1)
		c.MakeQueue("shop/q", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLengthBytes: 500, RejectPublish: true}})
		publishSix(c, ch, "q")
		time.Sleep(5 * time.Second)
		rig.WantNotices(c, "shop/q", "Full Refused", "maxLengthBytes of 500")
		_, _, err := ch.Get("q", true) // the body of the refused message now fits exactly
		c.Check(err)
		time.Sleep(5 * time.Second)
		rig.WantNotices(c, "shop/q", "Refused", "(1 recently")
	})
}
