//go:build full

package amqptest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue/mover"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/broker/wire/schedule"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// A message of a delayed exchange behaves as if it were published when it is due.

// delaysOf returns what a delayed exchange shows of its messages.
func (h hostRig) delaysOf(exchange string) status.Live {
	h.T.Helper()
	var it *adminclient.Resource
	h.Until("the exchange shows its messages", func() bool {
		var err error
		it, err = h.Admin(0).Get(h.Ctx, control.KindExchange, h.prefix+exchange)
		h.Check(err)
		return it.Live != nil
	})
	return *it.Live
}

func (h hostRig) delayedAs(name, kind string, autoDelete bool, arguments amqp091.Table) {
	h.T.Helper()
	all := amqp091.Table{"x-delayed-type": kind}
	for key, value := range arguments {
		all[key] = value
	}
	h.Check(h.ch.ExchangeDeclare(name, "x-delayed-message", true, autoDelete, false, false, all))
}

// storeDelayed publishes the numbers from first to end-1 with a delay of a second.
func (p publisher) storeDelayed(exchange, key string, first, end int) {
	p.r.T.Helper()
	for n := first; n < end; n++ {
		p.store(exchange, key, delayedBy(n, 1000))
	}
}

func upTo(end int) (numbers []int) {
	for n := range end {
		numbers = append(numbers, n)
	}
	return numbers
}

func TestDueMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3, inprocess.AdminRole)
		for _, check := range []func(hostRig){
			dueToRestartedSubscribers, dueByPresentBindings, dueWithoutAMark, dueToAFullTarget, dueToAnEndedHashedQueue,
			dueAfterItsExchange, dueInADeletedExchange, delayQueueIsHidden, requeueKeepsTheOrderOfDueTimes,
		} {
			check(newHost(r))
		}
	})
}

func dueToRestartedSubscribers(h hostRig) {
	for name, declare := range map[string]func(*amqp091.Channel) (amqp091.Queue, error){
		"auto-delete": func(ch *amqp091.Channel) (amqp091.Queue, error) {
			return ch.QueueDeclare("", false, true, false, false, nil)
		},
		"exclusive": func(ch *amqp091.Channel) (amqp091.Queue, error) {
			return ch.QueueDeclare("", false, false, true, false, nil)
		},
		"expires": func(ch *amqp091.Channel) (amqp091.Queue, error) {
			return ch.QueueDeclare("expires", false, false, false, false, amqp091.Table{"x-expires": 1000})
		},
	} {
		subscribe := func() (*amqp091.Connection, <-chan amqp091.Delivery) {
			conn := h.connectTo(h.url(1) + strings.TrimSuffix(h.prefix, "/"))
			ch := h.channel(conn)
			h.delayedAs(name, "fanout", name == "auto-delete", nil)
			q, err := declare(ch)
			h.Check(err)
			h.Check(ch.QueueBind(q.Name, "", name, false, nil))
			return conn, h.subscribe(ch, q.Name)
		}
		conn, _ := subscribe()
		p := h.publisher(h.conn)
		for n := range 10 {
			p.store(name, "", delayedBy(n, 10_000))
		}
		h.Check(conn.Close())
		time.Sleep(7 * time.Second)
		_, deliveries := subscribe()
		h.expect(deliveries, false, upTo(10)...)
	}
}

func dueByPresentBindings(h hostRig) {
	for _, queue := range []string{"early", "late", "rest"} {
		h.declare(queue, true, nil)
	}
	h.exchange("later.rest", "fanout", "", "rest")
	h.delayed("later")
	h.Check(h.ch.QueueBind("early", "key", "later", false, nil))
	p, blind := h.publisher(h.conn), delayedBy(1, 1000)
	blind.Headers["BCC"] = []any{"key"}
	p.store("later", "key", delayedBy(0, 1000))
	p.store("later", "other", blind)
	p.store("later", "other", delayedBy(2, 1000))
	h.Check(h.ch.QueueUnbind("early", "key", "later", nil))
	h.Check(h.ch.QueueBind("late", "key", "later", false, nil))
	h.expect(h.subscribe(h.ch, "late"), false, 0, 1)
	h.expect(h.subscribe(h.ch, "rest"), false, 2)
	h.wantNoneReady(h.ch, "early")
}

// A due message has the headers of its publish. It gains no trust by the mover, and passes a second delay at once.
func dueWithoutAMark(h hostRig) {
	h.declare("q", true, nil)
	h.delayedAs("first", "fanout", false, nil)
	h.delayedAs("second", "headers", false, nil)
	h.Check(h.ch.ExchangeBind("second", "", "first", false, nil))
	h.Check(h.ch.QueueBind("q", "", "second", false, amqp091.Table{"kind": "a"}))
	c := h.Client()
	defer c.Close()
	p, err := c.ExchangeProducer(h.Ctx, h.prefix+"first", client.ProducerOptions{Want: wire.Replicated(2, wire.Flushed)})
	h.Check(err)
	m := client.Message{Bytes: []byte("0"), IdempotencyKey: "once", Headers: wire.Headers{
		{Key: "x-delay", Value: "1000"},
		{Key: "kind", Value: "a"},
		{Key: wire.HeaderOriginQueue, Value: "secret"},
		{Key: "weida-held", Value: "1 "},
	}}
	h.Publish(p, m)
	h.Publish(p, m)
	time.Sleep(1500 * time.Millisecond)
	want := wire.Headers{
		{Key: "x-delay", Value: "-1000"},
		{Key: "kind", Value: "a"},
		{Key: wire.HeaderOriginQueue, Value: "secret"},
		{Key: wire.HeaderExchange, Value: h.prefix + "first"},
	}
	var found int
	for d := range h.Each(c.Peek(h.Ctx, h.prefix+"q", client.PeekOptions{})) {
		found++
		if !slices.Equal(d.Headers, want) {
			h.T.Errorf("the message has %v", d.Headers)
		}
	}
	producers, err := h.Admin(0).Users(h.Ctx, h.prefix+"q", status.Producers)
	h.Check(err)
	if found != 1 || len(producers) != 1 || !strings.Contains(producers[0].ID, "/due/") {
		h.T.Errorf("the queue has %d messages from %+v", found, producers)
	}
}

// The others are on time, a later subscriber gets nothing again, and the full queue gets all in order.
func dueToAFullTarget(h hostRig) {
	h.declare("full", true, amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	h.declare("free", true, nil)
	h.declare("new", true, nil)
	h.delayedAs("later", "fanout", false, nil)
	h.Check(h.ch.QueueBind("full", "", "later", false, nil))
	h.Check(h.ch.QueueBind("free", "", "later", false, nil))
	p, free := h.publisher(h.conn), h.subscribe(h.ch, "free")
	for n := range 10 {
		due := time.Now().Add(time.Second)
		p.store("later", "", delayedBy(n, 1000))
		h.expectAt(free, n, due)
	}
	h.Until("the exchange names the full queue", func() bool {
		return strings.Contains(h.delaysOf("later").DeadLetterTrouble, "9 cannot be moved: the queue")
	})
	h.Check(h.ch.QueueBind("new", "", "later", false, nil))
	leader := h.leaderOf(routing.DelayQueue(h.prefix + "later"))
	_, err := h.Admin(0).TransferLeader(h.Ctx, "queue/"+routing.DelayQueue(h.prefix+"later"),
		h.Configs[(leader+1)%3].Name, false)
	h.Check(err)
	h.expect(h.subscribe(h.ch, "full"), false, upTo(10)...)
	h.Until("the exchange is empty", func() bool { return h.delaysOf("later").Present() == 0 })
	h.wantNoneReady(h.ch, "new")
}

func dueToAnEndedHashedQueue(h hostRig) {
	h.declare("full", true, amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	h.declare("audit", true, nil)
	h.declare("next", true, nil)
	h.exchange("spread", "x-consistent-hash", "1", "full")
	h.delayedAs("later", "fanout", false, nil)
	h.Check(h.ch.ExchangeBind("spread", "", "later", false, nil))
	h.Check(h.ch.QueueBind("audit", "", "later", false, nil))
	h.publisher(h.conn).storeDelayed("later", "key", 0, 3)
	h.expect(h.subscribe(h.ch, "audit"), false, upTo(3)...)
	time.Sleep(time.Second)
	h.Check(h.ch.QueueBind("next", "1", "spread", false, nil))
	h.Check(errorOf(h.ch.QueueDelete("full", false, false, false)))
	h.expect(h.subscribe(h.ch, "next"), false, upTo(3)...)
}

// The next exchange of the name need not be delayed. Without one, the queue ends.
func dueAfterItsExchange(h hostRig) {
	h.declare("q", true, nil)
	for _, name := range []string{"returns", "never"} {
		h.delayedAs(name, "fanout", true, nil)
		h.Check(h.ch.QueueBind("q", "", name, false, nil))
		h.publisher(h.conn).storeDelayed(name, "", 0, 3)
		h.Check(h.ch.QueueUnbind("q", "", name, nil))
	}
	time.Sleep(5 * time.Second)
	h.Check(h.ch.ExchangeDeclare("returns", "fanout", true, true, false, false, nil))
	time.Sleep(time.Second)
	h.Check(h.ch.QueueBind("q", "", "returns", false, nil))
	h.expect(h.subscribe(h.ch, "q"), false, upTo(3)...)
	if n := h.Live(routing.DelayQueue(h.prefix + "never")).Dead; n != 3 {
		h.T.Errorf("%d messages wait for an exchange", n)
	}
}

// A subscriber that returns binds its queues one after the other.
func TestDueMessagesWaitForEachBindingOfTheNextExchange(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, queues := newHost(start(t, 1)), []string{"a", "b", "c"}
		h.delayedAs("later", "direct", true, nil)
		for _, name := range queues {
			h.declare(name, true, nil)
			h.Check(h.ch.QueueBind(name, name, "later", false, nil))
			h.publisher(h.conn).storeDelayed("later", name, 0, 3)
		}
		for _, name := range queues {
			h.Check(h.ch.QueueUnbind(name, name, "later", nil))
		}
		time.Sleep(5 * time.Second)
		h.delayedAs("later", "direct", true, nil)
		for _, name := range queues {
			h.Check(h.ch.QueueBind(name, name, "later", false, nil))
			h.expect(h.subscribe(h.ch, name), false, upTo(3)...)
			time.Sleep(3 * time.Second)
		}
	})
}

func TestUnbindThatEndsADelayedExchangeNeedsConsent(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("q", true, nil)
		h.delayedAs("later", "fanout", true, nil)
		h.Check(h.ch.QueueBind("q", "", "later", false, nil))
		h.publisher(h.conn).store("later", "", delayedBy(0, 120_000))
		_, err := h.Admin(0).Unbind(h.Ctx, h.prefix+"later", []control.Binding{{Queue: h.prefix + "q"}}, false)
		if err == nil || !strings.Contains(err.Error(), "the delayed messages in it: 1 message") {
			t.Errorf("the unbind ends with %v", err)
		}
	})
}

func TestQueueOfAnEndedExchangeExpires(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("q", true, amqp091.Table{"x-expires": 3_600_000})
		h.delayedAs("later", "fanout", true, nil)
		h.Check(h.ch.QueueBind("q", "", "later", false, nil))
		h.publisher(h.conn).store("later", "", delayedBy(0, 120_000))
		_, err := h.ch.QueueDelete("q", false, false, false)
		h.Check(err)
		for _, want := range []int{1, 0} {
			time.Sleep(time.Minute + mover.ExchangeWait)
			if queues := h.Any().Registry().Queues; len(queues) != want {
				t.Fatalf("the queues are %+v", queues)
			}
		}
	})
}

func TestDueMessagesThatWaitAreNoDeadLetters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("q", true, nil)
		h.delayedAs("later", "fanout", true, nil)
		h.Check(h.ch.QueueBind("q", "", "later", false, nil))
		h.publisher(h.conn).store("later", "", delayedBy(0, 2000))
		h.Check(h.ch.QueueUnbind("q", "", "later", nil))
		time.Sleep(10 * time.Second)
		cluster, err := h.Admin(0).Cluster(h.Ctx)
		h.Check(err)
		text := fmt.Sprint(cluster.Notices)
		if !strings.Contains(text, "due messages wait") || strings.Contains(strings.ToLower(text), "dead") {
			t.Errorf("the notices are %s", text)
		}
	})
}

func dueInADeletedExchange(h hostRig) {
	h.declare("q", true, nil)
	h.delayed("later", "q")
	h.publisher(h.conn).store("later", "q", delayedBy(0, 2000))
	_, err := h.Admin(1).Delete(h.Ctx, control.KindExchange, h.prefix+"later", adminclient.DeleteOptions{})
	if err == nil || !strings.Contains(err.Error(), "the delayed messages in it: 1 message") {
		h.T.Errorf("an operator is not asked: %v", err)
	}
	h.Check(h.ch.ExchangeDelete("later", false, false))
	h.delayed("later", "q")
	h.publisher(h.conn).store("later", "q", delayedBy(1, 3000))
	h.expect(h.subscribe(h.ch, "q"), false, 1)
}

func delayQueueIsHidden(h hostRig) {
	h.Change(control.Mutation{
		Verb: control.Create, Kind: control.KindQuota, Name: unique("quota"),
		Quota: &control.QuotaSpec{Match: h.prefix + "*", Queues: 1, Bytes: 10_000},
	})
	h.delayed("later")
	p, m, name := h.publisher(h.conn), delayedBy(0, 60_000), routing.DelayQueue(h.prefix+"later")
	m.Body = make([]byte, 6000)
	p.store("later", "q", m)
	h.declare("q", true, nil)
	time.Sleep(2 * time.Second)
	p.await(p.begin("later", "q", m), false)
	if replicas := h.Queue(name).Spec.Replicas; replicas != 3 {
		h.T.Errorf("it has %d replicas", replicas)
	}
	list, err := h.Admin(0).List(h.Ctx, control.KindQueue)
	h.Check(err)
	if slices.ContainsFunc(list, func(it *adminclient.Resource) bool { return routing.IsDelayQueue(it.Metadata.Name) }) {
		h.T.Error("it is in the list of queues")
	}
	all := []string{"*"}
	conn := h.connectTo(h.addClient(0, "greedy", control.ClientSpec{Publish: all, Consume: all, Admin: all}))
	h.wantException(errorOf(h.channel(conn).QueuePurge(name, false)), 403, "")
	h.wantException(errorOf(h.channel(conn).QueueDelete(name, false, false, false)), 403, "")
	h.publisher(conn).wantException("", name, numbered(0), 403, "")
	for _, taken := range []string{name, routing.DelayQueue("other")} {
		res, err := h.Mutate(control.Mutation{
			Verb: control.Apply, Kind: control.KindQueue, Name: taken, Queue: &control.QueueSpec{Replicas: 3},
		})
		h.Check(err)
		if res.Err == nil {
			h.T.Errorf("%s becomes an ordinary queue", taken)
		}
	}
}

// The consumer has room, so each message that returns is assigned at once.
func requeueKeepsTheOrderOfDueTimes(h hostRig) {
	h.declare("q", true, nil)
	h.delayed("later", "q")
	p, first := h.publisher(h.conn), time.Now().Add(time.Second)
	for _, n := range []int{2, 1, 0} {
		p.store("later", "q", delayedBy(n+3, 2000+100*n))
		p.store("", "q", amqp091.Publishing{
			Body: []byte(strconv.Itoa(n)), Headers: amqp091.Table{"x-opt-delivery-time": first.UnixMilli() + int64(100*n)},
		})
	}
	ch := h.channel(h.conn)
	deliveries := h.subscribe(ch, "q")
	single := h.expect(deliveries, false, 0)
	h.expect(deliveries, false, 1, 2, 3, 4, 5)
	h.Check(single.Nack(false, true))
	h.Check(h.expect(deliveries, true, 0).Nack(true, true))
	h.expect(deliveries, true, upTo(6)...)
	h.Check(ch.Recover(true)) //nolint:staticcheck // applications call it
	h.expect(deliveries, true, upTo(6)...)
	next := h.subscribe(h.ch, "q")
	h.Check(ch.Close())
	h.expect(next, true, upTo(6)...)
}

// All of these messages have the properties of an AMQP publisher.
func TestDueMessageWithoutARouteEndsByItsOrigin(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		diesBy := func(p control.DeliveryPolicy) func(hostRig) {
			return func(h hostRig) {
				p.DeadLetterExchange = h.prefix + "later"
				h.MakeQueue(h.prefix+"source", control.QueueSpec{Delivery: p})
				h.publisher(h.conn).storeDelayed("", "source", 0, 1)
			}
		}
		losesRouteTo := func(spec control.QueueSpec) func(hostRig) {
			return func(h hostRig) {
				h.MakeQueue(h.prefix+"q", spec)
				h.Check(h.ch.QueueBind("q", "key", "later", false, nil))
				h.publisher(h.conn).storeDelayed("later", "key", 0, 1)
				h.Check(h.ch.QueueUnbind("q", "key", "later", nil))
			}
		}
		for name, c := range map[string]struct {
			send  func(hostRig)
			waits uint64
		}{
			"published": {func(h hostRig) { h.publisher(h.conn).storeDelayed("later", "key", 0, 1) }, 0},
			"unbound":   {losesRouteTo(control.QueueSpec{}), 1},
			"temporary": {losesRouteTo(control.QueueSpec{Lifetime: control.Lifetime{AutoDelete: true}}), 1},
			"expired":   {diesBy(control.DeliveryPolicy{TTL: control.Duration(time.Second)}), 1},
			"dropped":   {diesBy(control.DeliveryPolicy{MaxLengthZero: true}), 0},
			"kept":      {diesBy(control.DeliveryPolicy{MaxLengthZero: true, KeepUnroutable: true}), 1},
			"passed on": {func(h hostRig) {
				h.declare("q", true, nil)
				h.Check(h.ch.QueueBind("q", "key", "later", false, nil))
				_, err := h.Client().PublishToExchange(h.Ctx, h.prefix+"later", client.Message{
					RoutingKey: "key",
					Headers:    wire.Headers{{Key: wire.HeaderAMQPProperties, Value: "\x00\x00"}, {Key: "x-delay", Value: "1000"}},
				})
				h.Check(err)
				h.Check(h.ch.QueueUnbind("q", "key", "later", nil))
			}, 1},
		} {
			h := newHost(r)
			h.delayed("later")
			c.send(h)
			time.Sleep(10 * time.Second)
			if live := h.delaysOf("later"); live.In != 1 || live.Present() != c.waits {
				t.Errorf("%s: the exchange has got %d messages, and holds %d", name, live.In, live.Present())
			}
		}
	})
}

// The messages also reach an exchange that never has a route for them.
func TestDueMessagesOutlastAnUnbind(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const kept = 1000
		h := newHost(start(t, 1))
		h.declare("q", true, nil)
		h.declare("other", true, nil)
		h.delayed("later", "q", "other")
		h.delayed("never")
		h.exchange("front", "fanout", "")
		h.Check(h.ch.ExchangeBind("later", "", "front", false, nil))
		h.Check(h.ch.ExchangeBind("never", "", "front", false, nil))
		p := h.publisher(h.conn)
		for n := range kept {
			p.store("front", "q", delayedBy(n, 60_000))
		}
		h.Check(h.ch.QueueUnbind("q", "q", "later", nil))
		time.Sleep(2 * time.Minute)
		if later, never := h.delaysOf("later"), h.delaysOf("never"); later.Present() != kept || never.Present() != 0 {
			t.Fatalf("the exchanges hold %d and %d messages", later.Present(), never.Present())
		}
		due := time.Now().Add(time.Second)
		p.storeDelayed("later", "other", 0, 1)
		h.expectAt(h.subscribe(h.ch, "other"), 0, due)
		h.Check(h.ch.QueueBind("q", "q", "later", false, nil))
		if d := h.expect(h.subscribe(h.ch, "q"), false, upTo(kept)...); len(d.Headers) != 1 {
			t.Errorf("the last message has %v", d.Headers)
		}
	})
}

func TestDueMessagesWaitWhileTheirTemporaryQueueExists(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		for name, c := range map[string]struct {
			autoDelete, exclusive bool
			arguments             amqp091.Table
		}{
			"expiring":    {arguments: amqp091.Table{"x-expires": 3_600_000}},
			"auto-delete": {autoDelete: true},
			"exclusive":   {exclusive: true},
		} {
			h := newHost(r)
			h.delayed("later")
			p := h.publisher(h.conn)
			for _, queue := range []string{"stays", "ends"} {
				_, err := h.ch.QueueDeclare(queue, true, c.autoDelete, c.exclusive, false, c.arguments)
				h.Check(err)
				h.Check(h.ch.QueueBind(queue, queue, "later", false, nil))
				p.store("later", queue, delayedBy(0, 10_000))
				h.Check(h.ch.QueueUnbind(queue, queue, "later", nil))
			}
			holdsAfterAMinute := func(want uint64) {
				time.Sleep(time.Minute)
				if live := h.delaysOf("later"); live.Present() != want {
					t.Fatalf("%s: the exchange holds %d messages, and not %d", name, live.Present(), want)
				}
			}
			holdsAfterAMinute(2)
			_, err := h.ch.QueueDelete("ends", false, false, false)
			h.Check(err)
			holdsAfterAMinute(1)
			h.Check(h.ch.QueueBind("stays", "stays", "later", false, nil))
			if d := h.expect(h.subscribe(h.ch, "stays"), false, 0); len(d.Headers) != 1 {
				t.Errorf("%s: the message has %v", name, d.Headers)
			}
		}
	})
}

// Its headers have no room for the uids of so many queues.
func TestDueMessageForManyTemporaryQueuesWaits(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		for queues, waits := range map[int]uint64{schedule.TemporaryMax: 0, schedule.TemporaryMax + 1: 1} {
			h := newHost(r)
			h.delayedAs("later", "fanout", false, nil)
			for n := range queues {
				h.declare(fmt.Sprint(n), true, amqp091.Table{"x-expires": 3_600_000})
				h.Check(h.ch.QueueBind(fmt.Sprint(n), "", "later", false, nil))
			}
			h.publisher(h.conn).store("later", "", delayedBy(0, 60_000))
			for n := range queues {
				_, err := h.ch.QueueDelete(fmt.Sprint(n), false, false, false)
				h.Check(err)
			}
			time.Sleep(2 * time.Minute)
			if live := h.delaysOf("later"); live.In != 1 || live.Present() != waits {
				t.Errorf("%d queues: the exchange has got %d messages, and holds %d", queues, live.In, live.Present())
			}
		}
	})
}
