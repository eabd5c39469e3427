package archive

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
	// TTL is the message's own time to live; 0 if it has none. An earlier release gives the queue's if that is shorter.
	TTL time.Duration
	// Age is the time since the first publish. It is 0 unless the queue has a time to live, and from an earlier release.
	Age    time.Duration
	Origin Origin
	// Dead is why the message waited for the move to a dead-letter queue, as in the header wire.HeaderReason. It is ""
	// for any other message.
	Dead     string
	Attempts uint64 // of a dead message
}

// Origin says who wrote a message's header wire.HeaderOriginQueue.
type Origin uint8

// The values of Origin. A file holds their numbers.
const (
	OriginUnknown   Origin = iota // there is no such header, or the message comes from an earlier release
	OriginTrusted                 // a node or an admin
	OriginUntrusted               // any other producer
	originsEnd
)

// agedHead is the size of what a record of kindAged has before the properties of kindExtended.
const agedHead = 8 + 1

// propertiesHead is the size of the encoded properties without the headers.
const propertiesHead = 3*8 + 1 + 2

// deadReasons lists the values of Properties.Dead. A file holds the index.
var deadReasons = []string{"", wire.ReasonRejected, wire.ReasonMaxAttempts, wire.ReasonExpired, wire.ReasonMaxLength}

func (p *Properties) isZero() bool {
	return len(p.Headers) == 0 && p.Delay == 0 && p.TTL == 0 && p.Dead == "" && p.kind() == kindExtended
}

// kind returns the kind of record that can hold the properties.
func (p *Properties) kind() byte {
	if wire.HeadersAreLarge(p.Headers.Append(nil)) {
		return kindLarge
	}
	if p.Age != 0 || p.Origin != OriginUnknown {
		return kindAged
	}
	return kindExtended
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
	kind := p.kind()
	if kind != kindExtended {
		b = append(binary.BigEndian.AppendUint64(b, millisecondsOf(p.Age)), byte(p.Origin))
	}
	b = binary.BigEndian.AppendUint64(b, millisecondsOf(p.Delay))
	b = binary.BigEndian.AppendUint64(b, millisecondsOf(p.TTL))
	b = binary.BigEndian.AppendUint64(b, p.Attempts)
	b = append(b, byte(slices.Index(deadReasons, p.Dead)))
	headers := p.Headers.Append(nil)
	if kind == kindLarge {
		return append(binary.BigEndian.AppendUint32(b, uint32(len(headers))), headers...)
	}
	return append(binary.BigEndian.AppendUint16(b, uint16(len(headers))), headers...)
}

// millisecondsOf rounds up, so that no message is due or expires early.
func millisecondsOf(d time.Duration) uint64 {
	return (uint64(max(d, 0)) + uint64(time.Millisecond) - 1) / uint64(time.Millisecond)
}

// parseProperties decodes the properties at the start of b, and returns the rest of b. They do not alias b.
func parseProperties(kind byte, b []byte) (p Properties, rest []byte, err error) {
	var age uint64
	if kind != kindExtended && len(b) >= agedHead {
		age, p.Origin, b = binary.BigEndian.Uint64(b), Origin(b[8]), b[agedHead:]
	}
	head := propertiesHead
	if kind == kindLarge {
		head += 2
	}
	if len(b) < head {
		return p, nil, errors.New("they end early")
	}
	delay, ttl := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
	reason, length := int(b[24]), int(binary.BigEndian.Uint16(b[25:]))
	if kind == kindLarge {
		length = int(min(binary.BigEndian.Uint32(b[25:]), payloadMax))
	}
	switch rest = b[head:]; {
	case max(delay, ttl, age) > uint64(math.MaxInt64/time.Millisecond):
		return p, nil, errors.New("a time is out of range")
	case reason >= len(deadReasons) || p.Origin >= originsEnd:
		return p, nil, errors.New("the reason or the origin is unknown")
	case length > len(rest):
		return p, nil, errors.New("the headers end early")
	}
	p.Delay, p.TTL = time.Duration(delay)*time.Millisecond, time.Duration(ttl)*time.Millisecond
	p.Age = time.Duration(age) * time.Millisecond
	p.Dead, p.Attempts = deadReasons[reason], binary.BigEndian.Uint64(b[16:])
	p.Headers, err = wire.ParseHeaders(rest[:length])
	return p, rest[length:], err
}
