package driver

import (
	"strconv"

	"weida/broker/wire"
	"weida/broker/wire/foreign"
)

// The headers that carry what the protocols have in common. Every driver maps them to its own fields, both ways.
const (
	HeaderContentType     = foreign.HeaderContentType     // content-type
	HeaderContentEncoding = foreign.HeaderContentEncoding // content-encoding
	HeaderMessageID       = foreign.HeaderMessageID       // message-id
	HeaderCorrelationID   = foreign.HeaderCorrelationID   // correlation-id
	// HeaderKey is a Kafka record's key, a RabbitMQ routing key, or the subject of an AMQP 1.0 or JetStream message.
	HeaderKey = "weida-key"
)

// HeaderNames has the original name of each header that Pack renamed, as a URL query: x-trace-id=X-Trace-Id.
const HeaderNames = foreign.HeaderNames

// Field is a header of another broker, with a Name and a Value. The name may be any text, and may occur more than once.
type Field = foreign.Field

// Pack converts fields to weida's headers, in the same order. It renames those whose names are no valid keys. The error
// says that the headers exceed weida's limits.
func Pack(fields []Field) (wire.Headers, error) { return foreign.Pack(fields) }

// Unpack reverses Pack. Any publisher can set HeaderNames, so a sink must check the names, without regard to case.
func Unpack(h wire.Headers) []Field { return foreign.Unpack(h) }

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
