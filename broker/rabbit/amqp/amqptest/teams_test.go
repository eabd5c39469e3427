//go:build full

package amqptest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue/mover"
	"weida/fuzz/testbed/virtual"
)

// In these tests the teams shop and bank subscribe to the exchange "events". Only shop has a quota.

func startTeams(t *testing.T) rig {
	r := start(t, 1, withSmallDebt)
	r.MakeQueue("shop.events", control.QueueSpec{})
	r.MakeQueue("bank.events", control.QueueSpec{})
	r.MakeExchange("events", control.ExchangeFanout,
		control.Binding{Queue: "shop.events"}, control.Binding{Queue: "bank.events"})
	return r
}

// member returns a client that may publish to the exchange, and consume the queues of a pattern.
func member(pattern string) control.ClientSpec {
	return control.ClientSpec{
		Consume: []string{pattern}, Exchanges: control.ExchangePermissions{Publish: []string{"events"}},
	}
}

func event(n int) amqp091.Publishing {
	return amqp091.Publishing{MessageId: fmt.Sprint(n), Body: quotaBody}
}

func TestPublisherToASharedExchangeWaitsForItsOwnQuota(t *testing.T) {
	publishesToAll := member("shop.*")
	publishesToAll.Publish = []string{"*"}
	for name, spec := range map[string]control.ClientSpec{
		"the quota's names": member("shop.*"), "further names": member("s*"), "publishes to all": publishesToAll,
	} {
		virtual.Run(t, name, func(t *testing.T) {
			const events = 120 // more than the quota and its debt
			r := startTeams(t)
			r.limitBytes(quotaBytes)
			ch := r.channel(r.connectTo(r.addClient(0, "shop", spec)))
			go func() {
				for n := range events {
					_ = ch.Publish("events", "", false, false, event(n)) // a lost message fails the test
				}
			}()
			time.Sleep(3 * time.Second)
			r.takeNumbers("shop.events", events)
			r.takeNumbers("bank.events", events)
		})
	}
}

// A commit confirms every copy, so the subscriber's quota can refuse none without failing it.
func TestTransactionBorrowsFromTheQuotaOfASubscriber(t *testing.T) {
	for _, name := range []string{"producer", "worker"} {
		virtual.Run(t, name, func(t *testing.T) {
			const events = smallDebt / (16 << 10)
			r := startTeams(t)
			r.MakeQueue("bank.jobs", control.QueueSpec{})
			r.store("bank.jobs", nil)
			r.MakeQueue("shop.full", control.QueueSpec{})
			r.store("shop.full", quotaBody, quotaBody)
			r.limitBytes(32 << 10)
			conn, _ := r.connectWithSocket(r.addClient(0, "bank", member("bank.*")), 0)
			ch := r.channel(conn)
			r.Check(ch.Tx())
			if name == "worker" {
				receive(r, r.subscribe(ch, "bank.jobs"))
			}
			committed := make(chan error, 1)
			commit := func(n int) {
				r.Check(ch.Publish("events", "", false, false, event(n)))
				go func() { committed <- ch.TxCommit() }()
			}
			for n := range events {
				commit(n)
				r.Check(receive(r, committed))
			}
			r.takeNumbers("bank.events", events)
			r.awaitCounts("shop.events", events, 0)

			commit(events)
			if name == "producer" {
				r.wantException(receive(r, committed), amqp091.PreconditionFailed, `is stored: The quota "shop"`)
				r.awaitCounts("bank.events", 0, 0)
				return
			}
			time.Sleep(3 * time.Second)
			r.awaitCounts("shop.events", events, 0)
			r.limitBytes(quotaBytes)
			r.Check(receive(r, committed))
			r.awaitCounts("shop.events", events+1, 0)
		})
	}
}

func TestSubscriberAtItsQuotaGetsItsDeadLettersLater(t *testing.T) {
	for _, c := range []struct {
		name, source  string
		keeps, counts bool // the originals count against the limits of their queue
	}{
		{name: "another team", source: "bank.jobs"},
		{name: "own team", source: "shop.jobs", counts: true},
		{name: "at least once", source: "bank.jobs", keeps: true},
	} {
		virtual.Run(t, c.name, func(t *testing.T) {
			const letters = 20
			r := startTeams(t)
			r.MakeQueue(c.source, control.QueueSpec{
				Delivery: control.DeliveryPolicy{DeadLetterExchange: "events", KeepUnroutable: c.keeps},
				Limits:   control.QueueLimits{Messages: letters},
			})
			ch := r.channel(r.connect(0))
			r.publishNumbers(ch, c.source, 0, letters, 10)
			r.awaitCounts(c.source, letters, 0)
			r.MakeQueue("filler", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "shop.events"}})
			// As dead letters, the first of these reaches the limit, and the second uses up what dead letters may add.
			r.store("filler", make([]byte, quotaBytes/16), make([]byte, quotaBytes/2))
			r.limitBytes(quotaBytes / 16)
			reject := func(queue string) {
				d, _, err := ch.Get(queue, false)
				r.Check(err)
				r.Check(d.Reject(false))
			}
			for range 2 {
				reject("filler")
				r.usedBytes(0)
			}
			for range letters {
				reject(c.source)
			}
			r.takeNumbers("bank.events", letters)
			r.Until("all wait", func() bool { return strings.Contains(r.Live(c.source).DeadLetterTrouble, "20 cannot") })
			p := r.publisher(r.connect(0))
			p.await(p.begin("", c.source, numbered(0)), !c.counts)
			r.limitBytes(4 * quotaBytes)
			r.Until("the source has no dead letters", func() bool { return r.Live(c.source).Dead == 0 })
			r.awaitCounts("shop.events", letters+2, 0)
		})
	}
}

func TestBodiesThatWaitForARateLeaveMemoryToOthers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const pool, size = 8 << 20, 256 << 10
		r := startWithPools(t, pool)
		queue := r.backlog(control.QueueSpec{}, 0)
		spec := control.ClientSpec{Publish: []string{"*"}, Limits: &control.ClientLimits{BytesPerSecond: size}}
		url := r.addClient(0, "flood", spec)
		const connections = 24
		for range connections {
			p := r.publisher(r.connectTo(url))
			go func() { _ = p.Publish("", queue, false, false, amqp091.Publishing{Body: make([]byte, size)}) }()
		}
		time.Sleep(time.Second / 2)
		if m := r.memory().Incoming; m.Used > pool/6 {
			t.Errorf("the pool is %+v", m)
		}
		time.Sleep(connections * time.Second)
		r.awaitCounts(queue, connections, 0)
		r.awaitEmptyPools()
	})
}

func TestSubscriberMissesTheDeadLettersBeyondTheBound(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const size, letters = mover.OwedBytesMax/8 - 1024, 10
		r := startTeams(t)
		r.MakeQueue("bank.jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterExchange: "events"}})
		r.store("shop.events", make([]byte, quotaBytes/16))
		r.limitBytes(quotaBytes / 16)
		ch := r.channel(r.connect(0))
		for range letters + 1 { // the quota lends room for the first
			r.store("bank.jobs", make([]byte, size))
			d, _, err := ch.Get("bank.jobs", false)
			r.Check(err)
			r.Check(d.Reject(false))
			r.usedBytes(0)
		}
		r.Until("two copies are left out", func() bool {
			live := r.Live("bank.jobs")
			list := status.NoticesOf(&live)
			return live.Dead == 8 && len(list) == 1 && strings.Contains(list[0].Message, "quota (2 recently")
		})
		r.limitBytes(2 * mover.OwedBytesMax)
		r.awaitCounts("shop.events", 1+1+8, 0)
	})
}
