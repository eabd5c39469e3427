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
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/fuzz/testbed/virtual"
)

const (
	argLength   = "x-max-length"
	argBytes    = "x-max-length-bytes"
	argOverflow = "x-overflow"
)

// drain gets all ready messages of a queue. A dead letter's body is followed by its reason.
func (h hostRig) drain(queue string) string {
	h.T.Helper()
	var list []string
	for {
		d, ok, err := h.ch.Get(queue, true)
		if h.Check(err); !ok {
			return strings.Join(list, " ")
		}
		if reason, dead := d.Headers["x-first-death-reason"].(string); dead {
			d.Body = append(d.Body, "/"+reason...)
		}
		list = append(list, string(d.Body))
	}
}

// The orders are those of RabbitMQ 4.2. Its quorum queues tell only two priorities apart.
func TestPrioritiesFollowTheDeclare(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		p := h.publisher(h.conn)
		for _, c := range []struct {
			arguments  amqp091.Table
			priorities []uint8
			want       []int
		}{
			{amqp091.Table{argLength: 1}, []uint8{0, 4, 4, 4}, []int{3}},
			{nil, []uint8{0, 4, 1, 9}, []int{0, 1, 2, 3}},
			{amqp091.Table{"x-max-priority": 3}, []uint8{0, 4, 1, 3, 9}, []int{1, 3, 4, 2, 0}},
			{amqp091.Table{"x-max-priority": 0}, []uint8{0, 1, 9}, []int{1, 2, 0}},
			{amqp091.Table{"x-max-priority": 5, argLength: 2}, []uint8{0, 4, 1, 4, 9}, []int{2, 0}},
			{amqp091.Table{"x-queue-type": "quorum"}, []uint8{0, 9}, []int{1, 0}},
		} {
			queue := unique("q")
			h.declare(queue, true, c.arguments)
			for i, priority := range c.priorities {
				p.store("", queue, amqp091.Publishing{Body: []byte(strconv.Itoa(i)), Priority: priority})
			}
			for _, i := range c.want {
				if d := h.take(h.ch, queue, false, i); d.Priority != c.priorities[i] {
					t.Errorf("%v: message %d has the priority %d", c.arguments, i, d.Priority)
				}
			}
			h.wantNoneReady(h.ch, queue)
		}

		h.declare("fifo", true, nil)
		jobs := h.subscribe(p.Channel, "fifo")
		for i := range 3 {
			p.store("", "fifo", amqp091.Publishing{Body: []byte(strconv.Itoa(i)), Priority: uint8(i)})
		}
		h.Check(h.expect(jobs, false, 0, 1, 2).Nack(true, true))
		h.expect(jobs, true, 0, 1, 2)
	})
}

// The results are those of RabbitMQ 4.2's classic queues.
func TestQueueAtItsLimit(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("dead", true, nil)
		const drop, reject, dlx = "drop-head", "reject-publish", "reject-publish-dlx"
		for _, c := range []struct {
			argument   string
			limit      int
			overflow   string
			prefetch   int // of a consumer that acks nothing; 0 for none
			bodies     string
			confirms   string // n for a nack
			held       string
			left, dead string
		}{
			{argLength, 1, reject, 2, "a b c d", "AAAn", "a b", "c", ""},
			{argLength, 1, dlx, 2, "a b c d", "AAAn", "a b", "c", "d/maxlen"},
			{argBytes, 5, reject, 0, "aaa bbb cc d", "AnAn", "", "aaa cc", ""},
			{argBytes, 5, dlx, 1, "aaaaaaa b", "nA", "b", "", "aaaaaaa/maxlen"},
			{argLength, 0, drop, 0, "a b", "AA", "", "", "a/maxlen b/maxlen"},
			{argLength, 0, drop, 1, "a b", "AA", "a", "", "b/maxlen"},
			{argLength, 0, reject, 1, "a b", "nn", "", "", ""},
			{argLength, 0, dlx, 1, "a b", "nn", "", "", "a/maxlen b/maxlen"},
			{argBytes, 0, drop, 1, "a b", "AA", "a", "", "b/maxlen"},
			{argBytes, 0, reject, 0, " a", "An", "", "", ""},
			{argBytes, 0, dlx, 1, "a", "n", "", "", "a/maxlen"},
			{argTTL, 0, drop, 0, "a b", "AA", "", "", "a/expired b/expired"},
			{argTTL, 0, drop, 1, "a b", "AA", "a", "", "b/expired"},
		} {
			queue := unique("q")
			arguments := amqp091.Table{c.argument: c.limit, argOverflow: c.overflow, argExchange: "", argKey: "dead"}
			h.declare(queue, true, arguments)
			h.declare(queue, true, arguments)
			p := h.publisher(h.conn)
			var deliveries <-chan amqp091.Delivery
			if c.prefetch > 0 {
				h.Check(p.Qos(c.prefetch, 0, false))
				deliveries = h.subscribe(p.Channel, queue)
			}
			for i, body := range strings.Split(c.bodies, " ") {
				p.await(p.begin("", queue, amqp091.Publishing{Body: []byte(body)}), c.confirms[i] == 'A')
			}
			left := h.drain(queue)
			for body := range strings.FieldsSeq(c.held) {
				if d := receive(h.rig, deliveries); string(d.Body) != body {
					t.Errorf("%+v: the consumer gets %q", c, d.Body)
				}
			}
			h.Until("the dead letters have moved", func() bool { return h.Live(h.prefix+queue).Dead == 0 })
			if dead := h.drain("dead"); left != c.left || dead != c.dead {
				t.Errorf("%+v: the queue has %q, and the dead letters are %q", c, left, dead)
			}
		}
	})
}

// No time passes between the steps, so a time to live of 1 ms would not end.
func TestExpirationOfZero(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("q", true, nil)
		p := h.publisher(h.conn)
		at := func(i int) amqp091.Publishing {
			return amqp091.Publishing{Body: []byte(strconv.Itoa(i)), Expiration: "0"}
		}
		p.store("", "q", at(0))
		h.wantNoneReady(h.ch, "q")
		h.Check(p.Qos(1, 0, false))
		deliveries := h.subscribe(p.Channel, "q")
		for i := range 200 { // the ack makes room before the next publish of its channel
			p.store("", "q", at(i))
			if live := h.Live(h.prefix + "q"); live.Expired != 1 {
				t.Fatalf("message %d has expired", i)
			}
			h.Check(h.expect(deliveries, false, i).Ack(false))
		}
		p.store("", "q", at(200))
		h.Check(h.expect(deliveries, false, 200).Nack(false, true))
		p.store("", "q", numbered(201))
		h.expect(deliveries, false, 201)
	})
}

func TestRejectedPublishesThroughALossOfTheLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		const length, count = 100, 600
		r.MakeQueue("dead", control.QueueSpec{Replicas: 3})
		arguments := amqp091.Table{argLength: length, argOverflow: "reject-publish-dlx", argExchange: "", argKey: "dead"}
		r.Check(errorOf(declareDurable(r, r.connect(0), "q", arguments)))
		leader := network.Leader("q")
		p := r.publisher(r.connect((leader + 1) % 3))
		var confirms []*amqp091.DeferredConfirmation
		for i := range count {
			confirms = append(confirms, p.begin("", "q", numbered(i)))
			if i == count/2 {
				p.await(confirms[length], false)
				r.Check(network.Network.Kill(leader))
			}
		}
		for i, confirm := range confirms {
			p.await(confirm, i < length)
		}
		r.Stop(leader)
		r.Until("the dead letters have moved", func() bool { return r.Live("q").DeadLettered >= count-length })
		r.wantNumbers("q", length, func(i int) int { return i })
		r.wantNumbers("dead", count-length, func(i int) int { return length + i })
	})
}

// Whether the publisher or the consumer finds a new leader first is chance, so the leader changes several times.
func TestConsumerWithRoomMissesNothingThroughChangesOfLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		p, ch := r.publisher(r.connect(1)), r.channel(r.connect(0))
		for queue, arguments := range map[string]amqp091.Table{
			"ttl": {argTTL: 0}, "expiration": nil, "length": {argLength: 1}, "bytes": {argBytes: 0},
			"refusal": {argLength: 1, argOverflow: "reject-publish"},
		} {
			r.Check(errorOf(ch.QueueDeclare(queue, true, false, false, false, arguments)))
			deliveries := r.subscribe(ch, queue)
			for range 6 {
				next := (network.Leader(queue) + 1) % 3
				r.Until("the transfer begins", func() bool {
					return errorOf(r.Admin(0).TransferLeader(r.Ctx, "queue/"+queue, fmt.Sprint("n", next+1), false)) == nil
				})
				r.Until("the leader changes", func() bool {
					changed := network.Leader(queue) == next
					var confirms []*amqp091.DeferredConfirmation
					for i := range 3 {
						m := numbered(i)
						if arguments == nil {
							m.Expiration = "0"
						}
						confirms = append(confirms, p.begin("", queue, m))
					}
					for i, confirm := range confirms {
						p.await(confirm, true)
						d := receive(r, deliveries)
						if r.Check(d.Ack(false)); string(d.Body) != string(numbered(i).Body) {
							t.Fatalf("%s: delivery %d is %q", queue, i, d.Body)
						}
					}
					return changed
				})
			}
		}
	})
}

// flood publishes numbered messages, and waits for their acks.
func flood(p publisher, queue string, n int) {
	var confirms []*amqp091.DeferredConfirmation
	for i := range n {
		confirms = append(confirms, p.begin("", queue, numbered(i)))
	}
	for _, confirm := range confirms {
		p.await(confirm, true)
	}
}

func TestUnroutableMaxLengthLettersAreDropped(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		h.declare("other", true, nil)
		for _, kind := range []string{"fanout", "direct", "headers"} {
			h.exchange(kind, kind, "")
			if kind != "fanout" {
				h.Check(h.ch.QueueBind("other", "other", kind, false, amqp091.Table{"color": "red"}))
			}
			arguments := amqp091.Table{argLength: 10, argExchange: kind, "x-expires": 20_000}
			if kind == "direct" {
				arguments[argKey] = "fixed"
			}
			h.declare(kind, true, arguments)
			flood(h.publisher(h.conn), kind, 600)
			h.Until("the letters are dropped", func() bool {
				live := h.Live(h.prefix + kind)
				return live.Dropped == 590 && live.Present() == 10 && live.DeadLettered == 0 && live.DeadLetterTrouble == ""
			})
		}
		time.Sleep(20 * time.Second)
		h.Until("the queues expire", func() bool { return len(h.Any().Registry().Queues) == 1 })
	})
}

func TestStandardExchangeWithoutABindingBoundsAQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 1))
		for exchange := range routing.StandardExchanges {
			queue := unique("q")
			h.declare(queue, true, amqp091.Table{argLength: 1, argExchange: exchange})
			flood(h.publisher(h.conn), queue, 3)
			h.Until(exchange+" drops the letters", func() bool {
				live := h.Live(h.prefix + queue)
				return live.Dropped == 2 && live.Present() == 1
			})
		}
	})
}

func TestOtherDeadLettersWait(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		p, gone := r.publisher(r.connect(0)), r.channel(r.connectTo(r.addClient(0, "gone", application())))
		declare := func(ch *amqp091.Channel, name string, arguments amqp091.Table) {
			r.Check(errorOf(ch.QueueDeclare(name, true, false, false, false, arguments)))
		}
		for _, name := range []string{"unbound", "stopped", "full"} {
			r.Check(p.ExchangeDeclare(name, "fanout", true, false, false, false, nil))
		}
		r.Check(p.ExchangeDeclare("alternate", "fanout", true, false, false, false, amqp091.Table{
			"alternate-exchange": "absent",
		}))
		declare(p.Channel, "target", amqp091.Table{argLength: 0, argOverflow: "reject-publish"})
		r.Check(p.QueueBind("target", "", "full", false, nil))
		r.Check(gone.QueueBind("target", "", "stopped", false, nil))
		declare(gone, "denied", amqp091.Table{argLength: 1, argExchange: "unbound"})
		r.revoke("gone", adminclient.ChangeOptions{Stop: true})
		r.MakeQueue("declared before", control.QueueSpec{
			Delivery:         control.DeliveryPolicy{MaxLength: 1, DeadLetterExchange: "unbound"},
			IgnoredArguments: "x-dead-letter-strategy=at-least-once",
		})
		queues := []string{"denied", "declared before"}
		for i, arguments := range []amqp091.Table{
			{argExchange: "stopped"},
			{argExchange: "full"},
			{argExchange: "absent"},
			{argExchange: "alternate"},
			{argExchange: "", argKey: "absent"},
			{argExchange: "", "x-dead-letter-strategy": "at-least-once"},
			{argExchange: "unbound", "x-dead-letter-strategy": "at-least-once"},
			{argExchange: "unbound", argTTL: 0},
		} {
			arguments[argLength] = 1
			queues = append(queues, fmt.Sprint("q", i))
			declare(p.Channel, queues[len(queues)-1], arguments)
		}
		for _, queue := range queues {
			flood(p, queue, 3)
		}
		for _, queue := range slices.Backward(queues) {
			r.Until(queue+" reports its dead letters", func() bool { return r.Live(queue).DeadLetterTrouble != "" })
			if live := r.Live(queue); live.Present() != 3 {
				t.Errorf("%s has %+v", queue, live)
			}
		}
	})
}
