//go:build system

package differential

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/tier"
)

var hashTypes = []string{"x-consistent-hash", "x-modulus-hash"}

// hashArguments are those of declares. RabbitMQ closes the connection if one of them is no string.
var hashArguments = []frame.Table{
	nil, nil,
	{{Name: "hash-header", Value: frame.String("tenant")}},
	{{Name: "hash-property", Value: frame.String("message_id")}},
	{{Name: "hash-property", Value: frame.String("correlation_id")}},
	{{Name: "hash-property", Value: frame.String("timestamp")}},
	{{Name: "hash-property", Value: frame.String("app_id")}},
	{{Name: "hash-header", Value: frame.String("tenant")}, {Name: "hash-property", Value: frame.String("timestamp")}},
}

var weights = []string{"1", "2", "10", "+3", "007", "0", "-1", "", "a", "1.5", " 1", "#"}

// hashRun is one connection's work on hashing exchanges.
type hashRun struct {
	conn   *connection
	ch     *channel
	prefix string
}

func newHashRun(addr, prefix string) *hashRun {
	conn := connect(addr, "/")
	return &hashRun{conn, conn.open(1), prefix}
}

// call returns the reply to a method, or the code that has closed the channel.
func (r *hashRun) call(m frame.Method) string {
	reply := r.ch.call(m)
	text := fmt.Sprintf("%T %v returned %d", reply, r.ch.closed, len(r.ch.events["return"]))
	clear(r.ch.events)
	if r.ch.closed != 0 {
		r.ch = r.conn.open(1)
	}
	return text
}

// publish sends a message in which all that an exchange can hash depends on the key.
func (r *hashRun) publish(exchange string, key int) {
	text := strconv.Itoa(key)
	r.ch.publish(&frame.BasicPublish{Exchange: exchange, RoutingKey: text, Mandatory: true}, &frame.Properties{
		Headers: frame.Table{{Name: "tenant", Value: frame.String(text)}}, MessageID: text, CorrelationID: text,
		Timestamp: uint64(key + 1),
	}, text)
}

// step runs a random method. Each queue has one key, because RabbitMQ takes a queue out of the ring with any of its
// bindings.
func (r *hashRun) step(random *rand.Rand, keys []string) (m frame.Method, result string) {
	exchange, target := fmt.Sprint(r.prefix, "e", random.IntN(2)), random.IntN(len(keys))
	queue, key := fmt.Sprint(r.prefix, "q", target), keys[target]
	switch random.IntN(12) {
	case 0, 1:
		m = &frame.ExchangeDeclare{
			Exchange: exchange, Type: hashTypes[random.IntN(3)/2], Durable: true,
			Arguments: hashArguments[random.IntN(len(hashArguments))],
		}
	case 2, 3:
		m = &frame.QueueDeclare{Queue: queue, Durable: true}
	case 4, 5, 6:
		m = &frame.QueueBind{Queue: queue, Exchange: exchange, RoutingKey: key}
	case 7:
		m = &frame.QueueUnbind{Queue: queue, Exchange: exchange, RoutingKey: key}
	case 8:
		m = []frame.Method{
			&frame.QueueDelete{Queue: queue}, &frame.ExchangeDelete{Exchange: exchange, IfUnused: true},
		}[random.IntN(2)]
	default:
		r.publish(exchange, random.IntN(100))
		m = &frame.ExchangeDeclare{Exchange: exchange, Passive: true} // it follows the return
	}
	return m, r.call(m)
}

func (c *comparison) checkHashing(t *testing.T) {
	seeds := uint64(8)
	if tier.IsLong() {
		seeds = 300
	}
	for seed := range seeds {
		c.checkHashSequence(t, seed)
	}
	for i, arguments := range hashArguments[1:6] {
		c.checkShares(t, fmt.Sprint("shares", i), hashTypes[0], arguments, [][]string{{"10"}, {"30"}, {"60"}}, 10, 30, 60)
	}
	c.checkShares(t, "modulus", hashTypes[1], nil, [][]string{{""}, {"a"}, {"9"}, {"b"}}, 25, 25, 25, 25)
	c.checkShares(t, "repeated", hashTypes[1], nil, [][]string{{"a", "b", "c"}, {"a"}}, 75, 25)
}

func (c *comparison) checkHashSequence(t *testing.T, seed uint64) {
	var results [2][]string
	for i, addr := range []string{c.rabbit, c.weida} {
		r, random := newHashRun(addr, fmt.Sprint("hash", seed, "-")), rand.New(rand.NewPCG(seed, 0))
		keys := []string{"1", weights[random.IntN(len(weights))], weights[random.IntN(len(weights))]}
		for range 60 {
			m, result := r.step(random, keys)
			results[i] = append(results[i], fmt.Sprintf("%T%+v: %s", m, m, result))
		}
		for n := range keys {
			r.call(&frame.QueueDelete{Queue: fmt.Sprint(r.prefix, "q", n)})
		}
		r.conn.close()
	}
	for i, want := range results[0] {
		if got := results[1][i]; got != want {
			t.Errorf("seed %d, after\n%s\nRabbitMQ: %s\n   weida: %s", seed, strings.Join(results[0][:i], "\n"), want, got)
			return
		}
	}
}

// checkShares binds a queue with each list of keys, and expects the same percentages of both brokers.
func (c *comparison) checkShares(t *testing.T, name, typ string, arguments frame.Table, keys [][]string,
	percent ...float64,
) {
	const messages = 2000
	for _, addr := range []string{c.rabbit, c.weida} {
		r := newHashRun(addr, name)
		r.call(&frame.ExchangeDeclare{Exchange: name, Type: typ, Durable: true, Arguments: arguments})
		for i := range keys {
			r.call(&frame.QueueDeclare{Queue: fmt.Sprint(name, i), Durable: true})
			for _, key := range keys[i] {
				r.call(&frame.QueueBind{Queue: fmt.Sprint(name, i), Exchange: name, RoutingKey: key})
			}
		}
		for key := range messages {
			r.publish(name, key)
		}
		for i, want := range percent {
			n := r.ch.call(&frame.QueueDelete{Queue: fmt.Sprint(name, i)}).(*frame.QueueDeleteOk).MessageCount
			if got := 100 * float64(n) / messages; math.Abs(got-want) > 3 {
				t.Errorf("%s at %s: queue %d has %.1f %% of the messages, want %v", name, addr, i, got, want)
			}
		}
		r.conn.close()
	}
}
