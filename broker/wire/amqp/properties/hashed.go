package properties

import (
	"strconv"

	"weida/broker/wire"
	"weida/broker/wire/routing"
)

// hashedProperty returns one of routing.HashProperties as an AMQP consumer would get it, whichever protocol the message
// came by.
func hashedProperty(h wire.Headers, name string) (value string, ok bool) {
	switch p, _ := parse(Append(nil, h)); {
	case name == routing.CorrelationID:
		value = p.CorrelationID
	case name == routing.MessageID:
		value = p.MessageID
	case p.Timestamp != 0:
		value = strconv.FormatUint(p.Timestamp, 10)
	}
	return value, value != ""
}
