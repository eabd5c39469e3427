package client

import (
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
)

// ExpandHeaders makes the headers of a message from an AMQP 0-9-1 publisher readable. It adds a header of text for each
// property in wire.HeaderAMQPProperties, such as correlation-id and reply-to, and for each entry of its header table.
// It returns the headers of any other message unchanged.
func ExpandHeaders(h wire.Headers) wire.Headers { return properties.Expand(h) }

// HasHeaders reports whether ExpandHeaders would give a message each wanted header, if their number had no limit. Case
// does not matter in a key.
func HasHeaders(h, wanted wire.Headers) bool { return properties.HasAll(h, wanted) }
