//go:build full

package admin_test

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func shopDefaults(attempts uint64) *adminclient.Manifest {
	return adminclient.NewManifest(control.KindQueueDefaults, "shop", control.QueueDefaultsSpec{
		Match: "shop/*",
		Queue: control.DefaultValues{Delivery: control.DeliveryPolicy{MaxAttempts: attempts, DeadLetterQueue: "failed"}},
	})
}

// auditBuffer collects the logs of all nodes.
type auditBuffer struct {
	sync.Mutex
	text bytes.Buffer
}

func (b *auditBuffer) Write(p []byte) (int, error) {
	b.Lock()
	defer b.Unlock()
	return b.text.Write(p)
}

func (b *auditBuffer) has(text string) bool {
	b.Lock()
	defer b.Unlock()
	return strings.Contains(b.text.String(), text)
}

// The application has no permission on the dead-letter queue.
func TestDeclaresTakeDefaultsAndStillMatch(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		var log auditBuffer
		c := inprocess.Start(t, 3, inprocess.AdminPort, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin"}
			c.Log = slog.New(slog.NewTextHandler(&log, nil))
		})
		token, all := control.TokenPrefix+strings.Repeat("A", 26), []string{"shop/*"}
		c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "app", Client: &control.ClientSpec{
			Fingerprint: c.Identity("app").Fingerprint().String(),
			Publish:     all, Consume: all, Admin: all, Tokens: []control.Token{{Name: "t", Hash: control.HashToken(token)}},
		}})
		c.MakeQueue("failed", control.QueueSpec{Replicas: 3})
		ch := rig.ShopChannel(c, 1, "app:"+token)
		unlimited := amqp091.Table{"x-delivery-limit": -1}
		declare := func(name string, arguments amqp091.Table, attempts uint64) {
			t.Helper()
			_, err := ch.QueueDeclare(name, true, false, false, false, arguments)
			c.Check(err)
			q, err := c.Admin(1).Queue(c.Ctx, "shop/"+name)
			if c.Check(err); q.Spec.Delivery.MaxAttempts != attempts || q.Spec.Replicas != 3 || q.Status.SetBy != "" {
				t.Errorf("%s is %+v, want %d attempts", name, q, attempts)
			}
		}
		set := func(attempts uint64) error {
			_, err := c.Admin(0).Apply(c.Ctx, shopDefaults(attempts), adminclient.ChangeOptions{})
			return err
		}
		declare("old", nil, 0)

		c.Check(set(1))
		declare("jobs", nil, 1)
		declare("expiring", amqp091.Table{"x-expires": 3_600_000}, 1)
		declare("patient", unlimited, 0)
		declare("own", amqp091.Table{"x-delivery-limit": 6}, 7)
		c.Check(ch.Publish("", "jobs", false, false, amqp091.Publishing{Body: []byte("poison")}))
		c.Until("the message is a dead letter", func() bool {
			if d, ok, _ := ch.Get("jobs", false); ok {
				c.Check(d.Nack(false, true))
			}
			return c.Live("failed").Ready == 1
		})

		c.Check(set(2))
		declare("jobs", nil, 1)
		c.Restart(0)
		c.Until("all queues are updated", func() bool {
			list, err := c.Admin(1).OutdatedQueues(c.Ctx)
			for i := range list {
				_, _ = c.Admin(1).UpdateQueue(c.Ctx, &list[i], adminclient.ChangeOptions{}) // a conflict is listed again
			}
			return err == nil && len(list) == 0
		})
		declare("jobs", nil, 2)
		declare("expiring", amqp091.Table{"x-expires": 3_600_000}, 2)
		declare("old", nil, 2)
		declare("patient", unlimited, 0)
		declare("own", amqp091.Table{"x-delivery-limit": 6}, 7)
		if _, err := ch.QueueDeclare("jobs", true, false, false, false, amqp091.Table{"x-delivery-limit": 9}); err == nil {
			t.Error("a declare that states another value matches")
		}
		for _, want := range []string{"kind=QueueDefaults name=shop", "defaults=shop taken=delivery.deadLetterQueue,"} {
			if !log.has(want) {
				t.Errorf("the audit log lacks %q", want)
			}
		}
	})
}

// The application declares its dead-letter queue like any other, so that queue matches the defaults too.
func TestDeadLettersOutliveTheDefaultTTL(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin"}
		})
		defaults := adminclient.NewManifest(control.KindQueueDefaults, "shop", control.QueueDefaultsSpec{
			Match: "shop/*",
			Queue: control.DefaultValues{
				Delivery: control.DeliveryPolicy{TTL: control.Duration(time.Second), DeadLetterExchange: "shop/dlx"},
			},
		})
		c.Until("the defaults are set", func() bool {
			_, err := c.Admin(0).Apply(c.Ctx, defaults, adminclient.ChangeOptions{})
			return err == nil
		})
		token := control.TokenPrefix + strings.Repeat("A", 26)
		c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "app", Client: &control.ClientSpec{
			Fingerprint: c.Identity("app").Fingerprint().String(), Role: control.AdminRole,
			Tokens: []control.Token{{Name: "t", Hash: control.HashToken(token)}},
		}})
		ch := rig.ShopChannel(c, 1, "app:"+token)
		for start := range uint64(2) {
			c.Check(ch.ExchangeDeclare("dlx", "fanout", true, false, false, false, nil))
			for _, name := range []string{"jobs", "failed"} {
				_, err := ch.QueueDeclare(name, true, false, false, false, nil)
				c.Check(err)
			}
			c.Check(ch.QueueBind("failed", "", "dlx", false, nil))
			c.Check(ch.Publish("", "jobs", false, false, amqp091.Publishing{Body: []byte("late")}))
			time.Sleep(10 * time.Second)
			if live := c.Live("shop/failed"); live.Ready != start+1 || live.In != start+1 {
				t.Fatalf("after start %d, the dead-letter queue is %+v", start+1, live)
			}
			if q := c.Queue("shop/failed"); q.Status.ObservedGeneration != 2 {
				t.Fatalf("the spec without the ttl is not in effect: %+v", q)
			}
			c.Restart(0)
		}
	})
}

// The manual's example on three nodes: the dead-letter queue has one replica, and the declared queue has three.
func TestWeakDefaultRouteKeepsARejectedJob(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, ch := startShop(t, 3)
		_, err := c.Admin(0).Apply(c.Ctx, shopDefaults(20), adminclient.ChangeOptions{})
		c.Check(err)
		c.MakeQueue("failed", control.QueueSpec{})
		_, err = ch.QueueDeclare("jobs", true, false, false, false, nil)
		c.Check(err)
		publishSix(c, ch, "jobs")
		time.Sleep(time.Second)
		rig.WantNotices(c, "shop/jobs", "DefaultsLeftOut", "raise its replicas to 3")
		d, _, err := ch.Get("jobs", false)
		c.Check(err)
		c.Check(d.Reject(false))
		c.Until("both queues have the job", func() bool { return c.Live("failed").In == 1 && c.Live("shop/jobs").Dead == 1 })
		c.MakeQueue("failed", control.QueueSpec{Replicas: 3})
		c.Until("the original leaves", func() bool { return c.Live("shop/jobs").DeadLettered == 1 })
		time.Sleep(10 * time.Second)
		rig.WantNotices(c, "shop/jobs", "", "")
		if l := c.Live("failed"); l.Ready != 1 {
			t.Errorf("the dead-letter queue has %+v", l)
		}
	})
}

func TestDeclaredStreamTakesItsDefaults(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, ch := startShop(t, 3)
		limits := control.HistoryLimits{Bytes: 1 << 30, Age: control.Duration(time.Hour)}
		_, err := c.Admin(0).Apply(c.Ctx, adminclient.NewManifest(control.KindQueueDefaults, "shop",
			control.QueueDefaultsSpec{Match: "shop/*", Stream: control.DefaultValues{History: limits, Replicas: 3}}),
			adminclient.ChangeOptions{})
		c.Check(err)
		for range 2 {
			_, err = ch.QueueDeclare("open", true, false, false, false, amqp091.Table{"x-queue-type": "stream"})
			c.Check(err)
			_, err = ch.QueueDeclare("stated", true, false, false, false,
				amqp091.Table{"x-queue-type": "stream", "x-max-age": "20Y", "x-initial-cluster-size": 1})
			c.Check(err)
		}
		open, stated := c.Queue("shop/open").Spec, c.Queue("shop/stated").Spec
		if open.History != limits || stated.History != (control.HistoryLimits{Bytes: 1 << 30}) || stated.Replicas != 1 {
			t.Errorf("the streams have %+v and %+v", open, stated)
		}
	})
}
