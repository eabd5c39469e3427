package amqp

import (
	"context"

	"weida/broker/internal/amqp/frame"
	"weida/internal/status"
)

type (
	serverConsuming     struct{}
	connectionConsuming struct{}
	consuming           struct{}
)

func (ch *channel) basicQos(m *frame.BasicQos) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) basicConsume(m *frame.BasicConsume) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) basicCancel(m *frame.BasicCancel) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) basicGet(m *frame.BasicGet) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) basicRecover(m *frame.BasicRecover) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) basicRecoverAsync(m *frame.BasicRecoverAsync) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) basicAck(m *frame.BasicAck) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) basicNack(m *frame.BasicNack) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

func (ch *channel) basicReject(m *frame.BasicReject) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

// awaitSettles waits until the channel's settles are applied.
func (ch *channel) awaitSettles(ctx context.Context) error { return nil }

// drainDeliveries stops deliveries for good, and waits until the open ones are settled or ctx ends. It does not hold turn.
func (c *connection) drainDeliveries(ctx context.Context) {}

// describeConsumers returns the channel's consumers. It is called from any goroutine, and does not hold turn.
func (ch *channel) describeConsumers() []status.AMQPConsumer { return nil }

// endConsuming is called once, after the channel's context has ended.
func (ch *channel) endConsuming() {}

// endConsuming is called once, after the connection's channels have ended.
func (c *connection) endConsuming() {}
