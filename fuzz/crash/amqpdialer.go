package main

import (
	"context"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/testbed"
)

// amqpDialer makes the connections of one application. It connects on a node's loopback interface, so a partition
// leaves a connection with its node.
type amqpDialer struct {
	net   *network                     // nil where there are no partitions
	login atomic.Pointer[url.Userinfo] // of new connections

	mu      sync.Mutex
	sockets map[net.Conn]*node // guarded by mu; the open ones
}

func (r *run) newAMQPDialer(login *url.Userinfo) *amqpDialer {
	a := &amqpDialer{net: r.net, sockets: make(map[net.Conn]*node)}
	a.login.Store(login)
	return a
}

// reconnect runs one session after another with a node, until ctx ends.
func (a *amqpDialer) reconnect(ctx context.Context, s *node, session func(*amqp.Channel)) {
	for testbed.Sleep(ctx, 200*time.Millisecond) {
		_ = a.withChannel(ctx, s, session) // the node may be down
	}
}

// withChannel connects to a node, and runs a session on a channel. The end of ctx cuts the connection.
func (a *amqpDialer) withChannel(ctx context.Context, s *node, session func(*amqp.Channel)) error {
	dial := new(net.Dialer).DialContext
	if a.net != nil {
		dial = a.net.spaces[s.index].dial
	}
	socket, err := dial(ctx, "tcp", s.AMQP)
	if err != nil {
		return err
	}
	ctx, cut := context.WithCancel(ctx)
	defer cut()
	a.mu.Lock()
	a.sockets[socket] = s
	a.mu.Unlock()
	context.AfterFunc(ctx, func() {
		_ = socket.Close() // the library may have closed it
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.sockets, socket)
	})
	conn, err := amqp.DialConfig(s.AMQPURL(a.login.Load()), amqp.Config{
		Dial: func(string, string) (net.Conn, error) { return socket, nil }, Heartbeat: time.Minute,
	})
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err == nil {
		session(ch)
	}
	return err
}

// leave cuts the connections to a node.
func (a *amqpDialer) leave(s *node) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for socket, to := range a.sockets {
		if to == s {
			_ = socket.Close() // the library may have closed it
		}
	}
}
