package rabbitmq

import (
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
)

type policy = map[string]string

func parse(t *testing.T, spec driver.Spec) *remote {
	t.Helper()
	parsed, err := Driver{}.Parse(spec)
	r, ok := parsed.(*remote)
	if !ok {
		t.Fatal(err)
	}
	return r
}

func TestParseAddress(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"amqp://h": "h:5672 /", "amqps://h/": "h:5671 /", "amqp://[::1]:7/%2F": "[::1]:7 /", "amqp://h/a%2Fb": "h:5672 a/b",
	} {
		r := parse(t, driver.Spec{Address: address, Policy: policy{"queue": "q"}})
		if got := r.address() + " " + r.vhost; got != want {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		source  bool
		address string
		policy  policy
		field   string
	}{
		{true, "amqp://", nil, "address"},
		{true, "http://h", nil, "address"},
		{true, "amqp://u:secret@h", nil, "address"},
		{true, "amqp://h:0", nil, "address"},
		{true, "amqp://h/a/b", nil, "address"},
		{true, "amqp://h", nil, "queue"},
		{true, "amqp://h", policy{"queue": strings.Repeat("q", 256)}, "queue"},
		{true, "amqp://h", policy{"queue": "q", "exchange": "x"}, "exchange"},
		{true, "amqp://h", policy{"queue": "q", "startAt": "-1"}, "startAt"},
		{false, "amqp://h", policy{"queue": "q", "exchange": "x"}, "queue"},
		{false, "amqp://h", policy{"queue": "q", "routingKey": "k"}, "routingKey"},
		{false, "amqp://h", policy{"exchange": "x", "routeByKey": "yes"}, "routeByKey"},
		{false, "amqp://h", policy{"queue": "q", "managementURL": "http://u:secret@h"}, "managementURL"},
		{false, "amqps://h", policy{"queue": "q", "managementURL": "http://h"}, "managementURL"},
	} {
		_, err := Driver{}.Parse(driver.Spec{Source: c.source, Address: c.address, Policy: c.policy})
		e, ok := errors.AsType[*driver.SpecError](err)
		if !ok || !strings.HasSuffix(e.Field, "."+c.field) || strings.Contains(e.Error(), "secret") {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func delivered(key string, p amqp.Publishing) *amqp.Delivery {
	return &amqp.Delivery{
		RoutingKey: key, Headers: maps.Clone(p.Headers), ContentType: p.ContentType, ContentEncoding: p.ContentEncoding,
		MessageId: p.MessageId, CorrelationId: p.CorrelationId, ReplyTo: p.ReplyTo, Type: p.Type, AppId: p.AppId,
		Timestamp: p.Timestamp, Body: p.Body,
	}
}

func byName(h wire.Headers) map[string][]string {
	all := make(map[string][]string)
	for _, f := range driver.Unpack(h) {
		all[f.Name] = append(all[f.Name], string(f.Value))
	}
	return all
}

func TestHeadersSurviveAndDoNotSteer(t *testing.T) {
	t.Parallel()
	var fields []driver.Field
	for _, text := range []string{
		"weida-key=other", "content-type=text/plain", "message-id=" + strings.Repeat("i", 256), "correlation-id=\xff",
		"reply-to=amq.rabbitmq.reply-to", "amqp-timestamp=2001-02-03T04:05:06Z", "amqp-expiration=1", "amqp-user-id=root",
		"CC=a", "BCC=b", "x-delay=5", "x-delivery-count=3", "weida-header-CC=c", "Accept=1", "Accept=2", "empty=",
	} {
		name, value, _ := strings.Cut(text, "=")
		fields = append(fields, driver.Field{Name: name, Value: []byte(value)})
	}
	headers, err := driver.Pack(fields)
	if err != nil {
		t.Fatal(err)
	}
	r := parse(t, driver.Spec{Address: "amqp://h", Policy: policy{"queue": "q"}})
	key, p, err := r.publishing(driver.Sent{Message: driver.Message{Headers: headers}, ID: "id"})
	if err != nil || key != "q" || p.DeliveryMode != amqp.Persistent ||
		p.ContentType != "text/plain" || p.Timestamp.IsZero() ||
		p.Expiration+p.UserId+p.ReplyTo+p.MessageId != "" || p.Headers.Validate() != nil {
		t.Fatalf("got %q, %+v, %v", key, p, err)
	}
	for _, name := range []string{"CC", "BCC", "x-delay", "x-delivery-count"} {
		if p.Headers[name] != nil {
			t.Errorf("RabbitMQ gets the header %s", name)
		}
	}
	d := delivered(key, p)
	d.Headers["x-delivery-count"] = int64(1)
	if got, want := byName(receivedFromQueue(d).Headers), byName(headers); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestContentTypeWithCapitalsSetsTheProperty(t *testing.T) {
	t.Parallel()
	headers, err := driver.Pack([]driver.Field{{Name: "Content-Type", Value: []byte("text/plain")}})
	if err != nil {
		t.Fatal(err)
	}
	_, p, err := new(remote).publishing(driver.Sent{Message: driver.Message{Headers: headers}})
	if err != nil || p.ContentType != "text/plain" || p.Headers["Content-Type"] != "text/plain" {
		t.Errorf("published %+v, %v", p, err)
	}
}

func TestRoutingByKey(t *testing.T) {
	t.Parallel()
	r := parse(t, driver.Spec{
		Address: "amqp://h", Policy: policy{"exchange": "x", "routingKey": "k", "routeByKey": "true"},
	})
	if key, p, err := r.publishing(driver.Sent{ID: "id"}); key != "k" || p.MessageId != "id" || err != nil {
		t.Errorf("without a key: got %q, %+v, %v", key, p, err)
	}
	for size, fits := range map[int]bool{0: true, 255: true, 256: false} {
		want := strings.Repeat("k", size)
		keyed := driver.Message{Headers: wire.Headers{{Key: driver.HeaderKey, Value: want}}}
		key, _, err := r.publishing(driver.Sent{Message: keyed})
		if fits != (err == nil) || fits && key != want {
			t.Errorf("a key of %d bytes: got %q, %v", size, key, err)
		}
	}
}

func TestPriorityPassesBothWays(t *testing.T) {
	t.Parallel()
	for priority, want := range map[uint8]uint8{0: 0, 3: 3, 200: 200} {
		first := receivedFromQueue(&amqp.Delivery{Priority: priority, MessageId: "m"})
		_, p, err := new(remote).publishing(driver.Sent{Message: first.Message})
		if err != nil || first.Headers.Priority() != want || p.Priority != want {
			t.Errorf("priority %d: stored %q, published %+v, %v", priority, first.Headers, p, err)
		}
		second := receivedFromQueue(&amqp.Delivery{Priority: p.Priority, MessageId: p.MessageId, Headers: p.Headers})
		if !reflect.DeepEqual(byName(second.Headers), byName(first.Headers)) {
			t.Errorf("%q came back as %q", first.Headers, second.Headers)
		}
	}
	if m := receivedFromStream(&amqp.Delivery{Priority: 3}, "s"); m.Headers.Priority() != 0 {
		t.Errorf("a stream's message has the headers %q", m.Headers)
	}
}

func TestGroupOfAMessage(t *testing.T) {
	t.Parallel()
	for size, fits := range map[int]bool{0: true, wire.GroupMax: true, wire.GroupMax + 1: false} {
		want := strings.Repeat("g", size)
		m := receivedFromStream(&amqp.Delivery{Headers: amqp.Table{header.GroupEntry: want, wire.HeaderGroup: "b"}}, "s")
		if fits != (m.Unfit == nil) || m.Headers.Get(wire.HeaderGroup) != want {
			t.Errorf("a group of %d bytes: %q, %v", size, m.Headers, m.Unfit)
		}
	}
}

func TestTypedValuesBecomeText(t *testing.T) {
	t.Parallel()
	m := received(&amqp.Delivery{Priority: 3, Headers: amqp.Table{
		"n": int32(-7), "b": true, "t": time.Unix(0, 0), "d": amqp.Decimal{Scale: 2, Value: 150}, "v": nil,
		"table": amqp.Table{"a": []any{int8(1), "x"}},
	}})
	want := map[string][]string{
		"amqp-priority": {"3"}, "n": {"-7"}, "b": {"true"}, "t": {"1970-01-01T00:00:00Z"}, "d": {"150e-2"}, "v": {""},
		"table": {`{"a":[1,"x"]}`},
	}
	if got := byName(m.Headers.With(wire.HeaderAMQPProperties, "")); !reflect.DeepEqual(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestGuaranteeFromManagement(t *testing.T) {
	t.Parallel()
	answers := map[string]string{
		"queues/q1": `{"type":"quorum","members":["a"]}`,
		"queues/q3": `{"type":"quorum","members":["a","b","c"],` +
			`"arguments":{"x-max-length":1,"x-overflow":"reject-publish"}}`,
		"queues/s5": `{"type":"stream","members":["a","b","c","d","e"],` +
			`"effective_policy_definition":{"max-age":"1D"}}`,
		"queues/durable":   `{"type":"classic","durable":true,"effective_policy_definition":[]}`,
		"queues/transient": `{"type":"classic"}`,
		"exchanges/direct": `{"type":"direct"}`,
		"exchanges/direct/bindings/source": `[{"destination":"q3","destination_type":"queue","routing_key":"k"},
			{"destination":"transient","destination_type":"queue","routing_key":"other"}]`,
		"exchanges/loop": `{"type":"fanout","policy":"p"}`,
		"policies/p":     `{"definition":{"alternate-exchange":"direct"}}`,
		"exchanges/loop/bindings/source": `[{"destination":"loop","destination_type":"exchange"},
			{"destination":"s5","destination_type":"queue"}]`,
		"exchanges/delayed": `{"type":"x-delayed-message"}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		answer, ok := answers[strings.Replace(strings.TrimPrefix(req.URL.EscapedPath(), "/api/"), "/%2F", "", 1)]
		if _, password, _ := req.BasicAuth(); !ok || password != "secret" {
			http.Redirect(w, req, "/api/queues/%2F/q3", http.StatusFound)
			return
		}
		_, _ = io.WriteString(w, answer)
	}))
	defer server.Close()
	for destination, want := range map[string][2]string{
		"queue q1":         {"stored:flushed", "1 member"},
		"queue q3":         {"replicated:2:flushed", "flushed majority."},
		"queue s5":         {"replicated:3", "by max-age"},
		"queue durable":    {"stored:written", "durable classic"},
		"queue transient":  {"accepted", "transient"},
		"exchange direct":  {"replicated:2:flushed", `"q3"`},
		"exchange loop":    {"replicated:2", "2 queues"},
		"exchange delayed": {"", "confirm before it routes"},
		"queue redirected": {"", "302"},
	} {
		kind, name, _ := strings.Cut(destination, " ")
		p := policy{kind: name, "managementURL": server.URL + "/api/"}
		if kind == "exchange" {
			p["routingKey"] = "k"
		}
		r := parse(t, driver.Spec{Address: "amqp://h", Policy: p})
		g, err := newManagement(r, driver.Credentials{Password: "secret", TLS: &tls.Config{}}).guarantee(t.Context())
		got := [2]string{g.Evidence.String(), g.Basis}
		if err != nil {
			got = [2]string{"", err.Error()}
		} else if !r.Bounds().Evidence.Covers(g.Evidence) {
			t.Errorf("%s: %v exceeds the bounds", destination, g.Evidence)
		}
		if got[0] != want[0] || !strings.Contains(got[1], want[1]) {
			t.Errorf("%s: got %q, want %q", destination, got, want)
		}
	}
}

func TestCursorTellsRetentionFromGaps(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		startAt   string
		stored    uint64
		positions []uint64
		oldest    uint64
		lost      bool
	}{
		"new source":                  {"begin", 0, []uint64{50, 51}, 49, false},
		"resumes":                     {"begin", 5, []uint64{5, 6}, 4, false},
		"only stored messages gone":   {"begin", 5, []uint64{6}, 5, false},
		"one unread message gone":     {"begin", 5, []uint64{7}, 6, true},
		"tracking entries":            {"begin", 5, []uint64{5, 9}, 0, false},
		"overtaken while it reads":    {"begin", 0, []uint64{1, 2, 9}, 8, true},
		"startAt after the gap":       {"8", 5, []uint64{9}, 8, false},
		"startAt is gone":             {"8", 0, []uint64{10}, 9, true},
		"startAt before what it read": {"2", 5, []uint64{5, 6}, 4, false},
	} {
		r := parse(t, driver.Spec{Source: true, Address: "amqp://h", Policy: policy{"queue": "q", "startAt": c.startAt}})
		cursor := r.startOf(driver.Progress{Complete: c.stored, Highest: c.stored})
		var err error
		for _, position := range c.positions {
			err = errors.Join(err, cursor.advance(position, func() (uint64, error) { return c.oldest, nil }))
		}
		if e, _ := errors.AsType[*driver.Error](err); c.lost != (err != nil) || c.lost && e.Reason != driver.PositionLost {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestReturnCountsForEveryMessageItMayBe(t *testing.T) {
	t.Parallel()
	s := &sink{returns: make(chan amqp.Return, 1), returned: make(map[identity]uint64)}
	s.published.Store(3)
	s.returns <- amqp.Return{RoutingKey: "k", MessageId: "a"}
	a, b := identity{"k", "a"}, identity{"k", "b"}
	got := []bool{
		s.wasReturned(a, 1), s.wasReturned(b, 2), s.wasReturned(a, 3), s.wasReturned(a, 4), s.wasReturned(a, 1024),
	}
	if !reflect.DeepEqual(got, []bool{true, false, true, false, false}) || len(s.returned) != 0 {
		t.Errorf("got %v, and %d returns are kept", got, len(s.returned))
	}
}

func TestFullInboxPausesTheSocket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		b := newInbox(newPausableConn(near))
		b.put(driver.Received{Message: driver.Message{Body: make([]byte, inboxMax)}})
		_ = near.SetReadDeadline(time.Now().Add(heartbeat))
		read := make(chan error, 1)
		go func() { _, _ = far.Write([]byte{1}) }()
		go func() {
			_, err := b.socket.Read(make([]byte, 1))
			read <- err
		}()
		time.Sleep(time.Hour)
		if len(read) != 0 {
			t.Fatal("the socket was read")
		}
		if messages, err := b.take(), <-read; len(messages) != 1 || err != nil {
			t.Errorf("got %d messages and %v", len(messages), err)
		}
	})
}
