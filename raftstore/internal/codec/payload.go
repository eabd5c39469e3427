package codec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"weida/raftstore/internal/base"
	"weida/segment"
)

// A frame of the payload connection starts with one byte for its kind. Numbers are little-endian.
//
//	body     ref, digest, length (4 bytes), bytes
//	want     count (2 bytes), each: index, ref, length, digest, flags
//	settled  index, count (2 bytes), each: ref
//	absent   count (2 bytes), each: ref
//	kept     ref, digest, length (4 bytes), number of the copy
//	lacking  count (2 bytes), each: ref
//
// A frame that is too short, too long or has unknown flags is rejected as a whole.

// PayloadKind is the kind of a payload frame.
type PayloadKind uint8

// The kinds of payload frames. Numbers are never reused.
const (
	BodyFrame    PayloadKind = 1 // an inline body
	WantFrame    PayloadKind = 2 // a request for bodies
	SettledFrame PayloadKind = 3 // bodies that are settled, as of an index
	AbsentFrame  PayloadKind = 4 // bodies that the responder does not have
	KeptFrame    PayloadKind = 5 // an inline body of which the receiver has kept a copy
	LackingFrame PayloadKind = 6 // bodies of which the responder is sure to have no readable copy
)

const (
	// RefSize is the encoded size of a body reference.
	RefSize = 16

	bodyFrameHead  = 1 + RefSize + 16 + 4
	wantSize       = 8 + RefSize + 8 + 16 + 1
	wantFrameHead  = 1 + 2
	settleFrameLen = 1 + 8 + 2
	absentFrameLen = 1 + 2

	// RefsMax limits the references in one frame, and so the work that one request can cause.
	RefsMax = 512

	wantLarge  = 1 << 0 // the body has its own file
	wantLoose  = 1 << 1 // see Want.Loose
	wantSurvey = 1 << 2 // see Want.Survey
)

var (
	_ = [1]struct{}{}[(bodyFrameHead+segment.MediumMax)/base.MediumFrameMax] // a body and its head fit into a frame
	_ = [1]struct{}{}[(wantFrameHead+RefsMax*wantSize)/base.PayloadFrameMax]
)

var (
	le = binary.LittleEndian

	errPayload    = errors.New("raftstore: invalid payload frame")
	errBodyDigest = errors.New("raftstore: body does not match its digest")
)

// Want is a request for one body.
type Want struct {
	// Index is the index of the entry that names the body or, if Loose, of the snapshot that holds it.
	Index segment.Index
	Body  segment.Commit // of a loose inline body, only Ref is set
	// Loose means that a snapshot holds the body. A snapshot has no length or digest for an inline body.
	Loose bool
	// Survey asks for a LackingFrame where one applies. An AbsentFrame may also mean a failure that passes.
	Survey bool
}

// Payload is a decoded payload frame. Its kind determines which fields are set.
type Payload struct {
	Kind    PayloadKind
	Body    segment.Commit    // BodyFrame and KeptFrame
	Bytes   []byte            // BodyFrame; aliases the frame
	Frame   []byte            // the whole frame; the receiver sets it if its memory may be reused
	Copy    uint64            // KeptFrame
	Wants   []Want            // WantFrame
	Refs    []segment.BodyRef // SettledFrame, AbsentFrame and LackingFrame
	Settled segment.Index     // SettledFrame
}

// Size returns the encoded size of the frame's body or list.
func (p *Payload) Size() int64 {
	return int64(len(p.Bytes) + len(p.Wants)*wantSize + len(p.Refs)*RefSize)
}

// AppendBody appends the frame of an inline body. d must be the digest of body.
func AppendBody(dst []byte, ref segment.BodyRef, d segment.Digest, body []byte) []byte {
	if len(body) > segment.MediumMax {
		panic("bug: raftstore: a body frame with a large body")
	}
	dst = append(slices.Grow(dst, bodyFrameHead+len(body)), byte(BodyFrame))
	dst = appendRef(dst, ref)
	dst = append(dst, d[:]...)
	dst = le.AppendUint32(dst, uint32(len(body)))
	return append(dst, body...)
}

// EncodeKept returns a frame that names the receiver's copy of an inline body.
func EncodeKept(body segment.Commit, number uint64) []byte {
	dst := appendRef(append(make([]byte, 0, bodyFrameHead+8), byte(KeptFrame)), body.Ref)
	return le.AppendUint64(le.AppendUint32(append(dst, body.Digest[:]...), uint32(body.Length)), number)
}

// EncodeWants returns a frame that requests up to RefsMax bodies.
func EncodeWants(list []Want) []byte {
	dst := appendCount([]byte{byte(WantFrame)}, len(list))
	for i := range list {
		w := &list[i]
		dst = le.AppendUint64(dst, uint64(w.Index))
		dst = appendRef(dst, w.Body.Ref)
		dst = le.AppendUint64(dst, uint64(w.Body.Length))
		dst = append(dst, w.Body.Digest[:]...)
		var flags byte
		if w.Body.Large {
			flags |= wantLarge
		}
		if w.Loose {
			flags |= wantLoose
		}
		if w.Survey {
			flags |= wantSurvey
		}
		dst = append(dst, flags)
	}
	return dst
}

// EncodeSettled returns a frame that reports up to RefsMax bodies as settled at or before index at.
func EncodeSettled(at segment.Index, refs []segment.BodyRef) []byte {
	return appendRefs(le.AppendUint64([]byte{byte(SettledFrame)}, uint64(at)), refs)
}

// EncodeAbsent returns a frame that reports up to RefsMax bodies as absent.
func EncodeAbsent(refs []segment.BodyRef) []byte { return appendRefs([]byte{byte(AbsentFrame)}, refs) }

// EncodeLacking returns a frame that reports up to RefsMax bodies as missing or corrupt.
func EncodeLacking(refs []segment.BodyRef) []byte {
	return appendRefs([]byte{byte(LackingFrame)}, refs)
}

func appendRefs(dst []byte, refs []segment.BodyRef) []byte {
	dst = appendCount(dst, len(refs))
	for _, r := range refs {
		dst = appendRef(dst, r)
	}
	return dst
}

func appendCount(dst []byte, n int) []byte {
	if n == 0 || n > RefsMax {
		panic(fmt.Sprintf("bug: raftstore: payload frame with %d references", n))
	}
	return le.AppendUint16(dst, uint16(n))
}

func appendRef(dst []byte, r segment.BodyRef) []byte {
	dst = le.AppendUint64(dst, uint64(r.Term))
	return le.AppendUint64(dst, r.Seq)
}

func getRef(b []byte) segment.BodyRef {
	return segment.BodyRef{Term: segment.Term(le.Uint64(b)), Seq: le.Uint64(b[8:])}
}

// ParsePayload decodes a payload frame and verifies the digest of a body.
func ParsePayload(b []byte) (p Payload, err error) {
	if len(b) == 0 || len(b) > base.MediumFrameMax {
		return p, fmt.Errorf("%w: %d bytes", errPayload, len(b))
	}
	p.Kind = PayloadKind(b[0])
	switch p.Kind {
	case BodyFrame, KeptFrame:
		err = p.decodeBody(b)
	case WantFrame:
		err = p.decodeWants(b[1:])
	case SettledFrame:
		if len(b) < settleFrameLen {
			return p, fmt.Errorf("%w: settled, %d bytes", errPayload, len(b))
		}
		if p.Settled = segment.Index(le.Uint64(b[1:])); p.Settled == 0 {
			return p, fmt.Errorf("%w: settled at index 0", errPayload)
		}
		err = p.decodeRefs(b[9:])
	case AbsentFrame, LackingFrame:
		err = p.decodeRefs(b[1:])
	default:
		err = fmt.Errorf("%w: kind %d", errPayload, p.Kind)
	}
	return p, err
}

func (p *Payload) decodeBody(b []byte) error {
	if len(b) < bodyFrameHead {
		return fmt.Errorf("%w: body, %d bytes", errPayload, len(b))
	}
	p.Body.Ref = getRef(b[1:])
	copy(p.Body.Digest[:], b[1+RefSize:])
	n := int64(le.Uint32(b[1+RefSize+16:]))
	sent := n
	if p.Kind == KeptFrame {
		sent = 8
	}
	if n > segment.MediumMax || sent != int64(len(b)-bodyFrameHead) || !validRef(p.Body.Ref) {
		return fmt.Errorf("%w: body %v of %d bytes in %d", errPayload, p.Body.Ref, n, len(b))
	}
	if p.Kind == KeptFrame {
		p.Body.Length, p.Copy = n, le.Uint64(b[bodyFrameHead:])
		return nil
	}
	p.Body.Length, p.Bytes = n, b[bodyFrameHead:]
	if segment.DigestOf(p.Bytes) != p.Body.Digest {
		return fmt.Errorf("%w: body %v", errBodyDigest, p.Body.Ref)
	}
	return nil
}

func (p *Payload) decodeWants(b []byte) error {
	b, n, err := takeCount(b, wantSize)
	if err != nil {
		return err
	}
	p.Wants = make([]Want, 0, n)
	for ; len(b) > 0; b = b[wantSize:] {
		w := Want{Index: segment.Index(le.Uint64(b)), Body: segment.Commit{Ref: getRef(b[8:])}}
		length, flags := le.Uint64(b[24:]), b[48]
		copy(w.Body.Digest[:], b[32:48])
		w.Body.Large, w.Loose = flags&wantLarge != 0, flags&wantLoose != 0
		w.Body.Length, w.Survey = int64(length), flags&wantSurvey != 0
		if w.Index == 0 || flags > wantLarge|wantLoose|wantSurvey || length > math.MaxInt64 || !validRef(w.Body.Ref) {
			return fmt.Errorf("%w: want %v", errPayload, w.Body.Ref)
		}
		p.Wants = append(p.Wants, w)
	}
	return nil
}

func (p *Payload) decodeRefs(b []byte) error {
	b, n, err := takeCount(b, RefSize)
	if err != nil {
		return err
	}
	p.Refs = make([]segment.BodyRef, 0, n)
	for ; len(b) > 0; b = b[RefSize:] {
		r := getRef(b)
		if !validRef(r) {
			return fmt.Errorf("%w: ref %v", errPayload, r)
		}
		p.Refs = append(p.Refs, r)
	}
	return nil
}

// takeCount reads the count of a list whose elements, of size bytes each, must fill the rest of b exactly.
func takeCount(b []byte, size int) (rest []byte, n int, err error) {
	if len(b) < 2 {
		return nil, 0, fmt.Errorf("%w: no count", errPayload)
	}
	n = int(le.Uint16(b))
	if n == 0 || n > RefsMax || n*size != len(b)-2 {
		return nil, 0, fmt.Errorf("%w: count %d in %d bytes", errPayload, n, len(b))
	}
	return b[2:], n, nil
}

func validRef(r segment.BodyRef) bool { return r.Term > 0 && r.Seq > 0 }
