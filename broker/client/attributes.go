package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"weida/broker/wire"
	"weida/internal/cluster/feature"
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
func (p *Producer) attributesOf(ctx context.Context, m *Message) (_ *attributes, err error) {
	if len(m.Headers) == 0 && m.Delay == 0 && m.TTL == 0 && m.Low == 0 && m.Restored == nil && m.IdempotencyKey == "" &&
		m.Priority == 0 && m.Group == "" && m.RoutingKey == "" && !m.AllowUnroutable {
		return nil, nil
	}
	headers, err := p.headersOf(ctx, m)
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
		if err := p.c.requireKeys(ctx, p.queue, a.key, p.o.Patience); err != nil {
			return nil, err
		}
	}
	if m.Restored != nil {
		if len(m.CopiedTo) > 0 &&
			(!p.queueStops || len(m.CopiedTo) > wire.CopiedToMax || slices.Max(m.CopiedTo) > wire.InstanceMax) {
			return nil, outOfRange("CopiedTo is out of range, or lacks StopAtFailure or cluster version %d",
				feature.RestoredCopies)
		}
		if m.Place != nil {
			if !p.queueStops || max(m.Place.Offset, m.Place.Time) > wire.InstanceMax {
				return nil, outOfRange("Place is out of range, or lacks StopAtFailure or cluster version %d", feature.History)
			}
			a.place = new(*m.Place)
		}
		a.restored, a.copiedTo = new(*m.Restored), slices.Clone(m.CopiedTo)
		return a, p.c.requireRestore(ctx, p.queue, a.restored, p.o.Patience)
	}
	if a.delay > 0 || a.ttl > 0 {
		err = p.c.requireVersion(ctx, p.queue, wire.DeliveryVersion, p.o.Patience)
	}
	return a, err
}

// headersOf returns the encoded headers of m, with those of its priority, its group and its routing key.
func (p *Producer) headersOf(ctx context.Context, m *Message) ([]byte, error) {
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
		if err := p.requirePriority(ctx, m.Priority); err != nil {
			return nil, err
		}
		headers = headers.With(wire.HeaderPriority, strconv.Itoa(int(m.Priority)))
	}
	if m.Group != "" {
		if err := p.requireGroup(ctx, m.Group); err != nil {
			return nil, err
		}
		headers = headers.With(wire.HeaderGroup, m.Group)
	}
	encoded, refused := headers.Encode()
	if refused != nil {
		return nil, refused
	}
	if wire.HeadersAreLarge(encoded) {
		return encoded, p.c.requireLargeHeaders(ctx, p.queue, len(encoded), p.o.Patience)
	}
	return encoded, nil
}

// requirePriority refuses a priority that the cluster does not have yet.
func (p *Producer) requirePriority(ctx context.Context, priority uint8) error {
	if priority <= wire.PriorityMax {
		return p.c.requireVersion(ctx, p.queue, wire.MaintenanceVersion, p.o.Patience)
	}
	err := p.c.requireVersion(ctx, p.queue, feature.RaisedLimits, p.o.Patience)
	if hasCode(err, wire.NeedsUpgrade) {
		return outOfRange("The priority is %d; it must be from 0 to %d below cluster version %d", priority,
			wire.PriorityMax, feature.RaisedLimits)
	}
	return err
}

// requireGroup refuses a name that is too long, and a cluster that would ignore the group.
func (p *Producer) requireGroup(ctx context.Context, name string) error {
	if err := wire.CheckGroupLength(len(name)); err != nil {
		return err
	}
	return p.c.requireFor(ctx, "a group", p.queue, feature.MessageGroups, p.o.Patience)
}

// requireLargeHeaders refuses headers of a size unless every node knows large ones. An older node would end the stream.
func (c *Client) requireLargeHeaders(ctx context.Context, queue string, size int, patience time.Duration) error {
	err := c.requireVersion(ctx, queue, feature.LargeHeaders, patience)
	if hasCode(err, wire.NeedsUpgrade) {
		return &wire.Error{Code: wire.HeadersTooLarge, Detail: fmt.Sprintf(
			"They have %d bytes; the limit is %d below cluster version %d", size, wire.HeaderBytesMax, feature.LargeHeaders)}
	}
	return err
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

// requireRestore refuses what no frame can carry, and a cluster below wire.MaintenanceVersion.
func (c *Client) requireRestore(ctx context.Context, queue string, r *wire.Restored, patience time.Duration) error {
	if max(r.Age, r.Attempts) > wire.InstanceMax || len(r.Dead) > wire.IDMax {
		return outOfRange("The age, the attempts or the reason of a restored message is out of range")
	}
	return c.requireVersion(ctx, queue, wire.MaintenanceVersion, patience)
}

// requireKeys refuses an invalid idempotency key, and a cluster that does not know keys.
func (c *Client) requireKeys(ctx context.Context, queue, key string, patience time.Duration) error {
	if err := wire.CheckIdempotencyKey(key); err != nil {
		return err
	}
	return c.requireFor(ctx, "an idempotency key", queue, wire.MaintenanceVersion, patience)
}

const (
	durationMax = wire.DurationMax * time.Millisecond
	longTimeMax = feature.LongTimeMaxMS * time.Millisecond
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
