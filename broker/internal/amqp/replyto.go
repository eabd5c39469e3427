package amqp

import "weida/broker/internal/amqp/frame"

// replyToName is the name with which a client asks for direct reply-to.
const replyToName = "amq.rabbitmq.reply-to"

// publishQueue returns the queue that a routing key of the default exchange names, and whether the key is an address
// of direct reply-to.
func (ch *channel) publishQueue(routingKey string) (queue string, reply bool) {
	return ch.conn.prefix + routingKey, false
}

// replyAddress returns what a message carries in place of replyToName.
func (ch *channel) replyAddress(replyTo string) (string, error) {
	return "", frame.ChannelError(frame.PreconditionFailed, "the channel has no consumer on %s", replyTo)
}

// isStandardExchange reports whether clients expect an exchange to exist without a declare.
func isStandardExchange(name string) bool {
	return name == "amq.direct" || name == "amq.fanout" || name == "amq.topic"
}
