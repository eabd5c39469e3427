package codec

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/fixture"
	"weida/segment"
)

func samplePayloads() [][]byte {
	body := bytes.Repeat([]byte("b"), 100)
	large := segment.Commit{Ref: fixture.Ref(3, 9), Length: 1 << 30, Digest: segment.Digest{1, 2}, Large: true}
	return [][]byte{
		AppendBody(nil, fixture.Ref(2, 7), segment.DigestOf(body), body),
		AppendBody(nil, fixture.Ref(2, 8), segment.DigestOf(nil), nil),
		EncodeWants([]Want{
			{Index: 5, Body: segment.Commit{Ref: fixture.Ref(2, 7), Length: 100, Digest: segment.DigestOf(body)}},
			{Index: 6, Body: large},
			{Index: 7, Body: segment.Commit{Ref: fixture.Ref(2, 8)}, Loose: true},
		}),
		EncodeSettled(12, []segment.BodyRef{{Term: 2, Seq: 7}, {Term: 3, Seq: 1}}),
		EncodeAbsent([]segment.BodyRef{{Term: 2, Seq: 7}}),
		EncodeKept(segment.Commit{Ref: segment.BodyRef{Term: 3, Seq: 1}, Length: 70_000}, 9),
		EncodeWants([]Want{{Index: 6, Body: large, Survey: true}}),
		EncodeLacking([]segment.BodyRef{{Term: 2, Seq: 7}}),
	}
}

// encode returns the frame that decodes to p.
func (p *Payload) encode() []byte {
	switch p.Kind {
	case BodyFrame:
		return AppendBody(nil, p.Body.Ref, p.Body.Digest, p.Bytes)
	case KeptFrame:
		return EncodeKept(p.Body, p.Copy)
	case WantFrame:
		return EncodeWants(p.Wants)
	case SettledFrame:
		return EncodeSettled(p.Settled, p.Refs)
	case LackingFrame:
		return EncodeLacking(p.Refs)
	case AbsentFrame:
		return EncodeAbsent(p.Refs)
	}
	return nil
}

func TestPayloadRoundTrip(t *testing.T) {
	for _, b := range samplePayloads() {
		p, err := ParsePayload(b)
		if err != nil {
			t.Fatalf("%x: %v", b[:20], err)
		}
		if !bytes.Equal(p.encode(), b) {
			t.Fatalf("%+v does not encode to itself", p)
		}
		if again, _ := ParsePayload(p.encode()); !reflect.DeepEqual(p, again) {
			t.Fatalf("%+v is not %+v", p, again)
		}
	}
	p, _ := ParsePayload(samplePayloads()[2])
	if !p.Wants[1].Body.Large || p.Wants[1].Body.Length != 1<<30 || !p.Wants[2].Loose || p.Wants[0].Loose {
		t.Fatalf("wants %+v", p.Wants)
	}
}

// A frame with a missing or extra byte is rejected. A changed byte in a body fails the digest.
func TestPayloadStrict(t *testing.T) {
	for _, b := range samplePayloads() {
		for n := range b {
			if _, err := ParsePayload(b[:n]); !errors.Is(err, errPayload) {
				t.Fatalf("kind %d cut to %d bytes: %v", b[0], n, err)
			}
		}
		if _, err := ParsePayload(append(bytes.Clone(b), 0)); !errors.Is(err, errPayload) {
			t.Fatalf("kind %d and a byte more: %v", b[0], err)
		}
	}
	bad := samplePayloads()[0]
	bad[len(bad)-1] ^= 1
	if p, err := ParsePayload(bad); !errors.Is(err, errBodyDigest) || p.Body.Ref != fixture.Ref(2, 7) {
		t.Fatalf("damaged body: %v", err)
	}
	for _, b := range [][]byte{
		nil,
		{0},
		{9},
		make([]byte, base.PayloadFrameMax+1),
		EncodeSettled(0, []segment.BodyRef{{Term: 1, Seq: 1}}),
		EncodeSettled(1, []segment.BodyRef{{Term: 0, Seq: 1}}),
		EncodeAbsent([]segment.BodyRef{{Term: 1, Seq: 0}}),
		EncodeWants([]Want{{Index: 0, Body: segment.Commit{Ref: fixture.Ref(1, 1)}}}),
		EncodeWants([]Want{{Index: 1, Body: segment.Commit{Ref: fixture.Ref(1, 1), Length: -1}}}),
	} {
		if _, err := ParsePayload(b); !errors.Is(err, errPayload) {
			t.Fatalf("%.20x: %v", b, err)
		}
	}
}

func FuzzPayload(f *testing.F) {
	for _, b := range samplePayloads() {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := ParsePayload(b)
		if len(p.Wants)+len(p.Refs) > RefsMax || cap(p.Wants) > RefsMax || cap(p.Refs) > RefsMax {
			t.Fatal("more refs than a frame may have")
		}
		if err == nil && !bytes.Equal(p.encode(), b) {
			t.Fatalf("%+v does not encode to the frame it came from", p)
		}
	})
}
