package main

import (
	"context"
	"errors"
	"net"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed/latency"
)

const (
	goodQueue = "good"
	goodSize  = 256 // bytes of a message
)

// good is the well-behaved client: one connection, one producer, one consumer, for the whole run.
type good struct {
	*latency.Probe
	node   *node
	client *client.Client
}

func newGood(ctx context.Context, n *node, rate int) (*good, error) {
	c, err := n.cluster.Dial(ctx)
	if err != nil {
		return nil, err
	}
	// The client has no id and does not reconnect, so no retry can hide a failure.
	p, err := latency.Start(ctx, c, latency.Options{
		Queue: goodQueue, Rate: float64(rate), Bytes: goodSize,
		Producer: client.ProducerOptions{Want: wire.Stored(wire.Flushed)},
		Consumer: client.ConsumerOptions{Subscription: "good", Patience: -1},
	})
	return &good{p, n, c}, err
}

// end stops publishing, waits for every answer and delivery, and disconnects.
func (g *good) end(ctx context.Context) error {
	defer g.client.Close()
	return g.End(ctx)
}

// newcomer connects a new client and disconnects it. If the node should have a slot for it, a handshake that times out
// is retried, because the machine may be slow.
func (g *good) newcomer(ctx context.Context, place bool) error {
	ctx, cancel := context.WithTimeout(ctx, g.node.answer)
	defer cancel()
	dial := func() (*endpoint.Conn, error) {
		c := g.node.cluster
		return endpoint.Dial(ctx, g.node.Listen, endpoint.DialOptions{Identity: c.Key, Trust: c.Trust})
	}
	conn, err := dial()
	for late := net.Error(nil); place && errors.As(err, &late) && late.Timeout() && ctx.Err() == nil; {
		conn, err = dial()
	}
	if err != nil {
		return err
	}
	conn.Close()
	return nil
}
