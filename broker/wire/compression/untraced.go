package compression

import (
	"bytes"
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// IsTraceHeader reports whether tracing libraries set a header anew for each attempt to publish. Queues remember
// digests that leave these headers out, so a change of the list makes them refuse some repeats during an upgrade.
func IsTraceHeader(key []byte) bool {
	switch string(key) {
	case "traceparent", "tracestate", "baggage", "b3", "uber-trace-id", "sentry-trace", "x-amzn-trace-id":
		return true
	}
	return bytes.HasPrefix(key, []byte("x-b3-")) || bytes.HasPrefix(key, []byte("x-datadog-"))
}

// UntracedHasher computes Digests.Untraced of a body that arrives in pieces. The sum of a nil one is zero.
type UntracedHasher struct{ hash xxh3.Hasher }

// NewUntracedHasher takes a message's encoded headers. It returns nil if none of them is a trace header.
func NewUntracedHasher(headers []byte) *UntracedHasher {
	var h *UntracedHasher
	for rest := headers; len(rest) > 0; {
		key, afterKey := cutText(rest)
		_, next := cutText(afterKey)
		switch traces := IsTraceHeader(key); {
		case traces && h == nil:
			h = new(UntracedHasher)
			h.Add(headers[:len(headers)-len(rest)])
		case !traces:
			h.Add(rest[:len(rest)-len(next)])
		}
		rest = next
	}
	return h
}

// cutText returns the key or value at the start of b, and what follows it. Both are empty if b is malformed.
func cutText(b []byte) (text, rest []byte) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n > uint64(len(b)-size) {
		return nil, nil
	}
	return b[size:][:n], b[size:][n:]
}

// Add takes the next piece of the body.
func (h *UntracedHasher) Add(b []byte) {
	if h != nil {
		_, _ = h.hash.Write(b) // a hash never fails
	}
}

// Sum returns the digest.
func (h *UntracedHasher) Sum() (digest [16]byte) {
	if h != nil {
		digest = h.hash.Sum128().Bytes()
	}
	return digest
}
