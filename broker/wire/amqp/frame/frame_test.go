package frame

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
)

// sample returns a method with a value other than zero in each field.
func sample(known knownMethod) Method {
	m := known.create()
	fields := reflect.ValueOf(m).Elem()
	for i := range fields.NumField() {
		switch f := fields.Field(i); f.Kind() {
		case reflect.Bool:
			f.SetBool(true)
		case reflect.String:
			f.SetString(strings.Repeat("x", i+1))
		case reflect.Slice:
			f.Set(reflect.ValueOf(Table{{"a", Array(Int(-1), Nested(Table{{"b", String("c")}}))}}))
		default:
			f.SetUint(uint64(i + 1))
		}
	}
	return m
}

func payloadOf(m Method) []byte {
	b := AppendMethod(nil, 1, m)
	return b[headerSize : len(b)-1]
}

func wantCode(t *testing.T, err error, code Code, part string) {
	t.Helper()
	if e, ok := errors.AsType[*Error](err); !ok || e.Code != code || !e.Connection || !strings.Contains(e.Reason, part) {
		t.Errorf("got %v, want %v with %q", err, code, part)
	}
}

func TestEveryMethodIsDecodedAsItWasEncoded(t *testing.T) {
	for _, known := range methods {
		payload := payloadOf(sample(known))
		if got, err := ParseMethod(payload); err != nil || !reflect.DeepEqual(got, sample(known)) {
			t.Errorf("%s: got %+v, %v", known.name, got, err)
		}
		for n := 4; n < len(payload); n++ {
			_, err := ParseMethod(payload[:n])
			wantCode(t, err, SyntaxError, known.name)
		}
	}
}

func TestLayout(t *testing.T) {
	b := AppendMethod(nil, 0x102,
		&QueueDeclare{Queue: "q", Durable: true, NoWait: true, Arguments: Table{{"k", Bool(true)}}})
	b = AppendHeader(b, 1, 3, (&Properties{ContentType: "t", Priority: 4}).Append(nil))
	b = AppendHeartbeat(AppendBody(b, 1, []byte("abc"), Overhead+2))
	const want = "\x01\x01\x02\x00\x00\x00\x11" + "\x00\x32\x00\x0a\x00\x00\x01q\x12\x00\x00\x00\x04\x01kt\x01\xce" +
		"\x02\x00\x01\x00\x00\x00\x11" + "\x00\x3c\x00\x00\x00\x00\x00\x00\x00\x00\x00\x03\x88\x00\x01t\x04\xce" +
		"\x03\x00\x01\x00\x00\x00\x02ab\xce" + "\x03\x00\x01\x00\x00\x00\x01c\xce" + "\x08\x00\x00\x00\x00\x00\x00\xce"
	if string(b) != want {
		t.Errorf("got  %q\nwant %q", b, want)
	}
}

func sized(content string) string {
	return string(binary.BigEndian.AppendUint32(nil, uint32(len(content)))) + content
}

// withHeader returns properties with one header, whose value is encoded.
func withHeader(value string) []byte { return []byte("\x20\x00" + sized("\x01k"+value)) }

var encodedValues = map[string]string{
	"b\xfe": "-2", "B\xfe": "254", "s\xff\xfe": "-2", "U\xff\xfe": "-2", "u\xff\xfe": "65534",
	"I\xff\xff\xff\xfe": "-2", "i\xff\xff\xff\xfe": "4294967294",
	"l\xff\xff\xff\xff\xff\xff\xff\xfe": "-2", "L\x00\x00\x00\x01\x00\x00\x00\x00": "4294967296",
	"f\x3f\xc0\x00\x00": "1.5", "d\x3f\xf8\x00\x00\x00\x00\x00\x00": "1.5", "D\x02\xff\xff\xff\x6a": "-1.5",
	"t\x02": "true", "V": "void", "S" + sized("a\n"): `"a\n"`, "x" + sized("\xff"): `"\xff"`,
	"T\x00\x00\x00\x00\x00\x00\x00\x01": "a timestamp", "A" + sized("Vb\x01"): "an array", "F" + sized(""): "a table",
}

func TestValuesKeepTheirKind(t *testing.T) {
	for encoded, want := range encodedValues {
		p, err := ParseProperties(withHeader(encoded))
		if v, _ := p.Headers.Get("k"); err != nil || v.String() != want || !bytes.Equal(p.Append(nil), withHeader(encoded)) {
			t.Errorf("%q: got %v, %v, want %s; encoded again as %q", encoded, v, err, want, p.Append(nil))
		}
	}
}

func TestLimitsOfTables(t *testing.T) {
	nested := func(depth int) []byte {
		value := "V"
		for range depth - 1 {
			value = "A" + sized(value)
		}
		return withHeader(value)
	}
	wide := func(values int) []byte { return withHeader("A" + sized(strings.Repeat("V", values-1))) }
	for _, raw := range [][]byte{nested(MaxNesting), wide(MaxValues)} {
		if _, err := ParseProperties(raw); err != nil {
			t.Error(err)
		}
	}
	for part, raw := range map[string][]byte{
		"nested": nested(MaxNesting + 1), "values": wide(MaxValues + 1), "cut off": withHeader("S\xff\xff\xff\xff"),
		"type '?'": withHeader("?"), "unknown property": {0, 1}, "follow": {0, 0, 0},
	} {
		_, err := ParseProperties(raw)
		wantCode(t, err, SyntaxError, part)
	}
}

func TestLongReplyTextIsCutBetweenCharacters(t *testing.T) {
	m, err := ParseMethod(payloadOf(&ChannelClose{ReplyText: strings.Repeat("é", 200)}))
	if err != nil || m.(*ChannelClose).ReplyText != strings.Repeat("é", 127) {
		t.Errorf("got %+v, %v", m, err)
	}
}

func TestReaderTakesAnyDivisionOfTheStream(t *testing.T) {
	sizes := []int{1, smallBuffer - Overhead, MaxSize - Overhead, 5, smallBuffer, MaxSize, 100_000, 100_000, 7}
	var stream []byte
	for i, size := range sizes {
		stream = AppendBody(stream, uint16(i), bytes.Repeat([]byte{byte(i)}, size), largeBuffer)
	}
	for _, divide := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader, iotest.DataErrReader} {
		r := NewReader(divide(bytes.NewReader(stream)), MaxSize)
		for i, size := range sizes {
			f, err := r.Next()
			if err != nil || f.Channel != uint16(i) || !bytes.Equal(f.Payload, bytes.Repeat([]byte{byte(i)}, size)) {
				t.Fatalf("frame %d: channel %d, %d bytes, %v", i, f.Channel, len(f.Payload), err)
			}
		}
		if _, err := r.Next(); !errors.Is(err, io.EOF) || r.large != nil {
			t.Errorf("at the end: %v; it holds the large buffer: %t", err, r.large != nil)
		}
	}
}

func TestReaderRefusesMalformedFrames(t *testing.T) {
	for stream, part := range map[string]string{
		"\x01\x00\x00\xff\xff\xff\xff": "limit is 4096", "GET / HTTP/1.1": "type 71",
		"\x08\x00\x00\x00\x00\x00\x00\x00": "0xCE",
	} {
		_, err := NewReader(strings.NewReader(stream), MinSize).Next()
		wantCode(t, err, FrameError, part)
	}
}

// FuzzFrames checks that whatever is decoded keeps its meaning when it is encoded again.
func FuzzFrames(f *testing.F) {
	for _, known := range methods {
		f.Add(AppendMethod(nil, 1, sample(known)))
	}
	for encoded := range encodedValues {
		f.Add(AppendBody(AppendHeader(nil, 1, 1, withHeader(encoded)), 1, []byte{1}, MinSize))
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		r := NewReader(bytes.NewReader(stream), MinSize)
		for next, err := r.Next(); err == nil; next, err = r.Next() {
			if m, err := ParseMethod(next.Payload); err == nil {
				if again, err := ParseMethod(payloadOf(m)); err != nil || !reflect.DeepEqual(m, again) {
					t.Fatalf("%+v became %+v, %v", m, again, err)
				}
			}
			if h, err := ParseHeader(next.Payload); err == nil {
				if p, err := ParseProperties(h.Properties); err == nil && !bytes.Equal(p.Append(nil), h.Properties) {
					t.Fatalf("the properties %q became %q", h.Properties, p.Append(nil))
				}
			}
		}
	})
}
