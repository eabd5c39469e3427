package properties

import (
	"bytes"

	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/foreign"
)

// UserID returns the property user-id that an AMQP consumer gets for a message with these encoded headers, or "".
func UserID(encoded []byte) string {
	has := func(key string) bool { return bytes.Contains(encoded, []byte(key)) }
	if !has(header.UserID) && !has(wire.HeaderAMQPProperties) && !has(foreign.HeaderNames) {
		return ""
	}
	h, _ := wire.ParseHeaders(encoded) // invalid headers are refused elsewhere
	p, _ := parse(Append(nil, h))
	return p.UserID
}
