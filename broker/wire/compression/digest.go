package compression

import "github.com/zeebo/xxh3"

// Digests identify the original of a compressed body. The first two are equal for a message without headers.
type Digests struct {
	Body    [16]byte // consumers get this one
	Message [16]byte // of the encoded headers and then the body; duplicate detection compares this one
	// Untraced is the Message digest that the message would have without its trace headers. It is zero if it has none.
	Untraced [16]byte
}

// hasher computes the Digests of a body that arrives in pieces.
type hasher struct {
	body     xxh3.Hasher
	message  *xxh3.Hasher // nil without headers
	untraced *UntracedHasher
}

func (h *hasher) begin(headers []byte) {
	if len(headers) > 0 {
		h.message, h.untraced = xxh3.New(), NewUntracedHasher(headers)
		_, _ = h.message.Write(headers) // a hash never fails
	}
}

// Write implements io.Writer.
func (h *hasher) Write(b []byte) (int, error) {
	if h.message != nil {
		_, _ = h.message.Write(b) // a hash never fails
	}
	h.untraced.Add(b)
	return h.body.Write(b)
}

func (h *hasher) sum() Digests {
	body := h.body.Sum128().Bytes()
	if h.message == nil {
		return Digests{Body: body, Message: body}
	}
	return Digests{body, h.message.Sum128().Bytes(), h.untraced.Sum()}
}

// DigestOf returns the digest of the original that a whole compressed body states.
func DigestOf(compressed []byte) (digest [16]byte) {
	copy(digest[:], compressed[max(len(compressed)-digestSize, 0):])
	return digest
}
