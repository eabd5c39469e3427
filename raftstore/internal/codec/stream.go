package codec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"weida/raftstore/internal/base"
	"weida/segment"
	"weida/wal"
)

// A transfer stream carries one large body or snapshot. Its head is one byte for the kind, then uvarints:
//
//	1  large body: group, from, to, term and sequence of the reference, length
//	2  snapshot: group, from, to, the sender's term, term and index of the snapshot, length
//	3  large body of which the receiver has kept a copy: as 1, with the copy's number before the length
//
// The stream itself is length bytes of content, followed by the content's digest (16 bytes). Kind 3 has no content.

// StreamKind says what a stream carries.
type StreamKind byte

// The kinds of streams. Numbers are never reused.
const (
	BodyStream     StreamKind = 1
	SnapshotStream StreamKind = 2
	KeptStream     StreamKind = 3
)

// StreamHead describes the content of a stream.
type StreamHead struct {
	Kind     StreamKind
	Group    segment.GroupID
	From, To base.ReplicaID
	Ref      segment.BodyRef // BodyStream and KeptStream
	Term     segment.Term    // SnapshotStream: the sender's term
	Mark     wal.Mark        // SnapshotStream: the snapshot's last entry
	Copy     uint64          // KeptStream
	Length   int64
}

const digestSize = len(segment.Digest{})

var errStreamHead = errors.New("raftstore: invalid stream head")

// Errors of StreamReader.
var (
	ErrStreamLength = errors.New("raftstore: stream is shorter or longer than its head says")
	ErrStreamDigest = errors.New("raftstore: stream content does not match its digest")
)

func (h *StreamHead) numbers() []uint64 {
	list := []uint64{uint64(h.Group), uint64(h.From), uint64(h.To)}
	if h.Kind == KeptStream {
		return append(list, uint64(h.Ref.Term), h.Ref.Seq, h.Copy, uint64(h.Length))
	}
	if h.Kind == BodyStream {
		return append(list, uint64(h.Ref.Term), h.Ref.Seq, uint64(h.Length))
	}
	return append(list, uint64(h.Term), uint64(h.Mark.Term), uint64(h.Mark.Index), uint64(h.Length))
}

// Encode returns the head as Transport.Stream takes it.
func (h *StreamHead) Encode() []byte {
	b := []byte{byte(h.Kind)}
	for _, v := range h.numbers() {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// ParseStreamHead decodes and validates a stream's head.
func ParseStreamHead(b []byte) (h StreamHead, err error) {
	bad := fmt.Errorf("%w: %d bytes", errStreamHead, len(b))
	if len(b) == 0 || len(b) > base.StreamHeadMax {
		return h, bad
	}
	h.Kind = StreamKind(b[0])
	if h.Kind < BodyStream || h.Kind > KeptStream {
		return h, fmt.Errorf("%w: kind %d", errStreamHead, b[0])
	}
	v := h.numbers()
	b, ok := uvarints(b[1:], v)
	if !ok {
		return h, bad
	}
	length := v[len(v)-1]
	h.Group, h.From, h.To, h.Length = segment.GroupID(v[0]), base.ReplicaID(v[1]), base.ReplicaID(v[2]), int64(length)
	ok = h.Group != 0 && h.From != 0 && h.To != 0 && h.From != h.To && length <= math.MaxInt64 && len(b) == 0
	if h.Kind == KeptStream {
		h.Copy = v[5]
	}
	if h.Kind != SnapshotStream {
		h.Ref = segment.BodyRef{Term: segment.Term(v[3]), Seq: v[4]}
		ok = ok && validRef(h.Ref) && h.Length > segment.InlineMax
	} else {
		h.Term, h.Mark = segment.Term(v[3]), wal.Mark{Term: segment.Term(v[4]), Index: segment.Index(v[5])}
		ok = ok && h.Term > 0 && h.Mark.Term > 0 && h.Mark.Term <= h.Term && h.Mark.Index > 0
	}
	if !ok {
		return h, bad
	}
	return h, nil
}

// StreamReader reads the content of a stream. It returns io.EOF only if the content is complete and matches its digest.
type StreamReader struct {
	r      io.Reader
	left   int64
	digest segment.Hasher
	sum    segment.Digest
	err    error
}

// NewStreamReader returns a reader for a stream whose head announced length bytes.
func NewStreamReader(r io.Reader, length int64) *StreamReader {
	return &StreamReader{r: r, left: length}
}

// Digest returns the digest of the content, once Read has returned io.EOF.
func (s *StreamReader) Digest() segment.Digest { return s.sum }

func (s *StreamReader) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	if s.left == 0 {
		s.err = s.end()
		return 0, s.err
	}
	n, err := s.r.Read(p[:min(int64(len(p)), s.left)])
	s.left -= int64(n)
	s.digest.Write(p[:n])
	switch {
	case errors.Is(err, io.EOF) && s.left > 0:
		s.err = ErrStreamLength
	case err != nil && !errors.Is(err, io.EOF):
		s.err = err
	}
	if n > 0 {
		return n, nil
	}
	return 0, s.err
}

// end verifies the digest and that the stream ends after it.
func (s *StreamReader) end() error {
	var b [digestSize + 1]byte
	switch n, err := io.ReadFull(s.r, b[:]); {
	case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF):
		return err
	case n != digestSize:
		return ErrStreamLength
	}
	copy(s.sum[:], b[:])
	if s.digest.Sum() != s.sum {
		return ErrStreamDigest
	}
	return io.EOF
}
