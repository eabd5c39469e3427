package amqp

import (
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/clientlimit"
)

// This file applies the limits of the connection's Client resource.

// countConnection refuses a connection with the code and the first words of RabbitMQ's limit for a user.
func (c *connection) countConnection() error {
	limits := c.server.o.Limits.Of(c.caller().Who.Name)
	if no := limits.AddConnection(); no != nil {
		e := frame.ConnectionError(frame.NotAllowed, "connection refused for user '%s': user connection limit (%d) is "+
			"reached on this node (spec.limits.%s)", no.Client, no.Limit, no.Field)
		c.server.logClosed(c, e)
		return e
	}
	c.limits = limits
	return nil
}

// countConsumer closes only the channel, so that the connection's other consumers go on.
func (c *connection) countConsumer() error {
	if no := c.limits.AddConsumer(); no != nil {
		return frame.ChannelError(frame.ResourceError, "%v", no)
	}
	return nil
}

// awaitRates waits until the client may publish a message, before that takes any memory. Like RabbitMQ's flow control,
// it sends no connection.blocked, because some libraries close a connection that stays blocked.
func (pub *publishing) awaitRates(size int) error {
	limits, cost := pub.conn.limits, clientlimit.Message(int64(size))
	if limits.TryPublish(cost) {
		return nil
	}
	defer pub.conn.hold()()
	return limits.Publish(pub.ctx, cost)
}

// countCopies counts the copies of a routed message beyond the one that awaitRates has counted.
func (pub *publishing) countCopies(p *publication) {
	one := clientlimit.Message(int64(len(p.body) + len(p.properties)))
	pub.conn.limits.Charge(one.Times(p.routed.Copies() - 1))
}
