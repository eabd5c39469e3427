//go:build full

package amqptest

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue/quota"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

const quotaBytes = 1 << 20

var (
	quotaBody = make([]byte, 16<<10)
	// worker may do everything with the queues of the team, and producer may only publish.
	worker   = control.ClientSpec{Publish: []string{"shop.*"}, Consume: []string{"shop.*"}, Admin: []string{"shop.*"}}
	producer = control.ClientSpec{Publish: []string{"shop.*"}}
)

// limitBytes gives the queues shop.* a quota, and waits until the running nodes apply it.
func (r rig) limitBytes(bytes uint64) {
	r.T.Helper()
	spec := &control.QuotaSpec{Match: "shop.*", Bytes: bytes}
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "shop", Quota: spec})
	time.Sleep(2 * quota.Interval)
}

// usedBytes returns the use of the quota that a node reports, once it has settled.
func (r rig) usedBytes(node int) uint64 {
	time.Sleep(3 * quota.Interval)
	return r.Nodes[node].Registry().Quotas[0].Status.Used.Bytes
}

// backlogBytes returns what the ready messages of a queue count.
func (r rig) backlogBytes(queue string) uint64 {
	live := r.Live(queue)
	return live.Bytes + (live.Ready+live.Unsettled)*uint64(quota.Cost(0))
}

// fill publishes until the quota refuses, and returns how many messages were stored.
func (r rig) fill(queue string, nodes ...int) (stored int) {
	r.T.Helper()
	p := r.Producer(r.Client(nodes...), queue, client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
	for ; stored < 1000; stored++ {
		result, err := p.Publish(r.Ctx, client.Message{Bytes: quotaBody})
		r.Check(err)
		if result.Outcome != client.OK {
			r.wantQuotaRefusal(result)
			return stored
		}
	}
	r.T.Fatal("the quota refuses nothing")
	return 0
}

func (r rig) wantQuotaRefusal(result client.Result) {
	r.T.Helper()
	if result.Outcome != client.Refused || result.Err.Code != wire.QueueFull ||
		!strings.Contains(result.Err.Detail, `quota "shop"`) {
		r.T.Fatalf("got %v: %v, want a refusal that names the quota", result.Outcome, result.Err)
	}
}

// connectWithSocket also returns the socket, so that a test can close it as the end of a process does.
func (r rig) connectWithSocket(url string, heartbeat time.Duration) (*amqp091.Connection, net.Conn) {
	r.T.Helper()
	var socket net.Conn
	conn, err := amqp091.DialConfig(url, amqp091.Config{
		Heartbeat: heartbeat,
		Dial: func(network, addr string) (_ net.Conn, err error) {
			socket, err = virtual.Dial(network, addr)
			return socket, err
		},
	})
	r.Check(err)
	r.T.Cleanup(func() { socket.Close() })
	return conn, socket
}

func (r rig) onNode(node int) control.QueueSpec {
	return control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{fmt.Sprint("n", node+1)}}}
}

func TestQuotaAddsUpTheQueuesOfAllNodes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		r.MakeQueue("shop.a", r.onNode(0))
		r.MakeQueue("shop.b", r.onNode(1))
		r.MakeQueue("other", r.onNode(1))
		r.limitBytes(quotaBytes)
		keyed := r.Producer(r.Client(), "shop.a", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		first := client.Message{Bytes: quotaBody, IdempotencyKey: "first"}
		r.Publish(keyed, first)
		numbered := r.Producer(r.Client(), "shop.a", client.ProducerOptions{Want: wire.Stored(wire.Flushed), ID: "p"})
		r.Publish(numbered, client.Message{Bytes: quotaBody, Seq: 1, Low: 1})

		if stored, fit := 2+r.fill("shop.a"), quotaBytes/int(quota.Cost(int64(len(quotaBody)))); stored != fit {
			t.Fatalf("%d messages were stored, and %d fit", stored, fit)
		}
		used := r.usedBytes(2)
		if stored := r.fill("shop.b"); stored > 0 || used != r.backlogBytes("shop.a") {
			t.Fatalf("the second queue took %d messages, and the quota reports %d bytes", stored, used)
		}
		r.store("other", quotaBody)

		if !r.Publish(keyed, first).Repeat {
			t.Error("the repeat of a key is no repeat")
		}
		numbered = r.Producer(r.Client(), "shop.a", client.ProducerOptions{Want: wire.Stored(wire.Flushed), ID: "p"})
		r.Publish(numbered, client.Message{Bytes: quotaBody, Seq: 1, Low: 1})
		for range 2 { // the repeat of a refused sequence is a new message
			result, err := numbered.Publish(r.Ctx, client.Message{Bytes: quotaBody, Seq: 2, Low: 1})
			r.Check(err)
			r.wantQuotaRefusal(result)
		}

		p := r.publisher(r.connect(2))
		p.await(p.begin("", "shop.b", amqp091.Publishing{Body: quotaBody}), false)
		_, err := p.QueuePurge("shop.a", false)
		r.Check(err)
		r.usedBytes(2)
		p.store("", "shop.b", amqp091.Publishing{Body: quotaBody})
	})
}

func TestQuotaThroughFailoverAndWithoutControlGroup(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		ledByThird := control.PlacementSpec{PreferredLeader: "n3"}
		r.MakeQueue("shop.replicated", control.QueueSpec{Replicas: 3, Placement: ledByThird})
		r.MakeQueue("shop.alone", r.onNode(0))
		r.limitBytes(quotaBytes)
		r.store("shop.replicated", slices.Repeat([][]byte{quotaBody}, 20)...)
		before := r.usedBytes(0)
		r.Stop(2)
		r.Until("the queue has a leader", func() bool { return r.Live("shop.replicated").Ready == 20 })
		if after := r.usedBytes(0); after != before || before < 20*uint64(len(quotaBody)) {
			t.Fatalf("the quota had %d bytes before the failover, and has %d", before, after)
		}
		r.Stop(1)
		r.fill("shop.alone", 0)
		used := r.usedBytes(0)
		if used != before+r.backlogBytes("shop.alone") || used > quotaBytes || used < quotaBytes*9/10 {
			t.Fatalf("without a majority, the quota has %d bytes", used)
		}
	})
}

func TestQuotaHoldsAPublisherWithoutConfirms(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const messages = 200 // three times the quota
		r := start(t, 3, withSmallDebt)
		r.MakeQueue("shop.jobs", r.onNode(0))
		r.limitBytes(quotaBytes)
		conn := r.connectTo(r.addClient(1, "producer", producer))
		blocked, ch := conn.NotifyBlocked(make(chan amqp091.Blocking, 100)), r.channel(conn)
		go func() {
			for i := range messages {
				_ = ch.Publish("", "shop.jobs", false, false, amqp091.Publishing{Body: quotaBody, MessageId: strconv.Itoa(i)})
			}
		}()
		if b := receive(r, blocked); !b.Active || !strings.Contains(b.Reason, `quota "shop"`) {
			t.Fatalf("got %+v", b)
		}
		if used := r.usedBytes(0); used > quotaBytes+smallDebt+2*uint64(len(quotaBody)) {
			t.Fatalf("the quota has %d bytes", used)
		}
		deliveries := r.subscribe(r.channel(r.connect(2)), "shop.jobs")
		for i := range messages {
			d := receive(r, deliveries)
			r.Check(d.Ack(false))
			if d.MessageId != strconv.Itoa(i) {
				t.Fatalf("message %s came in the place of %d", d.MessageId, i)
			}
		}
		if receive(r, blocked).Active {
			t.Error("the connection was not unblocked")
		}
	})
}

func TestStoppingNodeStoresWhatItsQuotaHeld(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3, withSmallDebt)
		r.MakeQueue("shop.jobs", r.onNode(0))
		r.limitBytes(quotaBytes)
		stored := r.fill("shop.jobs")
		r.usedBytes(1)
		conn := r.connectTo(r.addClient(1, "producer", producer))
		blocked, ch := conn.NotifyBlocked(make(chan amqp091.Blocking, 100)), r.channel(conn)
		exiting, socket := r.connectWithSocket(r.addClient(1, "exiting", producer), 0)
		exitingChannel := r.channel(exiting)
		for range 50 {
			r.Check(ch.Publish("", "shop.jobs", false, false, amqp091.Publishing{Body: quotaBody}))
			r.Check(exitingChannel.Publish("", "shop.jobs", false, false, amqp091.Publishing{Body: quotaBody}))
		}
		receive(r, blocked)
		r.Check(socket.Close())
		r.Stop(1)
		r.awaitCounts("shop.jobs", uint64(stored+100), 0)
	})
}

func TestQuotaKeepsTheMessagesOfAProducerThatHasExited(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const messages = 10
		r := start(t, 1)
		r.MakeQueue("shop.jobs", control.QueueSpec{})
		r.limitBytes(quotaBytes)
		stored := r.fill("shop.jobs")
		conn, socket := r.connectWithSocket(r.addClient(0, "producer", producer), time.Second)
		ch := r.channel(conn)
		for range messages {
			r.Check(ch.Publish("", "shop.jobs", false, false, amqp091.Publishing{Body: quotaBody}))
		}
		r.Check(socket.Close())
		time.Sleep(5 * time.Second) // the node's heartbeats fail
		r.limitBytes(2 * quotaBytes)
		r.awaitCounts("shop.jobs", uint64(stored+messages), 0)
		r.Until("the connection has ended", func() bool { return r.Nodes[0].Counters().AMQP.Connections == 0 })
	})
}

// A producer with the workers' login takes all room, also after the quota was lowered.
func TestWorkerDrainsAFullQuota(t *testing.T) {
	celeryTask := func(parent any) amqp091.Table { return amqp091.Table{"task": "t", "parent_id": parent, "retries": 0} }
	for _, name := range []string{"one connection", "transaction", "Celery"} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				r := start(t, 3, withSmallDebt)
				r.MakeQueue("shop.jobs", r.onNode(0))
				r.limitBytes(2 * quotaBytes)
				backlog := r.fill("shop.jobs")
				r.limitBytes(quotaBytes)
				url := r.addClient(1, "worker", worker)
				flood := r.channel(r.connectTo(url))
				var newWork amqp091.Table
				in := r.channel(r.connectTo(url))
				r.Check(in.Qos(1, 0, false))
				out := in
				switch name {
				case "transaction":
					r.Check(in.Tx())
				case "Celery":
					out, newWork = r.channel(r.connectTo(r.addClient(2, "worker", worker))), celeryTask(nil)
				}
				var stop atomic.Bool
				go func() {
					for !stop.Load() && flood.Publish("", "shop.jobs", false, false,
						amqp091.Publishing{Body: quotaBody, Headers: newWork}) == nil {
						time.Sleep(time.Millisecond)
					}
				}()
				deliveries := r.subscribe(in, "shop.jobs")
				for followUps := 0; followUps < backlog; {
					d := receive(r, deliveries)
					if d.Type == "follow-up" {
						followUps++
					} else {
						next := amqp091.Publishing{Body: quotaBody, Type: "follow-up", Headers: celeryTask("parent")}
						if name != "Celery" {
							next.Headers = nil
						}
						r.Check(out.Publish("", "shop.jobs", false, false, next))
					}
					r.Check(d.Ack(false))
					if name == "transaction" {
						r.Check(in.TxCommit())
					}
					if bytes := r.backlogBytes("shop.jobs"); bytes > 2*quotaBytes+3*quotaBytes/10+smallDebt {
						t.Fatalf("the queue has grown to %d bytes", bytes)
					}
				}
				stop.Store(true)
				r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQuota, Name: "shop"})
			})
		})
	}
}

func TestFullQuotaLetsMessagesMoveOn(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("shop.dead", control.QueueSpec{})
		r.MakeQueue("shop.jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "shop.dead"}})
		r.MakeQueue("shop.latest", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 4}})
		r.MakeQueue("shop.stream", control.QueueSpec{Stream: true, History: control.HistoryLimits{Bytes: 1 << 20}})
		r.MakeQueue("shop.replies", control.QueueSpec{})
		r.store("shop.latest", slices.Repeat([][]byte{quotaBody}, 4)...)
		r.store("shop.stream", slices.Repeat([][]byte{quotaBody}, 70)...)
		r.limitBytes(2 * quotaBytes)
		r.fill("shop.jobs")
		r.limitBytes(quotaBytes)

		ch := r.channel(r.connect(0))
		d, _, err := ch.Get("shop.jobs", false)
		r.Check(err)
		r.Check(d.Reject(false))
		r.awaitCounts("shop.dead", 1, 0)

		p := r.publisher(r.connectTo(r.addClient(0, "producer", producer)))
		replies := r.subscribe(ch, "shop.replies")
		for range 20 {
			p.store("", "shop.latest", amqp091.Publishing{Body: quotaBody})
			p.store("", "shop.stream", amqp091.Publishing{Body: quotaBody})
			p.store("", "shop.replies", amqp091.Publishing{Body: []byte("reply")})
			r.Check(receive(r, replies).Ack(false))
			p.await(p.begin("", "shop.jobs", amqp091.Publishing{}), false)
		}

		larger := amqp091.Publishing{Body: make([]byte, 2*len(quotaBody))}
		p.store("", "shop.latest", larger)
		p.store("", "shop.latest", larger)
		for range 2 { // it would take much more than it cuts, before and after the next round
			p.await(p.begin("", "shop.latest", larger), false)
			r.usedBytes(0)
		}
	})
}

func TestQuotaCountsHistoryOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("shop.kept", control.QueueSpec{History: control.HistoryLimits{Bytes: 1 << 30}})
		r.limitBytes(quotaBytes)
		r.store("shop.kept", slices.Repeat([][]byte{quotaBody}, 10)...)
		want := r.backlogBytes("shop.kept")
		inBoth := r.usedBytes(0)
		_, err := r.channel(r.connect(0)).QueuePurge("shop.kept", false)
		r.Check(err)
		if inHistory := r.usedBytes(0); inBoth != want || inHistory != want {
			t.Errorf("the messages have %d bytes; they count %d, and %d after a purge", want, inBoth, inHistory)
		}
	})
}

func TestQuotaOfQueuesOverAMQP(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		spec := &control.QuotaSpec{Match: "shop/*", Queues: 2, Bindings: 1}
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "shop", Quota: spec})
		conn := r.connectTo(r.url(0) + "shop")
		declare := func(name string) error {
			_, err := r.channel(conn).QueueDeclare(name, name != "", false, name == "", false, nil)
			return err
		}
		r.Check(declare("jobs"))
		r.Check(declare(""))
		r.wantException(declare(""), int(frame.ResourceError), `quota "shop"`)
		r.wantException(declare("more"), int(frame.ResourceError), `quota "shop"`)
		r.Check(declare("jobs"))
		for range 2 {
			r.Check(r.channel(conn).QueueBind("jobs", "a", "amq.topic", false, nil))
		}
		r.wantException(r.channel(conn).QueueBind("jobs", "b", "amq.topic", false, nil), int(frame.ResourceError),
			`quota "shop"`)
		_, err := r.channel(conn).QueueDelete("jobs", false, false, false)
		r.Check(err)
		r.Check(declare("more"))
	})
}

// The connection ends while the node holds its messages. They are stored on debt.
func TestQuotaOrRateKeepsTheInputOfAnEndedConnection(t *testing.T) {
	for _, name := range []string{"quota, exit", "quota, revocation", "rate, exit", "rate, revocation"} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				const messages = 150 // more than a socket holds
				r := start(t, 1)
				r.MakeQueue("shop.jobs", control.QueueSpec{})
				spec, byQuota := producer, strings.HasPrefix(name, "quota")
				if byQuota {
					r.limitBytes(quotaBytes)
				} else {
					spec.Limits = &control.ClientLimits{MessagesPerSecond: 20}
				}
				conn, socket := r.connectWithSocket(r.addClient(0, "producer", spec), 0)
				ch := r.channel(conn)
				for i := range messages {
					r.Check(ch.Publish("", "shop.jobs", false, false, amqp091.Publishing{Body: quotaBody, MessageId: strconv.Itoa(i)}))
				}
				time.Sleep(500 * time.Millisecond)
				if strings.HasSuffix(name, "exit") {
					r.Check(socket.Close())
				} else {
					spec.Tokens = []control.Token{}
					r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: "producer", Client: &spec})
				}
				r.Until("the connection has ended", func() bool { return r.Nodes[0].Counters().AMQP.Connections == 0 })
				r.awaitCounts("shop.jobs", messages, 0)
				deliveries := r.subscribe(r.channel(r.connect(0)), "shop.jobs")
				for i := range messages {
					d := receive(r, deliveries)
					r.Check(d.Ack(false))
					if d.MessageId != strconv.Itoa(i) {
						t.Fatalf("message %s came in the place of %d", d.MessageId, i)
					}
				}
				r.Until("the memory is free", func() bool { return r.Nodes[0].Counters().Memory.Incoming.Used == 0 })
			})
		})
	}
}

func TestQuotaRefusesATransactionAsAWhole(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("shop.jobs", control.QueueSpec{})
		r.limitBytes(quotaBytes)
		conn := r.connectTo(r.addClient(0, "producer", producer))
		commit := func(messages int) error {
			ch := r.channel(conn)
			r.Check(ch.Tx())
			for range messages {
				r.Check(ch.Publish("", "shop.jobs", false, false, amqp091.Publishing{Body: quotaBody}))
			}
			return ch.TxCommit()
		}
		r.wantException(commit(80), int(frame.PreconditionFailed),
			`no message of the transaction is stored: The quota "shop"`)
		r.usedBytes(0)
		r.Check(commit(60))
		r.awaitCounts("shop.jobs", 60, 0)
	})
}

// Each of the layers gives a dead letter three copies.
func TestQuotaBoundsTheCopiesOfDeadLetters(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const layers, limit = 5, 200 << 10
		r := start(t, 1)
		for layer := layers - 1; layer >= 0; layer-- {
			var spec control.QueueSpec
			if layer < layers-1 {
				spec.Delivery.TTL, spec.Delivery.DeadLetterExchange = control.Duration(time.Millisecond), fmt.Sprint("x", layer+1)
			}
			var bindings []control.Binding
			for i := range 3 {
				bindings = append(bindings, control.Binding{Queue: fmt.Sprint("shop.", layer, "-", i)})
				r.MakeQueue(bindings[i].Queue, spec)
			}
			r.MakeExchange(fmt.Sprint("x", layer), control.ExchangeFanout, bindings...)
		}
		r.limitBytes(limit)
		r.publisher(r.connect(0)).store("x0", "", amqp091.Publishing{Body: quotaBody})
		time.Sleep(5 * time.Second)
		if used := r.usedBytes(0); used > 3*limit {
			t.Errorf("the quota has %d bytes", used)
		}
		r.limitBytes(1 << 30)
		r.awaitCounts(fmt.Sprint("shop.", layers-1, "-0"), 81, 0)
	})
}

// A script runs several times at a full quota, and exits each time. Its last run stays connected.
func TestQuotaKeepsTheOrderOfAClientsConnections(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const runs, messages = 8, 3
		r := start(t, 1)
		r.MakeQueue("shop.full", control.QueueSpec{})
		r.MakeQueue("shop.jobs", control.QueueSpec{})
		r.limitBytes(2 * quotaBytes)
		r.fill("shop.full")
		r.limitBytes(quotaBytes)
		spec := control.ClientSpec{Publish: worker.Publish, Limits: &control.ClientLimits{Connections: 1}}
		url := r.addClient(0, "producer", spec)
		for run := range runs {
			conn, socket := r.connectWithSocket(url, 0)
			ch := r.channel(conn)
			_, err := ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
			r.Check(err)
			for i := range messages {
				m := amqp091.Publishing{MessageId: strconv.Itoa(run*messages + i), ReplyTo: "amq.rabbitmq.reply-to"}
				r.Check(ch.Publish("", "shop.jobs", false, false, m))
			}
			if run < runs-1 {
				r.Check(socket.Close())
			}
			time.Sleep(time.Second)
		}
		r.limitBytes(4 * quotaBytes)
		deliveries := r.subscribe(r.channel(r.connect(0)), "shop.jobs")
		for i := range runs * messages {
			if d := receive(r, deliveries); d.MessageId != strconv.Itoa(i) {
				t.Fatalf("message %s came in the place of %d", d.MessageId, i)
			}
		}
	})
}

// A round must not miss the messages that the leader has written, and that wait for the followers.
func TestQuotaCountsUncommittedMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		cluster := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort))
		cluster.StartAll()
		r := rig{cluster.Cluster}
		r.MakeQueue("shop.jobs", control.QueueSpec{Replicas: 3})
		r.limitBytes(quotaBytes)
		p := r.Producer(r.Client(), "shop.jobs", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		cluster.Network.Set(relay.Faults{Delay: 150 * time.Millisecond})
		for range 200 {
			r.Check(p.Send(r.Ctx, client.Message{Bytes: quotaBody}, func(client.Result) {}))
			time.Sleep(5 * time.Millisecond)
		}
		_ = p.Close(r.Ctx) // it reports the refusals
		if used := r.usedBytes(0); used > quotaBytes || used < quotaBytes/2 {
			t.Errorf("the quota has %d bytes", used)
		}
	})
}
