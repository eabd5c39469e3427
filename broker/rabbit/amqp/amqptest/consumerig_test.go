//go:build full

package amqptest

import (
	"bytes"
	"fmt"
	"strconv"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// backlog creates a queue with the bodies "0" to n-1, and returns its name.
func (r rig) backlog(spec control.QueueSpec, n int) string {
	r.T.Helper()
	name := unique("jobs")
	r.MakeQueue(name, spec)
	bodies := make([][]byte, n)
	for i := range bodies {
		bodies[i] = []byte(strconv.Itoa(i))
	}
	r.store(name, bodies...)
	return name
}

// store publishes with weida's own client.
func (r rig) store(queue string, bodies ...[]byte) {
	r.T.Helper()
	c := r.Client()
	defer c.Close()
	p := r.Producer(c, queue, client.ProducerOptions{ID: unique("p"), Want: wire.Stored(wire.Written)})
	results := make(chan client.Result, len(bodies))
	for _, body := range bodies {
		m := client.Message{Body: bytes.NewReader(body), Length: int64(len(body))}
		r.Check(p.Send(r.Ctx, m, func(res client.Result) { results <- res }))
	}
	for range bodies {
		if res := receive(r, results); res.Outcome != client.OK {
			r.T.Fatalf("publish: %+v", res)
		}
	}
}

// subscribe starts a consumer with acks, whose tag is the queue's name.
func (r rig) subscribe(ch *amqp091.Channel, queue string) <-chan amqp091.Delivery {
	r.T.Helper()
	deliveries, err := ch.Consume(queue, queue, false, false, false, false, nil)
	r.Check(err)
	return deliveries
}

// expect receives the messages of a backlog with these numbers, and returns the last.
func (r rig) expect(deliveries <-chan amqp091.Delivery, redelivered bool, numbers ...int) (d amqp091.Delivery) {
	r.T.Helper()
	for _, n := range numbers {
		if d = receive(r, deliveries); string(d.Body) != strconv.Itoa(n) || d.Redelivered != redelivered {
			r.T.Fatalf("got message %.20s with redelivered %v, want %d with %v", d.Body, d.Redelivered, n, redelivered)
		}
	}
	return d
}

// take gets the message of a backlog with a number.
func (r rig) take(ch *amqp091.Channel, queue string, redelivered bool, number int) amqp091.Delivery {
	r.T.Helper()
	d, ok, err := ch.Get(queue, false)
	if err != nil || !ok || string(d.Body) != strconv.Itoa(number) || d.Redelivered != redelivered {
		r.T.Fatalf("get: %v, %v, message %.20s with redelivered %v; want %d with %v", ok, err, d.Body, d.Redelivered,
			number, redelivered)
	}
	return d
}

// wantNoneReady fails the test if a get finds a message.
func (r rig) wantNoneReady(ch *amqp091.Channel, queue string) {
	r.T.Helper()
	if d, ok, err := ch.Get(queue, false); ok || err != nil {
		r.T.Fatalf("get: message %.20s, %v; want none", d.Body, err)
	}
}

// awaitCounts waits until a queue has so many ready and unsettled messages.
func (r rig) awaitCounts(queue string, ready, unsettled uint64) {
	r.T.Helper()
	r.Until(fmt.Sprintf("%s has %d ready and %d unsettled messages", queue, ready, unsettled), func() bool {
		n := r.Live(queue)
		return n.In > 0 && n.Ready == ready && n.Unsettled == unsettled
	})
}

// closure returns the Go channel on which the exception that closes a channel arrives.
func closure(ch *amqp091.Channel) <-chan *amqp091.Error {
	return ch.NotifyClose(make(chan *amqp091.Error, 1))
}
