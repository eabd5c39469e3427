//go:build full

package amqptest

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

const hashedKeys = 12

// hashingExchange declares an x-consistent-hash exchange with three queues.
func (p publisher) hashingExchange(name string, arguments amqp091.Table) (queues []string) {
	p.r.T.Helper()
	p.r.Check(p.ExchangeDeclare(name, "x-consistent-hash", true, false, false, false, arguments))
	for i := range 3 {
		queues = append(queues, fmt.Sprint(name, i))
		p.r.Check(errorOf(p.QueueDeclare(queues[i], true, false, false, false, nil)))
		p.r.Check(p.QueueBind(queues[i], "1", name, false, nil))
	}
	return queues
}

// wantKeysTogether fails the test unless every queue has messages, and one queue has all copies of each body.
func (r rig) wantKeysTogether(queues []string, copies int) {
	r.T.Helper()
	r.Until("the queues have all messages", func() bool {
		return int(r.Live(queues[0]).In+r.Live(queues[1]).In+r.Live(queues[2]).In) == hashedKeys*copies
	})
	for _, queue := range queues {
		counts := make(map[string]int)
		for _, m := range r.storedIn(queue) {
			counts[m.body]++
		}
		if len(counts) == 0 {
			r.T.Errorf("%s is empty", queue)
		}
		for key, n := range counts {
			if n != copies {
				r.T.Errorf("%s has %d of the %d messages of key %s", queue, n, copies, key)
			}
		}
	}
}

func TestEveryNodeHashesAlike(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		queues := r.publisher(r.connect(0)).hashingExchange("spread", nil)
		for _, node := range []int{0, 1, 2, 0} {
			p := r.publisher(r.connect(node))
			for key := range hashedKeys {
				p.store("spread", strconv.Itoa(key), amqp091.Publishing{Body: []byte(strconv.Itoa(key))})
			}
			if node == 2 {
				r.Restart(0)
			}
		}
		r.wantKeysTogether(queues, 4)
	})
}

// A key reaches one queue from AMQP, from weida's own client, and as a dead letter, whatever the routing key is.
func TestHashedValueIsTheSameOnEveryWay(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		p := r.publisher(r.connect(0))
		for name, header := range map[string]string{
			"tenant": "tenant", "message_id": "message-id", "correlation_id": "correlation-id", "timestamp": "amqp-timestamp",
		} {
			arguments := amqp091.Table{"hash-property": name}
			if name == "tenant" {
				arguments = amqp091.Table{"hash-header": name}
			}
			queues := p.hashingExchange(name, arguments)
			dying := amqp091.Table{"x-dead-letter-exchange": name, "x-message-ttl": 1}
			r.Check(errorOf(p.QueueDeclare(name, true, false, false, false, dying)))
			own, err := r.Client().ExchangeProducer(r.Ctx, name, client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
			r.Check(err)
			for key := range hashedKeys {
				text := strconv.Itoa(key)
				m := amqp091.Publishing{
					Body: []byte(text), Headers: amqp091.Table{"tenant": key}, MessageId: text, CorrelationId: text,
					Timestamp: time.Unix(int64(key+1), 0),
				}
				p.store(name, "one", m)
				p.store("", name, m)
				native := client.Message{Body: strings.NewReader(text), Length: int64(len(text))}
				native.Headers = wire.Headers{{Key: header, Value: text}}
				if name == "timestamp" {
					native.Headers[0].Value = m.Timestamp.Format(time.RFC3339)
				}
				r.Publish(own, native)
			}
			r.wantKeysTogether(queues, 3)
		}
	})
}

func TestHashingExchangeRefusesBadInput(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn, queue := r.connect(0), r.queueForPublishing(control.QueueSpec{})
		declare := func(arguments amqp091.Table) error {
			return r.channel(conn).ExchangeDeclare("spread", "x-consistent-hash", true, false, false, false, arguments)
		}
		r.wantException(declare(amqp091.Table{"hash-property": "type"}), 406, "message_id")
		r.wantException(declare(amqp091.Table{"hash-header": 1}), 406, "name of a header")
		r.wantException(declare(amqp091.Table{"hash-header": "a", "hash-property": "timestamp"}), 406, "exclusive")
		r.Check(declare(amqp091.Table{"hash-header": "tenant"}))
		r.Check(declare(nil))
		for _, key := range []string{"", "0", "-1", "1.5", " 1", "one", "99999999999"} {
			r.wantException(r.channel(conn).QueueBind(queue, key, "spread", false, nil), 406, "weight")
		}
		wantRoute(r, "spread", "any")
	})
}

func TestStaleDueHeaderLeavesANewDeliveryTime(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue, at := r.queueForPublishing(control.QueueSpec{}), time.Now().Add(time.Hour).Format(time.RFC3339)
		for _, stale := range []string{"delay", "1"} {
			headers := wire.Headers{{Key: "weida-due", Value: stale}, {Key: "x-opt-delivery-time", Value: at}}
			r.Check(errorOf(r.Client().PublishMessage(r.Ctx, queue, client.Message{Headers: headers})))
		}
		if n := r.Live(queue); n.Delayed != 2 {
			t.Errorf("the counts are %+v", n)
		}
	})
}

// A dead letter stays in its queue if it reaches only an exclusive one, so a later choice would deliver it again.
func TestDeadLettersAreHashedToLastingQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		p := r.publisher(conn)
		queues := p.hashingExchange("spread", nil)
		r.Check(errorOf(declareExclusive(r, conn, "own")))
		r.Check(p.QueueBind("own", "100", "spread", false, nil))
		r.Check(p.ExchangeDeclare("in", "fanout", true, false, false, false, nil))
		r.Check(errorOf(p.QueueDeclare("source", true, false, false, false,
			amqp091.Table{argTTL: 0, "x-dead-letter-exchange": "spread"})))
		r.Check(p.QueueBind("source", "", "in", false, nil))
		for key := range hashedKeys {
			p.store("in", strconv.Itoa(key), amqp091.Publishing{Body: []byte(strconv.Itoa(key))})
		}
		r.wantKeysTogether(queues, 1)
		if n := r.Live("own").In; n > 0 {
			t.Errorf("the exclusive queue has %d copies", n)
		}
	})
}
