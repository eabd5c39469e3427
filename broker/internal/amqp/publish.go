package amqp

import (
	"context"

	"weida/broker/internal/amqp/frame"
)

type (
	serverPublishing     struct{}
	accountPublishing    struct{}
	connectionPublishing struct{}
	publishing           struct{}
)

func (ch *channel) confirmSelect(m *frame.ConfirmSelect) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

// publish handles a complete message, and owns its arguments. The properties are encoded and not checked yet.
func (ch *channel) publish(m *frame.BasicPublish, properties, body []byte) error {
	return frame.ConnectionError(frame.NotImplemented, "%s is not supported", m.ID())
}

// awaitPublishes waits until the channel's publishes have their outcomes, and their confirms are sent.
func (ch *channel) awaitPublishes(ctx context.Context) error { return nil }

// endPublishing is called before the account's client is closed.
func (a *account) endPublishing() {}

// endPublishing is called once, after the channel's context has ended.
func (ch *channel) endPublishing() {}

// endPublishing is called once, after the connection's channels have ended.
func (c *connection) endPublishing() {}
