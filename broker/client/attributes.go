package client

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"weida/broker/wire"
)

// attributes are the rarely used fields of a message, as a frame carries them. Its methods accept nil.
type attributes struct {
	headers         []byte
	delay, ttl, low uint64
	restored        *wire.Restored
	place           *wire.RestoredPlace
	copiedTo        []uint64
	codec           wire.Codec
	originalLength  uint64
	key             string
	allowUnroutable bool
	grouped         bool
}

// attributesOf validates and copies m's attributes. It returns nil if m has none.
func (p *Producer) attributesOf(m *Message) (_ *attributes, err error) {
	if len(m.Headers) == 0 && m.Delay == 0 && m.TTL == 0 && m.Low == 0 && m.Restored == nil && m.IdempotencyKey == "" &&
		m.Priority == 0 && m.Group == "" && m.RoutingKey == "" && !m.AllowUnroutable {
		return nil, nil
	}
	headers, err := p.headersOf(m)
	if err != nil {
		return nil, err
	}
	a := &attributes{headers: headers, low: m.Low, key: m.IdempotencyKey, allowUnroutable: m.AllowUnroutable}
	a.grouped = m.Group != "" && !p.exchange
	if a.delay, err = millisUpTo("delay", m.Delay, longTimeMax); err != nil {
		return nil, err
	}
	if a.ttl, err = millisUpTo("ttl", m.TTL, longTimeMax); err != nil {
		return nil, err
	}
	if a.low > wire.InstanceMax {
		return nil, &wire.Error{Code: wire.BadSequence, Detail: "Low is above every sequence"}
	}
	if a.key != "" {
		if err := wire.CheckIdempotencyKey(a.key); err != nil {
			return nil, err
		}
	}
	if m.Restored != nil {
		if len(m.CopiedTo) > 0 &&
			(!p.queueStops() || len(m.CopiedTo) > wire.CopiedToMax || slices.Max(m.CopiedTo) > wire.InstanceMax) {
			return nil, outOfRange("CopiedTo is out of range, or lacks StopAtFailure")
		}
		if m.Place != nil {
			if !p.queueStops() || max(m.Place.Offset, m.Place.Time) > wire.InstanceMax {
				return nil, outOfRange("Place is out of range, or lacks StopAtFailure")
			}
			a.place = new(*m.Place)
		}
		a.restored, a.copiedTo = new(*m.Restored), slices.Clone(m.CopiedTo)
		return a, checkRestored(a.restored)
	}
	return a, nil
}

// headersOf returns the encoded headers of m, with those of its priority, its group and its routing key.
func (p *Producer) headersOf(m *Message) ([]byte, error) {
	headers := m.Headers.Lower()
	switch {
	case len(m.RoutingKey) > wire.RoutingKeyMax:
		return nil, &wire.Error{Code: wire.BadRoutingKey, Detail: fmt.Sprintf("It has %d bytes", len(m.RoutingKey))}
	case p.exchange:
		headers = headers.With(wire.HeaderRoutingKey, m.RoutingKey)
	case m.RoutingKey != "":
		return nil, &wire.Error{Code: wire.BadRoutingKey, Detail: "The message goes to a queue"}
	}
	if m.Priority > 0 {
		headers = headers.With(wire.HeaderPriority, strconv.Itoa(int(m.Priority)))
	}
	if m.Group != "" {
		if err := wire.CheckGroupLength(len(m.Group)); err != nil {
			return nil, err
		}
		headers = headers.With(wire.HeaderGroup, m.Group)
	}
	encoded, refused := headers.Encode()
	if refused != nil {
		return nil, refused
	}
	return encoded, nil
}

// size returns the bytes of the headers.
func (a *attributes) size() int64 {
	if a == nil {
		return 0
	}
	return int64(len(a.headers))
}

func (a *attributes) keyed() bool { return a != nil && a.key != "" }

// compressed returns the attributes for the compressed form of a body of n bytes.
func (a *attributes) compressed(codec wire.Codec, n int64) *attributes {
	if a == nil {
		a = new(attributes)
	}
	a.codec, a.originalLength = codec, uint64(n)
	return a
}

func (a *attributes) apply(f *wire.Publish) {
	if a == nil {
		return
	}
	f.Headers, f.Delay, f.TTL, f.Restored = a.headers, a.delay, a.ttl, a.restored
	f.Codec, f.OriginalLength, f.Key, f.Grouped = a.codec, a.originalLength, a.key, a.grouped
	if f.CopiedTo, f.Place = a.copiedTo, a.place; a.low > 0 {
		f.Low = a.low
	}
}

// checkRestored refuses what no frame can carry.
func checkRestored(r *wire.Restored) error {
	if max(r.Age, r.Attempts) > wire.InstanceMax || len(r.Dead) > wire.IDMax {
		return outOfRange("The age, the attempts or the reason of a restored message is out of range")
	}
	return nil
}

const (
	durationMax = wire.DurationMax * time.Millisecond
	longTimeMax = wire.LongTimeMaxMS * time.Millisecond
)

// millis returns d in milliseconds, rounded up, or refuses it with wire.OutOfRange.
func millis(what string, d time.Duration) (uint64, error) { return millisUpTo(what, d, durationMax) }

func millisUpTo(what string, d, most time.Duration) (uint64, error) {
	if d < 0 || d > most {
		return 0, outOfRange("The %s is %v; it must be from 0 to %.0f days", what, d, most.Hours()/24)
	}
	return uint64((d + time.Millisecond - 1) / time.Millisecond), nil
}

// duration converts a frame's milliseconds.
func duration(ms uint64) time.Duration {
	const most = uint64(1<<63-1) / uint64(time.Millisecond)
	return time.Duration(min(ms, most)) * time.Millisecond
}

func outOfRange(format string, args ...any) error {
	return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(format, args...)}
}
