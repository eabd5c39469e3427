//go:build system

package differential

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	// silence is how long a client waits for the next message that it expects.
	silence = 20 * time.Second
	// afterwards is how long it waits for messages that it does not expect.
	afterwards = 300 * time.Millisecond
)

// failure begins the report of an error.
const failure = "failed: "

// server is a broker that runs scenarios.
type server struct {
	addrs []string
	// dropsBursts says that its queues drop a part of a burst of some hundred messages although a consumer has room.
	dropsBursts bool
}

// run is one workload on one broker. Its methods panic after an error, and each reports that.
type run struct {
	server
	prefix string // of its names

	mu                sync.Mutex
	lines             []string
	clients           []*client
	queues, exchanges []string
}

func (r *run) report(format string, arguments ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprintf(format, arguments...))
}

// each calls f with the numbers below n, all at the same time.
func (r *run) each(n int, f func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			defer func() {
				if cause := recover(); cause != nil {
					r.report("%s%v", failure, cause)
				}
			}()
			f(i)
		})
	}
	all.Wait()
}

// beside runs the functions at the same time.
func (r *run) beside(functions ...func()) { r.each(len(functions), func(i int) { functions[i]() }) }

// end deletes what the workload has made.
func (r *run) end() {
	for _, c := range r.clients {
		c.vanish()
	}
	c := r.dial()
	defer c.vanish()
	for _, name := range r.queues {
		must(c.QueueDelete(name, false, false, false))
	}
	for _, name := range r.exchanges {
		check(c.ExchangeDelete(name, false, false))
	}
}

func check(err error) { must(0, err) }

// client is a connection with one channel.
type client struct {
	*amqp091.Channel
	run    *run
	conn   *amqp091.Connection
	socket *socket
}

// socket can stop reading, as a process does that is suspended.
type socket struct {
	*net.TCPConn
	stalled sync.RWMutex
}

func (s *socket) Read(b []byte) (int, error) {
	s.stalled.RLock()
	s.stalled.RUnlock() //nolint:staticcheck // it only waits for the end of a stall
	return s.TCPConn.Read(b)
}

// dial connects to the next node.
func (r *run) dial() *client {
	c := &client{run: r, socket: &socket{}}
	r.mu.Lock()
	addr := r.addrs[len(r.clients)%len(r.addrs)]
	r.clients = append(r.clients, c)
	r.mu.Unlock()
	c.socket.TCPConn = must(net.DialTCP("tcp", nil, must(net.ResolveTCPAddr("tcp", addr))))
	time.AfterFunc(3*hang, c.vanish) // ends a call that gets no reply
	c.conn = must(amqp091.Open(c.socket, amqp091.Config{
		SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: guest, Password: guest}}, Vhost: "/", Locale: "en_US",
	}))
	c.Channel = must(c.conn.Channel())
	return c
}

// vanish ends the connection without a word.
func (c *client) vanish() {
	if c.socket.TCPConn != nil {
		_ = c.socket.Close() // it may be closed already
	}
}

// stall stops reading until resume is called.
func (c *client) stall() (resume func()) {
	c.socket.stalled.Lock()
	return c.socket.stalled.Unlock
}

// queue declares a durable queue, and returns its full name.
func (c *client) queue(name string, arguments amqp091.Table) string {
	name = must(c.QueueDeclare(c.run.prefix+name, true, false, false, false, arguments)).Name
	c.run.mu.Lock()
	defer c.run.mu.Unlock()
	c.run.queues = append(c.run.queues, name)
	return name
}

// exchange declares an exchange, and returns its full name.
func (c *client) exchange(name, kind string) string {
	name = c.run.prefix + name
	check(c.ExchangeDeclare(name, kind, true, false, false, false, nil))
	c.run.mu.Lock()
	defer c.run.mu.Unlock()
	c.run.exchanges = append(c.run.exchanges, name)
	return name
}

// consume starts a consumer with acks. A prefetch count of 0 is no limit.
func (c *client) consume(queue string, prefetch int) <-chan amqp091.Delivery {
	check(c.Qos(prefetch, 0, false))
	return must(c.Consume(queue, "", false, false, false, false, nil))
}

// burst is what one publisher sends without waiting.
type burst struct {
	Count, Size int
	Transaction bool // one commit instead of confirms
}

// id is the number of a publisher, and that of its message.
type id struct{ publisher, number int }

func (i id) message(size int) amqp091.Publishing {
	return amqp091.Publishing{MessageId: fmt.Sprint(i.publisher, " ", i.number), DeliveryMode: 2, Body: make([]byte, size)}
}

func idOf(d *amqp091.Delivery) (i id) {
	must(fmt.Sscan(d.MessageId, &i.publisher, &i.number))
	return i
}

// send publishes a burst, and returns the messages that were confirmed and those that were refused.
func (c *client) send(exchange, key string, publisher int, b burst) (confirmed, refused []id) {
	if b.Transaction {
		check(c.Tx())
	} else {
		check(c.Confirm(false))
	}
	confirms := make([]*amqp091.DeferredConfirmation, b.Count)
	for i := range confirms {
		confirms[i] = must(c.PublishWithDeferredConfirm(exchange, key, false, false, id{publisher, i}.message(b.Size)))
	}
	if b.Transaction {
		check(c.TxCommit())
	}
	for i, confirm := range confirms {
		if b.Transaction || confirm.Wait() {
			confirmed = append(confirmed, id{publisher, i})
		} else {
			refused = append(refused, id{publisher, i})
		}
	}
	return confirmed, refused
}

// sendAtOnce is send for several publishers.
func (r *run) sendAtOnce(exchange, key string, publishers int, b burst) (confirmed, refused []id) {
	confirmedOf, refusedOf := make([][]id, publishers), make([][]id, publishers)
	r.each(publishers, func(i int) { confirmedOf[i], refusedOf[i] = r.dial().send(exchange, key, i, b) })
	confirmed = slices.Concat(confirmedOf...)
	r.report("%d are confirmed", len(confirmed))
	return confirmed, slices.Concat(refusedOf...)
}

// take returns the deliveries once it has a number of them and no more follow, or after a silence.
func take(deliveries <-chan amqp091.Delivery, count int, ack bool) (list []amqp091.Delivery) {
	for {
		wait := silence
		if len(list) >= count {
			wait = afterwards
		}
		select {
		case d, open := <-deliveries:
			if !open {
				return list
			}
			if d.Body = nil; ack {
				check(d.Ack(false))
			}
			list = append(list, d)
		case <-time.After(wait):
			return list
		}
	}
}

// compare says how the deliveries differ from the expected messages. It ignores the repeats and the order of those that
// are marked as redelivered.
func compare(expected []id, deliveries []amqp091.Delivery) string {
	missing, seen, next := make(map[id]bool), make(map[id]bool), make(map[int]int)
	for _, i := range expected {
		missing[i] = true
	}
	var unexpected, repeated, late int
	for _, d := range deliveries {
		i := idOf(&d)
		switch {
		case !missing[i] && !seen[i]:
			unexpected++
		case d.Redelivered:
		case seen[i]:
			repeated++
		case i.number < next[i.publisher]:
			late++
		default:
			next[i.publisher] = i.number
		}
		delete(missing, i)
		seen[i] = true
	}
	return fmt.Sprintf("%d missing, %d repeated, %d late, %d unexpected", len(missing), repeated, late, unexpected)
}
