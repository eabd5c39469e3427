package rabbitmq

import (
	"net"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
	"weida/internal/host/wait"
)

// inboxMax is the size of the deliveries waiting for Receive at which a source stops reading its socket. RabbitMQ's
// prefetch limit counts only messages, and the client library buffers without a limit.
const inboxMax = 8 << 20

// inbox holds deliveries until Receive takes them.
type inbox struct {
	socket *pausableConn
	ready  chan struct{} // has a value after put

	mu       sync.Mutex
	messages []driver.Received
	bytes    int
}

func newInbox(socket *pausableConn) *inbox {
	return &inbox{socket: socket, ready: make(chan struct{}, 1)}
}

func (b *inbox) put(m driver.Received) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.messages = append(b.messages, m)
	b.bytes += len(m.Body)
	for _, h := range m.Headers {
		b.bytes += len(h.Key) + len(h.Value)
	}
	if b.bytes >= inboxMax {
		b.socket.pause(true)
	}
	wait.Notify(b.ready)
}

func (b *inbox) take() []driver.Received {
	b.mu.Lock()
	defer b.mu.Unlock()
	messages := b.messages
	b.messages, b.bytes = nil, 0
	b.socket.pause(false)
	return messages
}

// fill converts deliveries until their channel is closed.
func (b *inbox) fill(deliveries <-chan amqp.Delivery, convert func(*amqp.Delivery) driver.Received) {
	for d := range deliveries {
		b.put(convert(&d))
	}
}

// pausableConn is a socket whose reads can be paused.
type pausableConn struct {
	net.Conn

	mu             sync.Mutex
	changed        sync.Cond
	paused, closed bool
}

func newPausableConn(conn net.Conn) *pausableConn {
	c := &pausableConn{Conn: conn}
	c.changed.L = &c.mu
	return c
}

func (c *pausableConn) pause(paused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paused = paused
	c.changed.Broadcast()
}

func (c *pausableConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	waited := c.paused
	for c.paused && !c.closed {
		c.changed.Wait()
	}
	c.mu.Unlock()
	if waited { // the pause was not RabbitMQ's silence
		if err := c.SetReadDeadline(time.Now().Add(heartbeat * 3 / 2)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Read(p)
}

func (c *pausableConn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.changed.Broadcast()
	c.mu.Unlock()
	return c.Conn.Close()
}
