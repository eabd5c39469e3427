package client

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"weida/broker/wire"
)

// Message is a message to publish. Its body is Bytes, or is read from Body.
type Message struct {
	// Bytes is the body if Body is nil. It is copied, and must not exceed wire.InlineMax.
	Bytes []byte
	// Body is read before Send returns. If it is large and an io.Seeker, and the producer has an ID or the message has
	// an IdempotencyKey, it may be read again from the same offset until the message has its result.
	Body   io.Reader
	Length int64     // of Body, in bytes; if negative, Body is read to its end, at most wire.InlineMax bytes
	Want   wire.Want // the evidence to request; if zero, the producer's
	// Within is how long after its commit the message waits for the requested replicas, before it ends as below_request.
	// Zero means the node's default of 5 s. The maximum is a minute.
	Within time.Duration
	// Seq is the message's sequence; 0 means the producer's next one. Reuse a sequence only for a message that was refused
	// or indeterminate.
	Seq uint64
	// Headers are stored and delivered with the body. They are copied, with their keys in lower case.
	Headers wire.Headers
	// Delay is how long after its publish the message is first delivered. The maximum is ten years.
	Delay time.Duration
	// TTL is how long after its publish the message expires, unless the queue's ttl is shorter. Zero means only the
	// queue's. The maximum is ten years.
	TTL time.Duration
	// Low, if not 0, is sent in place of the producer's lowest unresolved sequence. The queue keeps recognizing repeats
	// of the sequences from Low on, also by a later producer of the id. It must not be above the message's sequence.
	Low uint64
	// Restored, if not nil, makes this a message from a backup. It is copied. That needs the role admin.
	Restored *wire.Restored
	// CopiedTo, of a restored dead message, has the rising uids of the targets that have it already. It needs
	// ProducerOptions.StopAtFailure.
	CopiedTo []uint64
	// Place, of a restored message, is its place in the history, or nil. It needs what CopiedTo needs.
	Place *wire.RestoredPlace
	// IdempotencyKey, if not empty, has 1 to 255 visible ASCII characters. While the queue remembers the key, it does not
	// store another message of this client with it. A repeat gets the first one's offset; one with another body or other
	// headers is refused with wire.KeyConflict. The client therefore sends the message again if its outcome is unknown.
	// The key raises a Want of accepted to stored:written.
	IdempotencyKey string
	// Priority orders the ready messages of a queue, the highest first. A priority above 0 is stored as a header.
	Priority uint8
	// Group names the message's group, in at most 255 bytes. It is stored as a header. A
	// queue without delivery.groupConcurrency refuses the message with wire.BadGroup, unless an exchange routes it there.
	Group string
	// RoutingKey selects the queues of a message to an exchange. It has at most 255 bytes, and is stored as a header.
	RoutingKey string
	// AllowUnroutable makes a message to an exchange ok if it matches no queue. It then has no copies and no evidence.
	AllowUnroutable bool
}

// within returns Within in milliseconds, clamped to what a frame can carry.
func (m *Message) within() uint64 {
	if m.Within <= 0 {
		return 0
	}
	return uint64(min(max(m.Within.Milliseconds(), 1), wire.WithinMax))
}

// large reports whether the body needs its own stream.
func (m *Message) large() bool { return m.Body != nil && m.Length > wire.InlineMax }

// smallBody returns a small body. One that comes from Body may be in *buf, whose memory is reused.
func (m *Message) smallBody(buf *[]byte) ([]byte, error) {
	if m.Body == nil {
		if len(m.Bytes) > wire.InlineMax {
			return nil, fmt.Errorf("client: Message.Bytes exceeds %d bytes; use Body and Length", wire.InlineMax)
		}
		return m.Bytes, nil
	}
	if m.Length >= 0 {
		*buf = slices.Grow((*buf)[:0], int(m.Length))[:m.Length]
		if _, err := io.ReadFull(m.Body, *buf); err != nil {
			return nil, fmt.Errorf("client: read the message's body: %w", noEOF(err))
		}
		return *buf, nil
	}
	b, err := io.ReadAll(io.LimitReader(m.Body, wire.InlineMax+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("client: read the message's body: %w", err)
	case len(b) > wire.InlineMax:
		return nil, fmt.Errorf("client: Message.Body exceeds %d bytes; set Length", wire.InlineMax)
	}
	return b, nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Outcome is how a publish ended.
type Outcome string

// The outcomes.
const (
	OK            Outcome = "ok"
	Refused       Outcome = "refused"       // definitely not stored
	BelowRequest  Outcome = "below_request" // stored, with weaker evidence than requested
	Indeterminate Outcome = "indeterminate" // may or may not be stored
	Partial       Outcome = "partial"       // stored in some queues of an exchange, and refused by the others
)

// Result describes how one publish ended.
type Result struct {
	Seq       uint64
	Outcome   Outcome
	Evidence  wire.Evidence // set if the outcome is ok or below_request
	Committed bool          // Offset and Term are known
	Offset    uint64
	Term      uint64
	Err       *wire.Error // nil if the outcome is ok
	Latency   time.Duration
	// Repeat says that the message has an IdempotencyKey and was stored before, perhaps by an attempt that the client made
	// by itself. Offset and Term are those of the first copy, and Evidence is what that has reached now.
	Repeat bool

	copies *[]wire.Copy // of a message to an exchange; a pointer keeps Result comparable
}
