package bounds

import (
	"fmt"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Input is what a client may send with a size N.
type Input struct {
	Name string
	// Sizes are ten times the usual one, and then the limit and more, or as much as can be prepared in some seconds.
	Sizes []int
	// prepare returns the part that is measured.
	prepare func(s *sender, n int) (send func())
}

// routedMessages is how many messages an input for routing publishes.
const routedMessages = 200

// Inputs cover every method whose cost can grow, and every type of exchange.
var Inputs = []Input{
	{"nothing", []int{2000}, func(_ *sender, n int) func() {
		return func() { time.Sleep(time.Duration(n) * time.Millisecond) }
	}},
	{"connection.open and close: N connections", []int{1000, 8001}, func(s *sender, n int) func() {
		return func() {
			s.spread(n, func(*amqp091.Channel, int) error { s.dial(); return nil })
			s.close()
		}
	}},
	{"channel.open: N channels", []int{1000, 100_001}, func(s *sender, n int) func() {
		const each = 2000
		return func() {
			s.spread((n+each-1)/each, func(_ *amqp091.Channel, i int) error {
				conn := s.dial()
				for range min(each, n-i*each) {
					s.open(conn)
				}
				return nil
			})
			s.close()
		}
	}},
	{"queue.declare and delete: N queues", []int{100, 3000}, func(s *sender, n int) func() {
		return func() {
			s.spread(n, func(ch *amqp091.Channel, i int) error { return declareQueue(ch, s.numbered(i), nil) })
			s.spread(n, func(ch *amqp091.Channel, i int) error {
				return second(ch.QueueDelete(s.numbered(i), false, false, false))
			})
		}
	}},
	{"queue.declare: N arguments", []int{50, 10_000}, func(s *sender, n int) func() {
		return func() {
			s.repeat(routedMessages, func(int) error { return declareQueue(s.Channel, s.name, fields(n)) })
		}
	}},
	{"queue.bind and exchange.delete: N bindings", []int{1000, 50_000}, func(s *sender, n int) func() {
		s.declare("direct")
		return func() {
			s.bind(n, func(i int) (string, amqp091.Table) { return fmt.Sprint(i), nil })
			s.do(func() error { return s.ExchangeDelete(s.name, false, false) })
		}
	}},
	{"queue.bind and unbind: N headers", []int{20, 10_000}, func(s *sender, n int) func() {
		s.declare("headers")
		return func() {
			s.repeat(routedMessages, func(i int) error {
				if i%2 == 1 {
					return s.QueueUnbind(s.name, "", s.name, fields(n))
				}
				return s.QueueBind(s.name, "", s.name, false, fields(n))
			})
		}
	}},
	{"queue.purge: N messages", []int{10_000, 500_000}, func(s *sender, n int) func() {
		s.fill(n)
		return func() { s.do(func() error { return second(s.QueuePurge(s.name, false)) }) }
	}},
	{"queue.delete: N messages", []int{10_000, 500_000}, func(s *sender, n int) func() {
		s.fill(n)
		return func() { s.do(func() error { return second(s.QueueDelete(s.name, false, false, false)) }) }
	}},
	{"basic.publish: N bytes", []int{1 << 20, 16 << 20, 16<<20 + 1}, func(s *sender, n int) func() {
		s.declare("direct")
		return func() { s.publish("", s.name, 10, amqp091.Publishing{Body: make([]byte, n)}) }
	}},
	{"direct: N keys in CC", []int{30, 1024, 1025}, func(s *sender, n int) func() {
		s.declare("direct")
		s.bind(n, func(i int) (string, amqp091.Table) { return fmt.Sprint(i), nil })
		return s.routes(s.name, "", amqp091.Table{"CC": texts(n)})
	}},
	{"default exchange: N keys in CC of no queue", []int{30, 1024}, func(s *sender, n int) func() {
		return s.routes("", "", amqp091.Table{"CC": texts(n)})
	}},
	{"fanout: N queues", []int{100, 1024, 1025}, func(s *sender, n int) func() {
		s.fanOut(n)
		return s.routes(s.name, "", nil)
	}},
	{"topic: N patterns with 40 # each", []int{100, 10_000}, func(s *sender, n int) func() {
		s.declare("topic")
		s.bind(n, func(i int) (string, amqp091.Table) {
			return strings.NewReplacer("0", "#.a.", "1", "#.*.").Replace(fmt.Sprintf("%040b", i)) + "b", nil
		})
		return s.routes(s.name, strings.Repeat("a.", 127)+"a", nil)
	}},
	{"headers: 1,000 bindings, a list of N strings", []int{100, 10_000}, func(s *sender, n int) func() {
		s.declare("headers")
		s.bind(1000, func(i int) (string, amqp091.Table) { return "", amqp091.Table{"list": fmt.Sprint(i)} })
		return s.routes(s.name, "", amqp091.Table{"list": texts(n)})
	}},
	{"headers: N bindings and N headers", []int{100, 10_000}, func(s *sender, n int) func() {
		s.declare("headers")
		s.bind(n, func(i int) (string, amqp091.Table) { return "", amqp091.Table{fmt.Sprint(i): "other"} })
		return s.routes(s.name, "", fields(n))
	}},
	{"exchange.declare and bind: a chain of N", []int{30, 5000}, func(s *sender, n int) func() {
		return func() {
			s.spread(n+1, func(ch *amqp091.Channel, i int) error {
				return ch.ExchangeDeclare(s.numbered(i), "fanout", false, false, false, false, nil)
			})
			s.spread(n, func(ch *amqp091.Channel, i int) error {
				return ch.ExchangeBind(s.numbered(i+1), "", s.numbered(i), false, nil)
			})
			s.routes(s.numbered(0), "", nil)()
		}
	}},
	{"basic.consume, qos and cancel: N consumers", []int{100, 16_384, 16_385}, func(s *sender, n int) func() {
		s.declare("direct")
		return func() {
			s.repeat(n, func(i int) error {
				return second(s.Consume(s.name, s.numbered(i), false, false, false, false, nil))
			})
			s.repeat(100, func(i int) error { return s.Qos(i+1, 0, false) })
			s.repeat(n, func(i int) error { return s.Cancel(s.numbered(i), false) })
		}
	}},
	{"basic.get: N deliveries", []int{1000, 20_000}, func(s *sender, n int) func() {
		s.fill(n)
		return func() { s.repeat(n, func(int) error { _, _, err := s.Get(s.name, false); return err }) }
	}},
	{"basic.ack: N deliveries out of order", []int{10_000, 200_000}, func(s *sender, n int) func() {
		s.hold(n)
		return func() {
			s.repeat(n, func(i int) error { return s.Ack(uint64((n/2+i)%n+1), false) })
			s.await()
		}
	}},
	{"basic.nack: N deliveries at once", []int{10_000, 200_000}, func(s *sender, n int) func() {
		s.hold(n)
		return func() { s.do(func() error { return s.Nack(0, true, false) }); s.await() }
	}},
	{"basic.recover: N deliveries", []int{10_000, 200_000}, func(s *sender, n int) func() {
		s.hold(n)
		requeue := func() error { return s.Recover(true) } //nolint:staticcheck // deprecated, but clients send it
		return func() { s.do(requeue); s.await() }
	}},
	{"channel.close: N deliveries", []int{10_000, 200_000}, func(s *sender, n int) func() {
		s.hold(n)
		return func() { s.do(s.Close) }
	}},
	{"tx.commit: N messages", []int{1000, 60_000, 70_000}, func(s *sender, n int) func() {
		s.declare("direct")
		return func() { s.begin("", n); s.do(s.TxCommit) }
	}},
	{"tx.rollback: N messages for 1,000 queues", []int{50_000}, func(s *sender, n int) func() {
		s.fanOut(min(n, 1000))
		return func() { s.begin(s.name, n); s.do(s.TxRollback) }
	}},
}

// routes returns what publishes routedMessages with a key and headers.
func (s *sender) routes(exchange, key string, headers amqp091.Table) func() {
	return func() { s.publish(exchange, key, routedMessages, amqp091.Publishing{Headers: headers}) }
}

// begin begins a transaction with n messages.
func (s *sender) begin(exchange string, n int) {
	s.do(s.Tx)
	s.repeat(n, func(int) error { return s.Publish(exchange, s.name, false, false, amqp091.Publishing{}) })
}

func second[T any](_ T, err error) error { return err }

func fields(n int) amqp091.Table {
	t := make(amqp091.Table, n)
	for i := range n {
		t[fmt.Sprint(i)] = "v"
	}
	return t
}

// texts returns an array of strings in the form that amqp091 needs.
func texts(n int) []any {
	list := make([]any, n)
	for i := range list {
		list[i] = fmt.Sprint(i)
	}
	return list
}
