//go:build full

package amqptest

import (
	"strconv"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
)

// stream declares a stream with the bodies "0" to n-1, and returns its name.
func (r rig) stream(n int) string {
	r.T.Helper()
	r.Until("the cluster has streams", func() bool {
		return r.Nodes[0].Registry().ClusterVersion == control.MaxClusterVersion
	})
	name, conn := unique("events"), r.connect(0)
	defer conn.Close()
	r.Check(errorOf(declareDurable(r, conn, name, amqp091.Table{"x-queue-type": "stream"})))
	r.publisher(conn).storeNumbers(name, 0, n)
	return name
}

func (p publisher) storeNumbers(queue string, first, end int) {
	p.r.T.Helper()
	for i := first; i < end; i++ {
		p.store("", queue, numbered(i))
	}
}

func startingAt[T any](offset T) amqp091.Table { return amqp091.Table{"x-stream-offset": offset} }

// audit has the arguments of a named reader.
var audit = amqp091.Table{"x-stream-offset": "first", "x-weida-reader": "audit"}

// read receives the messages with these offsets, which are their bodies too, and returns the last.
func (r rig) read(deliveries <-chan amqp091.Delivery, offsets ...int) amqp091.Delivery {
	r.T.Helper()
	return r.readMarked(deliveries, false, offsets)
}

// readAgain is read for redelivered messages.
func (r rig) readAgain(deliveries <-chan amqp091.Delivery, offsets ...int) amqp091.Delivery {
	r.T.Helper()
	return r.readMarked(deliveries, true, offsets)
}

func (r rig) readMarked(deliveries <-chan amqp091.Delivery, again bool, offsets []int) (d amqp091.Delivery) {
	r.T.Helper()
	for _, n := range offsets {
		d = receive(r, deliveries)
		if string(d.Body) != strconv.Itoa(n) || d.Headers["x-stream-offset"] != int64(n) || d.Redelivered != again {
			r.T.Fatalf("got message %.20s with %v and redelivered %t, want %d", d.Body, d.Headers, d.Redelivered, n)
		}
	}
	return d
}

func (r rig) wantMissed(d amqp091.Delivery, want int64) amqp091.Delivery {
	r.T.Helper()
	if got, _ := d.Headers["x-weida-missed"].(int64); got != want {
		r.T.Fatalf("got %v, want %d missed", d.Headers, want)
	}
	return d
}

// wantSilence fails the test if a consumer gets a message or ends.
func (r rig) wantSilence(deliveries <-chan amqp091.Delivery) {
	r.T.Helper()
	select {
	case d, open := <-deliveries:
		r.T.Fatalf("got message %.20s; open is %t", d.Body, open)
	case <-time.After(2 * time.Second):
	}
}

// wantPosition checks what the only named reader of a queue has stored.
func (r rig) wantPosition(queue string, offset uint64) {
	r.T.Helper()
	c := r.Client()
	defer c.Close()
	h, err := c.History(r.Ctx, queue, "")
	if r.Check(err); len(h.Readers) != 1 || h.Readers[0].Cursor.Offset != offset {
		r.T.Fatalf("the readers are %+v, want one at %d", h.Readers, offset)
	}
}

// tryReading returns the error of a basic.consume on a new channel.
func (r rig) tryReading(conn *amqp091.Connection, queue string, arguments amqp091.Table) error {
	ch := r.channel(conn)
	r.Check(ch.Qos(1, 0, false))
	return errorOf(ch.Consume(queue, "", false, false, false, false, arguments))
}
