package driver

import (
	"strconv"

	"weida/broker/wire"
)

// The headers that carry what the protocols have in common. Every driver maps them to its own fields, both ways.
const (
	HeaderContentType     = "content-type"
	HeaderContentEncoding = "content-encoding"
	HeaderMessageID       = "message-id"
	HeaderCorrelationID   = "correlation-id"
	// HeaderKey is a Kafka record's key, a RabbitMQ routing key, or the subject of an AMQP 1.0 or JetStream message.
	HeaderKey = "weida-key"
)

// WithPriority returns a source's headers with the priority that the other broker gave the message. It returns them
// unchanged if they have weida's header already, or no space for it.
func WithPriority(h wire.Headers, priority uint8) wire.Headers {
	if priority == 0 || h.Get(wire.HeaderPriority) != "" {
		return h
	}
	with := h.With(wire.HeaderPriority, strconv.Itoa(int(priority)))
	if with.Validate() != nil {
		return h
	}
	return with
}
