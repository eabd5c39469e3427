//go:build system

package interop

import (
	"context"
	"errors"
)

// amqpSystem is RabbitMQ's quorum queues, used through AMQP 1.0.
type amqpSystem struct {
	amqpClient
	server *rabbitServer
}

func newAMQPSystem(server *rabbitServer) amqpSystem {
	return amqpSystem{amqpClient{server.Addr, "/queues/"}, server}
}

func (s amqpSystem) Restart(context.Context) error {
	return errors.Join(s.server.Kill(), s.server.Start())
}

func (s amqpSystem) Create(_ context.Context, name string) error {
	return s.server.Declare(name, "quorum")
}
