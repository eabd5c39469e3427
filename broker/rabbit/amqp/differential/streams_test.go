//go:build system

package differential

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/testbed/tier"
)

// script is a workload without parameters.
type script func(*run)

func (s script) run(r *run) { s(r) }

func (c *comparison) checkStreams(t *testing.T) {
	scenario := []workload{script(streamDeclares), script(streamRefusals), script(streamReaders), script(streamAhead)}
	seeds := uint64(4)
	if tier.IsLong() {
		seeds = 40
	}
	for seed := range seeds {
		scenario = append(scenario, streamSettles{seed})
	}
	fromRabbit := make(chan []string)
	go func() { fromRabbit <- play(scenario, server{addrs: []string{c.rabbit}}, "stream") }()
	got := play(scenario, server{addrs: []string{c.weida}}, "stream")
	for i, want := range <-fromRabbit {
		if got[i] != want || strings.Contains(want, failure) {
			t.Errorf("workload %d:\nRabbitMQ:\n%s\nweida:\n%s", i, linesOnlyIn(want, got[i]), linesOnlyIn(got[i], want))
		}
	}
}

// linesOnlyIn returns the lines of a report that another lacks, and its failures.
func linesOnlyIn(report, other string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(report, "\n"), func(line string) bool {
		return slices.Contains(strings.Split(other, "\n"), line) && !strings.HasPrefix(line, failure)
	}), "\n")
}

func ofStream(arguments amqp091.Table) amqp091.Table {
	all := amqp091.Table{"x-queue-type": "stream"}
	maps.Copy(all, arguments)
	return all
}

// answer reports the reply code of a request on a new connection, and whether the connection has survived.
func (r *run) answer(what string, request func(*client) error) {
	c := r.dial()
	defer c.vanish()
	code := 0
	if e, refused := errors.AsType[*amqp091.Error](request(c)); refused {
		code = e.Code
	}
	_, err := c.conn.Channel()
	r.report("%s: %d, connected %t", what, code, err == nil)
}

func errorOf[T any](_ T, err error) error { return err }

func streamDeclares(r *run) {
	declare := func(name string, durable, autoDelete, exclusive bool, arguments amqp091.Table) {
		r.answer(fmt.Sprint(name, " ", arguments), func(c *client) error {
			return errorOf(c.QueueDeclare(name, durable, autoDelete, exclusive, false, arguments))
		})
	}
	for name, values := range map[string][]any{
		"x-max-age": {"7D", "100Y", "7d", "0s", "1h30m", 5}, "x-max-length-bytes": {int64(20e9), -1, "1"},
		"x-initial-cluster-size": {9, 0}, "x-stream-max-segment-size-bytes": {1000, int64(4e9)},
		"x-stream-filter-size-bytes": {32, 15}, "x-queue-leader-locator": {"balanced", "least-leaders"}, "x-message-ttl": {1},
		"x-expires": {1000}, "x-max-length": {1}, "x-overflow": {"drop-head"}, "x-dead-letter-exchange": {"x"},
		"x-max-priority": {1}, "x-single-active-consumer": {true}, "x-delivery-limit": {1}, "x-consumer-timeout": {60_000},
		"x-quorum-initial-group-size": {1}, "team": {"billing"},
	} {
		for _, value := range values {
			declare(fmt.Sprint(r.prefix, name, value), true, false, false, ofStream(amqp091.Table{name: value}))
		}
	}
	declare(r.prefix+"transient", false, false, false, ofStream(nil))
	declare(r.prefix+"auto-delete", true, true, false, ofStream(nil))
	declare(r.prefix+"exclusive", true, false, true, ofStream(nil))
	declare("", true, false, false, ofStream(nil))
	c, day := r.dial(), ofStream(amqp091.Table{"x-max-age": "1D"})
	for _, name := range []string{c.queue("stream", day), c.queue("classic", nil)} {
		for _, arguments := range []amqp091.Table{
			nil, day, ofStream(amqp091.Table{"x-max-age": "2D"}),
			ofStream(amqp091.Table{"x-max-age": "1D", "x-max-length-bytes": 9}),
		} {
			declare(name, true, false, false, arguments)
		}
	}
}

func streamRefusals(r *run) {
	q, classic := r.dial().queue("q", ofStream(nil)), r.dial().queue("classic", nil)
	consume := func(queue string, prefetch, global int, noAck bool, arguments amqp091.Table) {
		r.answer(fmt.Sprint(queue, " ", prefetch, global, noAck, arguments), func(c *client) error {
			if check(c.Qos(prefetch, 0, false)); global > 0 {
				check(c.Qos(global, 0, true))
			}
			return errorOf(c.Consume(queue, "", noAck, true, false, false, arguments))
		})
	}
	r.dial().consume(q, 1) // the others ask in vain to be exclusive
	for i := range 8 {
		consume(q, i&1, i&2, i&4 != 0, nil)
	}
	for _, offset := range []string{"5", "0s", "1d"} { // without a digit, RabbitMQ 4.2 has an internal error
		consume(q, 1, 0, false, amqp091.Table{"x-stream-offset": offset})
	}
	consume(q, 1, 0, false, amqp091.Table{"x-priority": 1})
	consume(classic, 1, 0, false, amqp091.Table{"x-stream-offset": "first"})
	r.answer("purge", func(c *client) error { return errorOf(c.QueuePurge(q, false)) })
	r.answer("get", func(c *client) error { _, _, err := c.Get(q, false); return err })
}

// streamReaders compares whole deliveries, for each start and filter. The deletion of the stream cancels the readers.
func streamReaders(r *run) {
	c := r.dial()
	q, x := c.queue("q", ofStream(nil)), c.exchange("x", "fanout")
	check(c.QueueBind(q, "", x, false, nil))
	check(c.Confirm(false))
	publish := func(exchange string, headers amqp091.Table) {
		must(c.PublishWithDeferredConfirm(exchange, q, true, false, amqp091.Publishing{
			Headers: headers, ContentType: "text/plain", DeliveryMode: 2, Priority: 3, Expiration: "1", MessageId: "m",
			CorrelationId: "c", ReplyTo: "r", Type: "t", AppId: "a", Timestamp: time.Unix(1e9, 0),
		})).Wait()
	}
	publish("", nil)
	publish(x, amqp091.Table{"x-stream-filter-value": "eu", "n": int32(1), "x-stream-offset": 77})
	publish(x, amqp091.Table{"x-stream-filter-value": "us"})
	var readers []func()
	read := func(count int, arguments amqp091.Table) {
		check(c.Qos(9, 0, false))
		deliveries := must(c.Consume(q, fmt.Sprint(len(readers)), false, false, false, false, arguments))
		readers = append(readers, func() {
			for i, d := range take(deliveries, count, true) {
				d.Acknowledger, d.DeliveryTag = nil, 0
				r.report("%v, %d: %+v %T", arguments, i, d, d.Headers["x-stream-offset"])
			}
		})
	}
	for count, offsets := range [][]any{
		1: {"next", 3, time.Unix(1e10, 0)}, 2: {"last"}, 3: {int8(1), uint8(1), int16(1), uint16(1), uint32(1), int64(1)},
		4: {"first", 0, -1, "1h", time.Unix(1, 0)},
	} {
		for _, offset := range offsets {
			read(count, amqp091.Table{"x-stream-offset": offset})
		}
	}
	read(1, nil)
	read(2, amqp091.Table{"x-stream-offset": 0, "x-stream-filter": "eu"})
	read(3, amqp091.Table{"x-stream-offset": 0, "x-stream-filter": []any{"eu", "us"}})
	read(2, amqp091.Table{"x-stream-offset": 0, "x-stream-filter": "us", "x-stream-match-unfiltered": true})
	publish("", amqp091.Table{"x-stream-filter-value": "eu"})
	r.beside(readers...)
	cancelled := c.NotifyCancel(make(chan string, len(readers)))
	must(r.dial().QueueDelete(q, false, false, false))
	for range readers {
		r.report("%s is cancelled", <-cancelled)
	}
}

// streamAhead begins to read beyond the end.
func streamAhead(r *run) {
	c := r.dial()
	q := c.queue("q", ofStream(nil))
	r.dial().send("", q, 0, burst{Count: 3})
	check(c.Qos(9, 0, false))
	deliveries := must(c.Consume(q, "", false, false, false, false, amqp091.Table{"x-stream-offset": 5}))
	r.dial().send("", q, 1, burst{Count: 4})
	for _, d := range take(deliveries, 2, true) {
		r.report("from 5: %v", d.Headers)
	}
}

// streamSettles settles a reader's deliveries in random ways, and reports what follows each.
type streamSettles struct{ seed uint64 }

func (w streamSettles) run(r *run) {
	d, c := draw{rand.New(rand.NewPCG(w.seed, 0))}, r.dial()
	q, prefetch, transacted := c.queue("q", ofStream(nil)), d.between(1, 5), w.seed%2 == 1
	r.dial().send("", q, 0, burst{Count: 40, Size: pick(d, 0, 100, 100_000), Transaction: d.oneIn(2)})
	if check(c.Qos(prefetch, 0, false)); transacted {
		check(c.Tx())
	}
	deliveries := must(c.Consume(q, "", false, false, false, false, amqp091.Table{"x-stream-offset": d.IntN(9)}))
	var open []uint64
	for step := range 6 {
		for _, m := range take(deliveries, prefetch-len(open), false) {
			r.report("step %d: tag %d is %s with %v %t", step, m.DeliveryTag, m.MessageId, m.Headers, m.Redelivered)
			open = append(open, m.DeliveryTag)
		}
		i := d.IntN(len(open))
		first := pick(d, 0, i)
		switch d.IntN(4) {
		case 0:
			check(c.Recover(true)) //nolint:staticcheck // old clients use it
			open = nil
			continue
		case 1:
			check(c.Ack(open[i], first < i))
		case 2:
			check(c.Nack(open[i], first < i, d.oneIn(2)))
		case 3:
			check(c.Reject(open[i], d.oneIn(2)))
			first = i
		}
		if transacted && d.oneIn(3) {
			check(c.TxRollback())
			continue
		}
		if open = slices.Delete(open, first, i+1); transacted {
			check(c.TxCommit())
		}
	}
}
