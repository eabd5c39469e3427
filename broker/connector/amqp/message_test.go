package amqp

import (
	"math"
	"strings"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// transferred returns the message as a receiver gets it.
func transferred(t *testing.T, m *goamqp.Message) *goamqp.Message {
	t.Helper()
	b, err := m.MarshalBinary()
	must(t, err)
	got := &goamqp.Message{Format: m.Format}
	must(t, got.UnmarshalBinary(b))
	return got
}

func TestMessageSurvives(t *testing.T) {
	t.Parallel()
	when, never := time.UnixMilli(1_700_000_000_123), time.UnixMilli(math.MaxInt64)
	one := [][]byte{[]byte("body")}
	for name, m := range map[string]*goamqp.Message{
		"empty":    {Data: [][]byte{{}}},
		"sections": {Data: [][]byte{[]byte("abc"), {}, []byte("de")}},
		"string":   {Value: "Zürich"},
		"binary":   {Value: []byte{0, 0xff}},
		"null":     {Value: goamqp.Null{}},
		"properties": {
			Data: one, Header: &goamqp.MessageHeader{Durable: true, Priority: 0, TTL: time.Minute},
			Properties: &goamqp.MessageProperties{
				MessageID: goamqp.UUID{1, 2}, CorrelationID: uint64(7), Subject: new(""), ReplyTo: new("/queues/r"),
				ContentType: new("text/plain"), ContentEncoding: new("gzip"), CreationTime: &when,
				AbsoluteExpiryTime: &never, GroupID: new("g"), GroupSequence: new(uint32(0)), ReplyToGroupID: new("h"),
			},
		},
		"priority": {Data: one, Header: &goamqp.MessageHeader{Durable: true, Priority: 200}},
		"types": {Data: one, ApplicationProperties: map[string]value{
			"null": nil, "Bool": true, "u8": uint8(255), "u16": uint16(2), "u32": uint32(3), "u64": uint64(math.MaxUint64),
			"i8": int8(-128), "i16": int16(-2), "i32": int32(-3), "i64": int64(math.MinInt64), "f32": float32(0.1),
			"f64": math.Inf(-1), "time": when, "uuid": goamqp.UUID{15: 1}, "text bytes": []byte("a"), "bytes": []byte{0xff},
			"a=b&c": int32(1), "": "no name",
		}},
		"reserved names": {
			Data: one, Properties: &goamqp.MessageProperties{MessageID: []byte("id"), Subject: new("s")},
			ApplicationProperties: map[string]value{
				"message-id": int32(1), "Content-Type": "a/b", "weida-key": []byte{0xff}, "amqp-body": "string",
				"amqp-types": "x", "amqp-property-y": "y", "weida-names": "n", "amqp-ttl": "5", "reply-to": "r",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if m.Header == nil {
				m.Header = &goamqp.MessageHeader{Durable: true, Priority: defaultPriority}
			}
			if m.Properties == nil {
				m.Properties = &goamqp.MessageProperties{MessageID: "own"}
			}
			want := transferred(t, m)
			stored, err := decode(want)
			must(t, err)
			sent, err := encode(driver.Sent{Message: stored, ID: "weida's"}, true)
			must(t, err)
			if diff := cmp.Diff(want, transferred(t, sent), cmpopts.IgnoreUnexported(goamqp.Message{})); diff != "" {
				t.Errorf("through the headers %q:\n%s", stored.Headers, diff)
			}
		})
	}
}

func headers(pairs ...string) (h wire.Headers) {
	for i := 0; i < len(pairs); i += 2 {
		h = append(h, wire.Header{Key: pairs[i], Value: pairs[i+1]})
	}
	return h
}

func TestHeadersSurvive(t *testing.T) {
	t.Parallel()
	want := headers("weida-key", "\xff", "content-type", "tëxt", "amqp-priority", "high", "message-id", "m", "a", "")
	sent, err := encode(driver.Sent{Message: driver.Message{Headers: want}}, true)
	must(t, err)
	got, err := decode(transferred(t, sent))
	must(t, err)
	byKey := cmpopts.SortSlices(func(a, b wire.Header) bool { return a.Key < b.Key })
	if diff := cmp.Diff(want, got.Headers, byKey); diff != "" {
		t.Error(diff)
	}
}

func TestPriorityAboveTheDefaultIsKept(t *testing.T) {
	t.Parallel()
	for priority, want := range map[uint8]uint8{0: 0, defaultPriority: 0, 5: 5, 200: 200} {
		got, err := decode(&goamqp.Message{Value: "", Header: &goamqp.MessageHeader{Priority: priority}})
		if err != nil || got.Headers.Priority() != want {
			t.Errorf("priority %d: %q, %v", priority, got.Headers, err)
		}
	}
}

func TestHeadersDoNotSteerBroker(t *testing.T) {
	t.Parallel()
	stored, err := decode(transferred(t, &goamqp.Message{
		Data:        [][]byte{nil},
		Annotations: goamqp.Annotations{"x-cc": "other", "x-exchange": "", "x-routing-key": "q", "x-list": []value{"a"}},
		Footer:      goamqp.Annotations{"sum": int32(1)},
		Properties:  &goamqp.MessageProperties{To: new("/queues/other"), UserID: []byte("admin")},
	}))
	must(t, err)
	m, err := encode(driver.Sent{Message: stored, ID: "id"}, true)
	must(t, err)
	want := map[string]value{
		"amqp-to": "/queues/other", "amqp-user-id": "admin", "amqp-annotation-x-cc": "other", "amqp-footer-sum": int32(1),
	}
	if !cmp.Equal(m.ApplicationProperties, want) || m.Annotations != nil ||
		!cmp.Equal(m.Properties, &goamqp.MessageProperties{MessageID: "id"}) {
		t.Errorf("the message is %+v with %+v", m, m.Properties)
	}
}

func TestUnfit(t *testing.T) {
	t.Parallel()
	one := [][]byte{nil}
	for name, m := range map[string]*goamqp.Message{
		"sequence":      {Sequence: [][]value{{"a"}}},
		"map":           {Value: map[string]value{"a": "b"}},
		"number":        {Value: int32(1)},
		"two bodies":    {Data: one, Value: "a"},
		"format":        {Data: one, Format: 0x80013700},
		"list property": {Data: one, ApplicationProperties: map[string]value{"a": []value{"b"}}},
		"large property": {
			Data: one, ApplicationProperties: map[string]value{"a": strings.Repeat("b", wire.LargeHeaderBytesMax)},
		},
	} {
		if got, err := decode(transferred(t, m)); err == nil {
			t.Errorf("%s is stored as %q", name, got)
		}
	}
	for _, h := range []wire.Headers{
		headers("amqp-body", "string"), headers("amqp-body", "null"), headers("amqp-body", "map"),
		headers("amqp-body", "data:1"), headers("amqp-body", "data:3,-1"), headers("amqp-types", "%"),
		headers("amqp-types", "a=byte", "a", "200"), headers("amqp-types", "a=list", "a", "1"),
		headers("a", "1", "a.2", "2", "weida-names", "a.2=a"), headers("_", "1", "weida-names", "_=%ff"),
	} {
		if got, err := encode(driver.Sent{Message: driver.Message{Body: []byte{0xff, 0}, Headers: h}}, true); err == nil {
			t.Errorf("%q is sent as %+v", h, got)
		}
	}
}
