//go:build full

package storage_test

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// The name's position is beyond the messages that the queue has kept. Its reader is told once, and the next goes on.
func TestAMQPReaderAfterBlackout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRig(t)
		spec := r.Queue("q").Spec
		spec.History.Bytes = 1 << 30
		r.MakeQueue("q", spec)
		var last wire.Cursor
		r.blackoutAfter(func() {
			r.send(wire.Replicated(3, wire.Written))
			k, err := r.client.Read(r.Ctx, "q", client.ReadOptions{From: wire.Start{Kind: wire.StartNext}})
			r.Check(err)
			last = k.Cursor()
			k.Close()
		})
		r.Configs[0].AMQP = broker.AMQPListener{Listen: virtual.Host(t) + ":0", Guest: true}
		from := r.restorePower()
		stored := wire.ChangeReader{Queue: "q", Name: "audit", Action: wire.ReaderCreate, Cursor: last}
		r.Check(r.client.ChangeReader(r.Ctx, stored))
		r.send(wire.Replicated(3, wire.Written))

		conn, err := amqp091.DialConfig("amqp://guest:guest@"+r.Nodes[0].AMQPAddr().String(),
			amqp091.Config{Dial: virtual.Dial, Heartbeat: inprocess.Timeout})
		r.Check(err)
		defer conn.Close()
		first := func() (amqp091.Delivery, chan *amqp091.Error) {
			ch, err := conn.Channel()
			r.Check(err)
			closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
			r.Check(ch.Qos(1, 0, false))
			deliveries, err := ch.Consume("q", "", false, false, false, false, amqp091.Table{"x-weida-reader": "audit"})
			r.Check(err)
			return <-deliveries, closed
		}
		d, closed := first()
		if d.DeliveryTag != 0 {
			t.Fatalf("the reader goes on with %v", d.Headers)
		}
		if e := <-closed; e.Code != amqp091.PreconditionFailed || !strings.HasSuffix(e.Reason, fmt.Sprint("from ", from)) {
			t.Errorf("got %v, want the loss from %d", e, from)
		}
		if d, _ = first(); d.Headers["x-stream-offset"] != int64(from) {
			t.Errorf("the next reader gets %v, want the offset %d", d.Headers, from)
		}
	})
}
