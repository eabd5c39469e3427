package jetstream

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"pgregory.net/rapid"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

func TestParse(t *testing.T) {
	t.Parallel()
	type policy = map[string]string
	for _, c := range []struct {
		source  bool
		address string
		policy  policy
		field   string // that is refused
	}{
		{true, "nats://a", policy{"subject": "a.*.>", "startAt": "end"}, ""},
		{false, "tls://a:1,[::1]:2", policy{"subject": "a.>", "subjectFrom": "key", "idFrom": "message"}, ""},
		{true, "a:4222", nil, "spec.address"},
		{true, "nats://", nil, "spec.address"},
		{true, "nats://a,", nil, "spec.address"},
		{true, "nats://a:70000", nil, "spec.address"},
		{true, "nats://a,u:secret@b", nil, "spec.address"},
		{true, "nats://a/secret", nil, "spec.address"},
		{true, "nats://a", policy{"stream": "a.b"}, "spec.policy.stream"},
		{true, "nats://a", policy{"consumer": "a\r\n"}, "spec.policy.consumer"},
		{true, "nats://a", policy{"subject": "a.>.b"}, "spec.policy.subject"},
		{true, "nats://a", policy{"subjectFrom": "key"}, "spec.policy"},
		{false, "nats://a", nil, "spec.policy.subject"},
		{false, "nats://a", policy{"subject": "a.*"}, "spec.policy.subject"},
		{false, "nats://a", policy{"subject": "a b"}, "spec.policy.subject"},
	} {
		p := policy{"stream": "S"}
		maps.Copy(p, c.policy)
		_, err := Driver{}.Parse(driver.Spec{Source: c.source, Address: c.address, Policy: p})
		e, refused := errors.AsType[*driver.SpecError](err)
		if (err != nil) != (c.field != "") || refused && (e.Field != c.field || strings.Contains(e.Why, "secret")) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestMatches(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]bool{
		"a.b": true, "a.*": true, "a.>": true, ">": true, "*": false, "a": false, "a.b.>": false, "a.c": false,
	} {
		if matches(pattern, "a.b") != want {
			t.Errorf("%s: want %v", pattern, want)
		}
	}
}

func TestValuesSurvive(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		v := rapid.SampledFrom([]string{"", " ", encodedPrefix}).Draw(t, "prefix") +
			string(rapid.SliceOfN(rapid.Byte(), 0, 4).Draw(t, "bytes"))
		sent := encodeValue(v)
		if strings.ContainsAny(sent, "\r\n\x00") || strings.Trim(sent, " \t") != sent || string(decodeValue(sent)) != v {
			t.Fatalf("%q is sent as %q", v, sent)
		}
	})
}

func TestSinkHeaders(t *testing.T) {
	t.Parallel()
	headers, err := driver.Pack([]driver.Field{
		{Name: "message-id", Value: []byte("own")},
		{Name: "Nats-Msg-Id", Value: []byte("other")},
		{Name: "Weida-Nats-TTL", Value: []byte("1s")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for own, id := range map[bool]string{false: "queue", true: "own"} {
		s := &sink{conn: &conn{remote: &remote{stream: "S", subject: "s", idFromMessage: own}}}
		m, err := s.convert(driver.Sent{Message: driver.Message{Headers: headers}, ID: "queue"})
		if err != nil || len(m.Header[js.MsgIDHeader]) != 1 || m.Header.Get(js.MsgIDHeader) != id ||
			m.Header.Get(js.ExpectedStreamHeader) != "S" || m.Header.Get("Weida-Weida-Nats-TTL") != "1s" {
			t.Errorf("idFromMessage %v: %v, %v", own, m, err)
		}
	}
	if headers, err = driver.Pack([]driver.Field{{Name: "a:\r\nb"}}); err != nil {
		t.Fatal(err)
	}
	if h, err := toNATS(headers, false); err == nil {
		t.Errorf("a name with a line break became %q", h)
	}
	header := nats.Header{js.MsgIDHeader: {"7"}, js.ExpectedStreamHeader: {"S"}}
	got, err := fromNATS(&nats.Msg{Subject: "s", Header: header})
	if err != nil || len(got) != 2 || got.Get(driver.HeaderKey) != "s" || got.Get(driver.HeaderMessageID) != "7" {
		t.Errorf("%v, %v", got, err)
	}
}

func TestSinkGuarantee(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		config    js.StreamConfig
		followers int
		want      wire.Evidence
	}{
		{js.StreamConfig{Replicas: 1}, 0, wire.Stored(wire.Written)},
		{js.StreamConfig{Replicas: 2}, 1, wire.Replicated(2, wire.Written)},
		{js.StreamConfig{Replicas: 3}, 2, wire.Replicated(2, wire.Written)},
		{js.StreamConfig{Replicas: 5}, 4, wire.Replicated(3, wire.Written)},
		{js.StreamConfig{Replicas: 3}, 0, wire.Stored(wire.Written)},
		{js.StreamConfig{Replicas: 3, Storage: js.MemoryStorage}, 2, wire.Accepted()},
	} {
		info := &js.StreamInfo{Config: c.config, Cluster: &js.ClusterInfo{Replicas: make([]*js.PeerInfo, c.followers)}}
		if g := sinkGuarantee(info); g.Evidence != c.want {
			t.Errorf("want %v: %+v", c.want, g)
		}
	}
}

// timedStream has the message of sequence i+1 at times[i]. A time of 0 is a removed message.
type timedStream struct {
	js.Stream
	times []int64
}

func (s timedStream) CachedInfo() *js.StreamInfo {
	return &js.StreamInfo{State: js.StreamState{FirstSeq: 1, LastSeq: uint64(len(s.times))}}
}

func (s timedStream) GetMsg(_ context.Context, from uint64, _ ...js.GetMsgOpt) (*js.RawStreamMsg, error) {
	for i := from; i <= uint64(len(s.times)); i++ {
		if s.times[i-1] != 0 {
			return &js.RawStreamMsg{Sequence: i, Time: time.Unix(0, s.times[i-1])}, nil
		}
	}
	return nil, js.ErrMsgNotFound
}

func TestFirstReused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		times           []int64
		delivered, want uint64
	}{
		"intact":              {[]int64{1, 2, 3, 4, 5}, 5, 0},
		"acknowledged":        {[]int64{0, 0, 0, 0, 5}, 4, 0},
		"one removed":         {[]int64{1, 2, 3, 0}, 4, 0},
		"shorter":             {[]int64{1, 2}, 2, 3},
		"empty":               {nil, 0, 1},
		"partly written over": {[]int64{1, 8, 9}, 1, 2},
		"written over":        {[]int64{0, 0, 7, 8, 9}, 1, 3},
		"only the last":       {[]int64{1, 2, 3, 9}, 4, 4},
		"lost after the mark": {[]int64{1, 2, 3, 4, 5, 9}, 8, 5},
	} {
		got, err := firstReused(t.Context(), timedStream{times: c.times}, ">", mark{4, 4, false}, c.delivered)
		if err != nil || got != c.want {
			t.Errorf("%s: %d, %v; want %d", name, got, err, c.want)
		}
	}
}
