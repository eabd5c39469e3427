package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"weida/broker/wire"
)

// Properties are what a message has beside its body. The times are what was left of them when the message was copied.
type Properties struct {
	Headers wire.Headers
	Delay   time.Duration // 0 if the message was due
	TTL     time.Duration // 0 if it does not expire
	// Dead is why the message waited for the move to a dead-letter queue, as in the header wire.HeaderReason. It is ""
	// for any other message.
	Dead     string
	Attempts uint64 // of a dead message
}

// propertiesHead is the size of the encoded properties without the headers.
const propertiesHead = 3*8 + 1 + 2

// deadReasons lists the values of Properties.Dead. A file holds the index.
var deadReasons = []string{"", wire.ReasonRejected, wire.ReasonMaxAttempts, wire.ReasonExpired}

func (p *Properties) isZero() bool {
	return len(p.Headers) == 0 && p.Delay == 0 && p.TTL == 0 && p.Dead == ""
}

// validate refuses what parseProperties would refuse.
func (p *Properties) validate() error {
	if !slices.Contains(deadReasons, p.Dead) {
		return fmt.Errorf("the reason %q of a dead message is unknown", p.Dead)
	}
	return p.Headers.Validate()
}

// append encodes valid properties.
func (p *Properties) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, millisecondsOf(p.Delay))
	b = binary.BigEndian.AppendUint64(b, millisecondsOf(p.TTL))
	b = binary.BigEndian.AppendUint64(b, p.Attempts)
	b = append(b, byte(slices.Index(deadReasons, p.Dead)), 0, 0)
	start := len(b)
	b = p.Headers.Append(b)
	binary.BigEndian.PutUint16(b[start-2:], uint16(len(b)-start))
	return b
}

// millisecondsOf rounds up, so that no message is due or expires early.
func millisecondsOf(d time.Duration) uint64 {
	return (uint64(max(d, 0)) + uint64(time.Millisecond) - 1) / uint64(time.Millisecond)
}

// parseProperties decodes the properties at the start of b, and returns the rest of b. They do not alias b.
func parseProperties(b []byte) (p Properties, rest []byte, err error) {
	if len(b) < propertiesHead {
		return p, nil, errors.New("they end early")
	}
	delay, ttl := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
	reason, length := int(b[24]), int(binary.BigEndian.Uint16(b[25:]))
	switch rest = b[propertiesHead:]; {
	case max(delay, ttl) > uint64(math.MaxInt64/time.Millisecond):
		return p, nil, errors.New("a time is out of range")
	case reason >= len(deadReasons):
		return p, nil, errors.New("the reason is unknown")
	case length > len(rest):
		return p, nil, errors.New("the headers end early")
	}
	p.Delay, p.TTL = time.Duration(delay)*time.Millisecond, time.Duration(ttl)*time.Millisecond
	p.Dead, p.Attempts = deadReasons[reason], binary.BigEndian.Uint64(b[16:])
	p.Headers, err = wire.ParseHeaders(rest[:length])
	return p, rest[length:], err
}
