//go:build full

package amqptest

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

func TestConsumeAndSettle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 6)
		ch := r.channel(r.connect(0))
		deliveries := r.subscribe(ch, q)
		d := r.expect(deliveries, false, 0, 1, 2, 3, 4, 5)
		if d.DeliveryTag != 6 || d.ConsumerTag != q || d.Exchange != "" || d.RoutingKey != q || len(d.Headers) > 0 {
			t.Errorf("the delivery is %+v", d)
		}
		r.Check(ch.Ack(2, true))
		r.Check(ch.Reject(4, false))
		r.Check(ch.Nack(5, true, true))
		if d = r.expect(deliveries, true, 2, 4); d.Headers["x-delivery-count"] != int64(1) {
			t.Errorf("the headers of a redelivery are %v", d.Headers)
		}
		r.Check(ch.Recover(true)) //nolint:staticcheck // old clients use it
		r.expect(deliveries, true, 2, 4, 5)
		r.Check(ch.Ack(0, true))
		r.wantNoneReady(ch, q)
		if n := r.Live(q); n.Accepted != 5 || n.Rejected != 1 {
			t.Errorf("after a synchronous method the counts are %+v", n)
		}
	})
}

func TestUnknownDeliveryTag(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 2)
		conn := r.connect(0)
		for i, settle := range []func(*amqp091.Channel) error{
			func(ch *amqp091.Channel) error { return ch.Ack(0, false) },
			func(ch *amqp091.Channel) error { return ch.Ack(2, true) },
			func(ch *amqp091.Channel) error { return ch.Nack(9, false, false) },
			func(ch *amqp091.Channel) error { r.Check(ch.Reject(1, true)); return ch.Ack(1, false) },
		} {
			ch := r.channel(conn)
			closed := closure(ch)
			r.take(ch, q, i > 0, 0)
			r.Check(settle(ch))
			r.wantException(receive(r, closed), amqp091.PreconditionFailed, "unknown delivery tag")
			r.awaitCounts(q, 2, 0)
		}
	})
}

// Celery raises the prefetch count of a running consumer for each task that it holds back, and lowers it again.
func TestPrefetchChangesForARunningConsumer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 4)
		conn := r.connect(0)
		ch, other := r.channel(conn), r.channel(conn)
		r.Check(ch.Qos(1, 0, false))
		deliveries := r.subscribe(ch, q)
		r.expect(deliveries, false, 0)
		r.take(other, q, false, 1)
		r.Check(ch.Qos(100, 0, false))
		r.expect(deliveries, false, 2, 3)

		r.Check(ch.Qos(2, 0, false))
		r.store(q, []byte("4"), []byte("5"))
		r.Check(ch.Ack(1, false))
		r.awaitCounts(q, 2, 3)
		r.Check(ch.Ack(2, false))
		r.expect(deliveries, false, 4)
		r.take(other, q, false, 5)
	})
}

func TestGlobalPrefetchIsShared(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		first, second := r.backlog(control.QueueSpec{}, 2), r.backlog(control.QueueSpec{}, 3)
		ch := r.channel(r.connect(0))
		r.Check(ch.Qos(2, 0, true))
		r.expect(r.subscribe(ch, first), false, 0, 1)
		deliveries := r.subscribe(ch, second)
		r.awaitCounts(second, 3, 0)
		if d := r.take(ch, second, false, 0); d.DeliveryTag != 3 {
			t.Fatalf("%d deliveries have exceeded the limit", d.DeliveryTag-3)
		}
		r.Check(ch.Ack(1, false))
		r.expect(deliveries, false, 1)
		r.Check(ch.Cancel(second, false))
		r.take(ch, second, false, 2)
	})
}

func TestCancelKeepsOpenDeliveries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 3)
		conn := r.connect(0)
		ch, other := r.channel(conn), r.channel(conn)
		r.Check(ch.Qos(2, 0, false))
		r.expect(r.subscribe(ch, q), false, 0, 1)
		r.Check(ch.Cancel(q, false))
		if state, err := other.QueueDeclarePassive(q, true, false, false, false, nil); err != nil || state.Consumers != 0 {
			t.Errorf("after the cancel the queue is %+v: %v", state, err)
		}
		r.Check(ch.Cancel("unknown", false))
		r.Check(ch.Ack(1, false))
		r.take(other, q, false, 2)
		r.wantNoneReady(other, q)
		r.Check(ch.Close())
		r.take(other, q, true, 1)
		r.wantNoneReady(other, q)
	})
}

func TestLostConnectionReturnsItsDeliveries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 2)
		conn, link := r.connectStalling(0)
		r.expect(r.subscribe(r.channel(conn), q), false, 0, 1)
		r.Check(link.Close())
		r.expect(r.subscribe(r.channel(r.connect(0)), q), true, 0, 1)
	})
}

func TestConsumeWithoutAcks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		const n = 1500 // several windows
		q := r.backlog(control.QueueSpec{}, n)
		ch := r.channel(r.connect(0))
		r.Check(ch.Qos(1, 0, false))
		if d, ok, err := ch.Get(q, true); err != nil || !ok || d.MessageCount != n-1 {
			t.Fatalf("get: %+v, %v, %v", d, ok, err)
		}
		deliveries, err := ch.Consume(q, "", true, false, false, false, nil)
		r.Check(err)
		for i := 1; i < n; i++ {
			r.expect(deliveries, false, i)
		}
		r.awaitCounts(q, 0, 0)
		closed := closure(ch)
		r.Check(ch.Ack(1, false))
		r.wantException(receive(r, closed), amqp091.PreconditionFailed, "unknown delivery tag 1")
	})
}

// The gets of a channel share one subscription, which is no consumer.
func TestGet(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 3)
		ch := r.channel(r.connect(0))
		for i := range 3 {
			if d := r.take(ch, q, false, i); d.MessageCount != uint32(2-i) || d.RoutingKey != q {
				t.Errorf("get %d: %+v", i, d)
			}
		}
		r.wantNoneReady(ch, q)
		list, err := r.Admin(0).Users(r.Ctx, q, status.Subscriptions)
		if err != nil || len(list) != 1 || !queue.IsPull(list[0].ID) {
			t.Errorf("the subscriptions are %+v: %v", list, err)
		}
		r.Check(ch.Nack(2, false, true))
		r.take(ch, q, true, 1)
		_, _, err = ch.Get(unique("missing"), false)
		r.wantException(err, amqp091.NotFound, "missing")
	})
}

func TestGetWithASingleActiveConsumer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{SingleActiveConsumer: true}}, 4)
		conn := r.connect(0)
		ch := r.channel(conn)
		for i := range 3 {
			r.Check(r.take(ch, q, false, i).Ack(false))
		}
		r.expect(r.subscribe(r.channel(conn), q), false, 3)
	})
}

func TestBodiesOfEverySize(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		var bodies [][]byte
		for _, size := range []int{0, 1, 64 << 10, 64<<10 + 1, 256 << 10, 256<<10 + 1, 1<<20 + 1} {
			random := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{}).Read(random) // it never fails
			bodies = append(bodies, random, bytes.Repeat([]byte{'x'}, size))
		}
		bodies = append(bodies, bytes.Repeat([]byte{'y'}, 17<<20)) // more than an AMQP publisher may send
		q := unique("sizes")
		r.MakeQueue(q, control.QueueSpec{Replicas: 3, Compression: control.CompressionS2})
		r.store(q, bodies...)
		check := func(how string, i int, d amqp091.Delivery) {
			if !bytes.Equal(d.Body, bodies[i]) {
				t.Fatalf("%s: body %d has %d bytes, want %d equal ones", how, i, len(d.Body), len(bodies[i]))
			}
		}
		ch := r.channel(r.connect(0))
		for i := range bodies {
			d, _, err := ch.Get(q, false)
			r.Check(err)
			if check("get", i, d); int(d.MessageCount) != len(bodies)-1-i {
				t.Errorf("get %d leaves %d messages", i, d.MessageCount)
			}
		}
		r.Check(ch.Close())
		r.awaitCounts(q, uint64(len(bodies)), 0)
		deliveries, err := r.channel(r.connect(1)).Consume(q, "", true, false, false, false, nil)
		r.Check(err)
		for i := range bodies {
			check("consume", i, receive(r, deliveries))
		}
		r.awaitCounts(q, 0, 0)
	})
}

func TestConsumeRefusals(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 0)
		consume := func(exclusive, noLocal bool, arguments amqp091.Table) error {
			_, err := r.channel(r.connect(0)).Consume(q, "", false, exclusive, noLocal, false, arguments)
			return err
		}
		r.Check(consume(false, true, nil))
		r.wantException(consume(true, false, nil), amqp091.AccessRefused, "exclusive use")
		r.wantException(consume(false, false, amqp091.Table{"x-priority": "5"}), amqp091.PreconditionFailed, "an integer")
		r.Check(consume(false, false, amqp091.Table{"x-priority": int64(1 << 40), "x-consumer-timeout": 100}))
		r.Check(consume(false, false, amqp091.Table{"x-priority": 0, "x-cancel-on-ha-failover": true, "own": "1"}))
		raw := r.openRaw(0, frame.ConnectionTuneOk{})
		raw.write(methodFrames(1, &frame.BasicQos{PrefetchSize: 4096}))
		raw.wantClose(frame.NotImplemented, "prefetch-size")
		err := r.channel(r.connect(0)).Recover(false) //nolint:staticcheck // old clients use it
		r.wantException(err, amqp091.NotImplemented, "without requeue")
		ch := r.channel(r.connect(0))
		r.subscribe(ch, q)
		_, err = ch.Consume(q, q, false, false, false, false, nil)
		r.wantException(err, amqp091.NotAllowed, "reuse consumer tag")
	})
}

func TestExclusiveConsumerOfAnExclusiveQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		ch := r.channel(conn)
		q, err := ch.QueueDeclare("", false, false, true, false, nil)
		r.Check(err)
		_, err = ch.Consume(q.Name, "only", true, true, false, false, nil)
		r.Check(err)
		_, err = r.channel(conn).Consume(q.Name, "", true, false, false, false, nil)
		r.wantException(err, amqp091.AccessRefused, "in exclusive use")
		r.Check(ch.Cancel("only", false))
		r.subscribe(r.channel(conn), q.Name)
	})
}

func TestDeletedQueueCancelsItsConsumer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 1)
		conn := r.connect(0)
		ch := r.channel(conn)
		cancelled := ch.NotifyCancel(make(chan string, 1))
		d := r.expect(r.subscribe(ch, q), false, 0)
		_, err := r.channel(conn).QueueDelete(q, false, false, false)
		r.Check(err)
		if tag := receive(r, cancelled); tag != q {
			t.Errorf("the consumer %q was cancelled", tag)
		}
		r.Check(d.Ack(false))
		r.Check(ch.Qos(1, 0, false)) // the channel is still open
	})
}

func TestLostPermissionClosesTheChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, name := r.backlog(control.QueueSpec{}, 1), unique("worker")
		conn := r.connectTo(r.addClient(0, name, control.ClientSpec{Consume: []string{q}}))
		ch := r.channel(conn)
		closed := closure(ch)
		r.expect(r.subscribe(ch, q), false, 0)
		r.addClient(0, name, control.ClientSpec{Publish: []string{q}})
		r.wantException(receive(r, closed), amqp091.AccessRefused, "permission consume")
		r.awaitCounts(q, 1, 0)
		_, _, err := r.channel(conn).Get(q, false)
		r.wantException(err, amqp091.AccessRefused, "permission consume")
	})
}

// Permissions and commands take the name with the prefix of the virtual host.
func TestRefusalsHaveTheFullName(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		vhost := unique("shop")
		full := "'" + vhost + "/jobs'"
		admin := r.connectTo(r.url(0) + vhost)
		r.Check(errorOf(declareDurable(r, admin, "jobs", nil)))
		r.subscribe(r.channel(admin), "jobs")
		r.wantException(errorOf(r.channel(admin).Consume("jobs", "", false, true, false, false, nil)), 403, full)

		spec := control.ClientSpec{Publish: []string{vhost + "/*"}}
		spec.Exchanges.Publish = spec.Publish
		conn := r.connectTo(r.addClient(0, unique("publisher"), spec) + vhost)
		_, _, err := r.channel(conn).Get("jobs", false)
		r.wantException(err, 403, "permission consume on queue "+full)
		r.Check(r.channel(admin).ExchangeDeclare("events", "topic", true, false, false, false, nil))
		for _, c := range []struct {
			err  error
			name string
		}{
			{errorOf(declareDurable(r, conn, "new", nil)), "new"},
			{errorOf(r.channel(conn).QueuePurge("jobs", false)), "jobs"},
			{errorOf(r.channel(conn).QueueDelete("jobs", false, false, false)), "jobs"},
			{r.channel(conn).ExchangeDeclare("logs", "topic", true, false, false, false, nil), "logs"},
			{r.channel(conn).ExchangeDelete("events", false, false), "events"},
			{r.channel(conn).QueueBind("jobs", "k", "events", false, nil), ""}, // it lacks a permission on both
		} {
			r.wantException(c.err, 403, vhost+"/"+c.name)
			r.wantException(c.err, 403, `(token "t1")`)
		}
	})
}

func TestAckTimeoutClosesTheChannel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		timeout := control.Duration(time.Second)
		q := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{AckTimeout: timeout}}, 1)
		ch := r.channel(r.connect(0))
		closed := closure(ch)
		r.subscribe(ch, q)
		r.wantException(receive(r, closed), amqp091.PreconditionFailed, "acknowledgement on channel 1 timed out")
		r.awaitCounts(q, 1, 0)
	})
}

// A retry loop counts the deaths of a message, also if it publishes the message again.
func TestDeathHeaders(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		work, dead := unique("work"), r.backlog(control.QueueSpec{}, 0)
		r.MakeQueue(work, control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: dead}})
		ch := r.channel(r.connect(0))
		jobs, letters := r.subscribe(ch, work), r.subscribe(ch, dead)
		m := amqp091.Publishing{Body: []byte("0"), Expiration: "3600000", Headers: amqp091.Table{"Own": int16(7)}}
		for count := int64(1); count <= 2; count++ {
			r.Check(ch.Publish("", work, false, false, m))
			r.Check(r.expect(jobs, false, 0).Reject(false))
			d := r.expect(letters, false, 0)
			list, _ := d.Headers["x-death"].([]any)
			if len(list) != 1 || d.RoutingKey != dead || d.Expiration != "" || d.Headers["Own"] != int16(7) ||
				d.Headers["x-first-death-queue"] != work || d.Headers["x-last-death-reason"] != "rejected" {
				t.Fatalf("the dead letter is %+v", d)
			}
			death, _ := list[0].(amqp091.Table)
			keys, _ := death["routing-keys"].([]any)
			if death["count"] != count || death["queue"] != work || death["reason"] != "rejected" || death["exchange"] != "" ||
				len(keys) != 1 || keys[0] != work || death["original-expiration"] != m.Expiration {
				t.Fatalf("death %d is %v", count, death)
			}
			m.Headers = d.Headers
		}
	})
}

func TestPropertiesBeyondTheFrameSize(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 0)
		ch := r.channel(r.connect(0))
		headers := amqp091.Table{"long": bytes.Repeat([]byte{'x'}, 5000)}
		r.Check(ch.Publish("", q, false, false, amqp091.Publishing{Body: []byte("0"), Headers: headers}))
		r.awaitCounts(q, 1, 0)
		conn, err := dial(r.url(0), amqp091.Config{FrameSize: 4096})
		r.Check(err)
		defer conn.Close()
		short := r.take(r.channel(conn), q, false, 0)
		if long, _ := short.Headers["long"].([]byte); len(long) < 4000 || short.Headers["x-weida-shortened"] == nil {
			t.Errorf("the header has %d bytes, or is not marked", len(long))
		}
		r.Check(short.Reject(true))
		r.awaitCounts(q, 1, 0)
		if long, _ := r.take(ch, q, true, 0).Headers["long"].([]byte); len(long) != 5000 {
			t.Errorf("with a larger frame, the header has %d bytes", len(long))
		}
	})
}
