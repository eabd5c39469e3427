package properties_test

import (
	"bytes"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/foreign"
)

func task() frame.Properties {
	return frame.Properties{
		ContentType: "application/json", CorrelationID: "c1", ReplyTo: "replies", DeliveryMode: 1, Priority: 200,
		Timestamp: 1_700_000_000, Flags: frame.HasAppID,
		Headers: frame.Table{
			{Name: "Task", Value: frame.String("add")},
			{Name: "retries", Value: frame.Int32(-2)},
			{Name: "eta"},
			{Name: "timelimit", Value: frame.Array(frame.Value{}, frame.Int(math.MaxInt64), frame.String(`"`))},
			{Name: "stamps", Value: frame.Nested(frame.Table{{Name: "ok", Value: frame.Bool(true)}})},
			{Name: "Weida-Exchange", Value: frame.String("forged")},
		},
	}
}

func store(p frame.Properties) ([]byte, wire.Headers) {
	raw := p.Append(nil)
	return raw, properties.Headers(raw, &p)
}

func delivered(t *testing.T, h wire.Headers) frame.Properties {
	t.Helper()
	p, err := frame.ParseProperties(properties.Append([]byte("x"), h)[1:])
	if err != nil {
		t.Fatal(err)
	}
	p.Flags = 0
	return p
}

func TestStoredPropertiesAreDeliveredUnchanged(t *testing.T) {
	t.Parallel()
	for _, p := range []frame.Properties{{}, task()} {
		raw, h := store(p)
		h = h.With(wire.HeaderExchange, "e").With(wire.HeaderReason, wire.ReasonExpired)
		for _, headers := range []wire.Headers{h, properties.Expand(h)} {
			if got := properties.Append(nil, headers); !bytes.Equal(got, raw) {
				t.Errorf("%q became %q", raw, got)
			}
		}
	}
	if _, h := store(task()); h.Priority() != 200 || h.Get("content-type") != "application/json" {
		t.Errorf("the headers are %q", h)
	}
}

func TestHeadersAddedToStoredPropertiesAreDelivered(t *testing.T) {
	t.Parallel()
	_, h := store(task())
	want := task()
	want.Headers = want.Headers.With("tried", frame.String("3"))
	if got := properties.Append(nil, h.With("tried", "3")); !bytes.Equal(got, want.Append(nil)) {
		t.Errorf("got %q, want %+v", got, want)
	}
}

func TestHeadersOfOtherProducersAreStrings(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("r", 256)
	var fields []foreign.Field
	for _, f := range [][2]string{
		{"Content-Type", "text/csv"},
		{"correlation-id", "c"},
		{"reply-to", long},
		{"amqp-timestamp", "2023-11-14T22:13:20Z"},
		{"n", "1"},
		{"n", "2"},
		{wire.HeaderPriority, "7"},
		{wire.HeaderAMQPProperties, "malformed"},
	} {
		fields = append(fields, foreign.Field{Name: f[0], Value: []byte(f[1])})
	}
	h, err := foreign.Pack(fields)
	if err != nil {
		t.Fatal(err)
	}
	want := frame.Properties{
		ContentType: "text/csv", CorrelationID: "c", Timestamp: 1_700_000_000, Priority: 7, DeliveryMode: 2,
		Headers: frame.Table{
			{Name: "Content-Type", Value: frame.String("text/csv")},
			{Name: "reply-to", Value: frame.String(long)},
			{Name: "n", Value: frame.Array(frame.String("1"), frame.String("2"))},
		},
	}
	if got := delivered(t, h); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestExpandGivesTheTextForm(t *testing.T) {
	t.Parallel()
	_, h := store(task())
	got := map[string]string{}
	for _, header := range properties.Expand(h)[1:] {
		got[header.Key] = header.Value
	}
	want := map[string]string{
		"content-type": "application/json", "weida-priority": "200", "correlation-id": "c1", "reply-to": "replies",
		"amqp-timestamp": "2023-11-14T22:13:20Z", "amqp-priority": "200", "task": "add", "retries": "-2", "eta": "",
		"timelimit": `[null,9223372036854775807,"\""]`, "stamps": `{"ok":true}`, "weida-names": "task=Task",
		wire.HeaderAMQPExpanded: "1",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExpandKeepsTheNumberOfHeadersWithinTheLimit(t *testing.T) {
	t.Parallel()
	var p frame.Properties
	for i := range 200 {
		p.Headers = p.Headers.With("h"+strconv.Itoa(i), frame.String(strings.Repeat("v", 20)))
	}
	_, h := store(p)
	if got := properties.Expand(h); len(got) != wire.HeaderCountMax || got.Get("h62") == "" {
		t.Errorf("there are %d headers", len(got))
	}
}

func FuzzAppend(f *testing.F) {
	raw, _ := store(task())
	f.Add(string(raw), "a", "b")
	f.Add("", foreign.HeaderNames, "a=A")
	f.Fuzz(func(t *testing.T, stored, key, value string) {
		h := wire.Headers{{Key: wire.HeaderAMQPProperties, Value: stored}, {Key: key, Value: value}}
		if h.Validate() == nil && len(stored) < frame.MaxValues {
			delivered(t, h)
			delivered(t, properties.Expand(h))
		}
	})
}
