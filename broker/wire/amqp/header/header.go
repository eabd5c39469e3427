// Package header names the headers that stand for the parts of a RabbitMQ message. Package foreign names those that all
// protocols have. It is apart from package rabbitspec because the Go client links it.
package header

// The headers of the properties.
const (
	ReplyTo    = "reply-to"
	Type       = "amqp-type"
	AppID      = "amqp-app-id"
	Timestamp  = "amqp-timestamp"
	Priority   = "amqp-priority"
	Expiration = "amqp-expiration"
	UserID     = "amqp-user-id"
)

// GroupEntry is the entry of a header table that names the message's group.
const GroupEntry = "x-weida-group"

// Identify is the argument with which a passive queue.declare asks weida for the queue's id instead of its name.
// Its value selects an origin of a restored history: 0 is the latest, 1 the one before it, and so on.
const Identify = "x-weida-identify"

// IdentityFormat is that id. It has the queue's uid and the time of its creation. For a restored history, the uid of
// that origin and the end of its backup follow; otherwise two zeros. The offset of the next message is last.
const IdentityFormat = "%d-%d %d-%d %d"
