package driver

// The headers that carry what the protocols have in common. Every driver maps them to its own fields, both ways.
const (
	HeaderContentType     = "content-type"
	HeaderContentEncoding = "content-encoding"
	HeaderMessageID       = "message-id"
	HeaderCorrelationID   = "correlation-id"
	// HeaderKey is a Kafka record's key, a RabbitMQ routing key, or the subject of an AMQP 1.0 or JetStream message.
	HeaderKey = "weida-key"
)
