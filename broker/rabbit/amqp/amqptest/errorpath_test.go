//go:build full

package amqptest

import (
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/fuzz/testbed/virtual"
)

func withTrace(size, bodySize int) amqp091.Publishing {
	return amqp091.Publishing{Headers: amqp091.Table{"trace": strings.Repeat("t", size)}, Body: make([]byte, bodySize)}
}

// Spring Cloud Stream publishes a failed message again with its stack trace, without confirms.
func TestLargePropertiesPass(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		dead := r.queueForPublishing(control.QueueSpec{Replicas: 3, Compression: control.CompressionS2})
		queue := r.queueForPublishing(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{DeadLetterQueue: dead}})
		exchange := unique("failures")
		r.MakeExchange(exchange, control.ExchangeFanout, control.Binding{Queue: queue})
		ch := r.channel(r.connect(0))
		first, second := r.subscribe(r.channel(r.connect(1)), queue), r.subscribe(r.channel(r.connect(2)), dead)
		for i, size := range []int{wire.HeaderBytesMax, 9000, 1 << 16, 100_000, 130_000} {
			m := withTrace(size, []int{0, wire.InlineMax, 1 << 20}[i%3])
			r.Check(ch.Publish(exchange, "", false, false, m))
			r.Check(receive(r, first).Reject(false))
			d := receive(r, second)
			if r.Check(d.Ack(false)); d.Headers["trace"] != m.Headers["trace"] || len(d.Body) != len(m.Body) ||
				d.Headers["x-death"] == nil {
				t.Errorf("the dead letter with a trace of %d bytes has changed, or lacks x-death", size)
			}
		}
	})
}

// A worker of another protocol publishes the text form beside the properties, and an AMQP consumer gets its edits.
func TestLargePropertiesAreEdited(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue, p, conn := r.queueForPublishing(control.QueueSpec{}), r.publisher(r.connect(0)), r.Client()
		defer conn.Close()
		m := withTrace(130_000, 1)
		m.Headers["retries"] = int32(1)
		p.store("", queue, m)
		headers := client.ExpandHeaders(r.storedIn(queue)[0].headers).With("retries", "2")
		_, err := conn.PublishMessage(r.Ctx, queue, client.Message{Headers: headers, Want: wire.Stored(wire.Written)})
		r.Check(err)
		deliveries := r.subscribe(p.Channel, queue)
		receive(r, deliveries)
		if d := receive(r, deliveries); d.Headers["retries"] != int64(2) || d.Headers["trace"] != m.Headers["trace"] {
			t.Errorf("retries is %v, or the trace has changed", d.Headers["retries"])
		}
	})
}

// A released client speaks weida/2 at most. Each node serves it, whether it leads the queue or forwards.
func TestReleasedClientGetsShortenedHeaders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		queue := r.queueForPublishing(control.QueueSpec{Replicas: 3})
		r.publisher(r.connect(0)).store("", queue, withTrace(100_000, 3))
		for _, config := range r.Configs {
			released := endpoint.DialOptions{Identity: r.Key, Trust: r.Trust, Channels: true}
			conn, err := endpoint.Dial(r.Ctx, config.Listen, released)
			r.Check(err)
			defer conn.Close()
			stream, err := conn.OpenStreamSync(r.Ctx)
			r.Check(err)
			_, err = stream.Write(wire.Append(wire.Append(nil, &wire.Single{}), &wire.OpenPeek{Queue: queue, Count: 1}))
			r.Check(err)
			f, err := wire.NewReader(stream).Next()
			d, ok := f.(*wire.Deliver)
			if r.Check(err); !ok || len(d.Body) != 3 || wire.HeadersAreLarge(d.Headers) {
				t.Fatalf("%s sends %.200v", config.Name, f)
			}
			h, err := wire.ParseHeaders(d.Headers)
			if r.Check(err); h.Get(properties.HeaderShortened) == "" || len(client.ExpandHeaders(h).Get("trace")) < 6000 {
				t.Errorf("%s sends the headers %.200q", config.Name, h)
			}
		}
	})
}

// Celery declares a queue for each power of two seconds, up to more than four years.
func TestTimesUpToTenYears(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		p, name := r.publisher(r.connect(0)), unique("delay")
		const most = int64(wire.LongTimeMaxMS)
		_, err := p.QueueDeclare(name, true, false, false, false,
			amqp091.Table{"x-message-ttl": most, "x-expires": most, "x-consumer-timeout": most})
		r.Check(err)
		p.store("", name, amqp091.Publishing{Expiration: "134217728000"})
		if left := r.storedIn(name)[0].state.TTL; left < 4*365*24*time.Hour || left > 5*365*24*time.Hour {
			t.Errorf("the message expires in %v", left)
		}
		p.wantException("", name, amqp091.Publishing{Expiration: strconv.FormatInt(most+1, 10)}, 406, "ten years")
		tooLong := amqp091.Table{"x-message-ttl": most + 1}
		_, err = r.channel(r.connect(0)).QueueDeclare(name, true, false, false, false, tooLong)
		r.wantException(err, amqp091.PreconditionFailed, "x-message-ttl")
	})
}
