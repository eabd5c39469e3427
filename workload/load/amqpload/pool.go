package amqpload

import (
	"errors"
	"sync"

	"github.com/rabbitmq/amqp091-go"
)

// Opener opens channels, as a connection does.
type Opener interface {
	Channel() (*amqp091.Channel, error)
}

// pool has as many connections to one node as its channels need.
type pool struct {
	dial func() (*amqp091.Connection, error)

	mu    sync.Mutex
	conns []*amqp091.Connection // guarded by mu
}

// Channel opens a channel on the first connection that is below its channel_max.
func (p *pool) Channel() (*amqp091.Channel, error) {
	for i := 0; ; i++ {
		conn, err := p.connection(i)
		if err != nil {
			return nil, err
		}
		if channel, err := conn.Channel(); !errors.Is(err, amqp091.ErrChannelMax) {
			return channel, err
		}
	}
}

// connection returns the connection with an index. It dials the one after the last.
func (p *pool) connection(i int) (*amqp091.Connection, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i == len(p.conns) {
		conn, err := p.dial()
		if err != nil {
			return nil, err
		}
		p.conns = append(p.conns, conn)
	}
	return p.conns[i], nil
}

func (p *pool) connections() []*amqp091.Connection {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conns
}
