package properties_test

import (
	"bytes"
	"math"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
)

func TestEditedTextFormIsDelivered(t *testing.T) {
	t.Parallel()
	_, stored := store(task())
	edited := properties.Expand(stored).With("retries", "3").With("task", "sub").With("correlation-id", "c2").
		With("content-type", "text/plain").With("stamps", `{"ok":false,"by":["w",1.5]}`).With(wire.HeaderPriority, "4").
		With("reply-to", "").With("timelimit", "")
	want := task()
	want.Flags, want.CorrelationID, want.ContentType, want.ReplyTo, want.Priority = 0, "c2", "text/plain", "", 4
	want.Headers = frame.Table{
		{Name: "Task", Value: frame.String("sub")},
		{Name: "retries", Value: frame.Int(3)},
		{Name: "eta"},
		{Name: "stamps", Value: frame.Nested(frame.Table{
			{Name: "ok", Value: frame.Bool(false)},
			{Name: "by", Value: frame.Array(frame.String("w"), frame.Float(1.5))},
		})},
		{Name: "Weida-Exchange", Value: frame.String("forged")},
	}
	// The second worker reads what the first has published, and changes nothing.
	for _, h := range []wire.Headers{edited, properties.Expand(edited)} {
		if got := delivered(t, h); !bytes.Equal(got.Append(nil), want.Append(nil)) {
			t.Errorf("got %+v\nwant %+v", got, want)
		}
	}
	if again := properties.Expand(edited); again.Get("reply-to") != "" || again.Get("retries") != "3" {
		t.Errorf("the second worker reads %q", again)
	}
}

// A Go program that has not expanded the headers removes nothing by leaving the text form out.
func TestEditWithoutTheTextFormKeepsTheRest(t *testing.T) {
	t.Parallel()
	_, stored := store(task())
	want := task()
	want.Flags, want.Headers[1].Value = 0, frame.String("many")
	if got := delivered(t, stored.With("retries", "many")); !bytes.Equal(got.Append(nil), want.Append(nil)) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}

func TestIntegersOfTheSpecificationAreDeliveredAsTheUsualOnes(t *testing.T) {
	t.Parallel()
	encode := func(long, short byte) string {
		const bits = "\x00\x00\x00\x00\x80\x00\x00\x00"
		table := "\x01a" + string(long) + bits + "\x01bA\x00\x00\x00\x0aF\x00\x00\x00\x05\x01c" + string(short) + "\xff\xfe"
		return "\x20\x00\x00\x00\x00" + string(rune(len(table))) + table
	}
	h := wire.Headers{{Key: wire.HeaderAMQPProperties, Value: encode('L', 'U')}}
	for _, got := range []string{string(properties.Append(nil, h)), properties.Expand(h).Get(wire.HeaderAMQPProperties)} {
		if got != encode('l', 's') {
			t.Errorf("got %q", got)
		}
	}
}

func failed(traceBytes int) frame.Properties {
	p := task()
	p.Headers = p.Headers.With("trace", frame.String(strings.Repeat("é", traceBytes/2)))
	p.Headers = p.Headers.With("last", frame.Int(math.MinInt64))
	return p
}

func TestShortenCutsOnlyTheLongestValues(t *testing.T) {
	t.Parallel()
	raw, _ := store(failed(100_000))
	for _, limit := range []int{4076, 4077, 8172, len(raw) - 1} {
		short := properties.Shorten(raw, limit)
		p, err := frame.ParseProperties(short)
		if err != nil || len(short) > limit || len(short) < limit-2 {
			t.Fatalf("%d bytes for a limit of %d: %v", len(short), limit, err)
		}
		value, _ := p.Headers.Get("trace")
		trace, _ := value.Text()
		mark, _ := p.Headers.Get(properties.EntryShortened)
		p.Headers = p.Headers.Without(properties.EntryShortened)
		if want := failed(len(trace)); !utf8.ValidString(trace) || !bytes.Equal(p.Append(nil), want.Append(nil)) ||
			mark.String() != strconv.Itoa(len(raw)) {
			t.Errorf("at a limit of %d, the mark is %v, or another value has changed", limit, mark)
		}
	}
}

func TestShortenedHeadersFitARelease(t *testing.T) {
	t.Parallel()
	_, amqp := store(failed(100_000))
	var manyEntries frame.Properties
	var longKeys wire.Headers
	for i := range 5000 {
		manyEntries.Headers = append(manyEntries.Headers, frame.Field{Name: strconv.Itoa(i), Value: frame.Int(1)})
		if len(longKeys) < wire.HeaderCountMax-1 {
			longKeys = append(longKeys, wire.Header{Key: strings.Repeat("k", 120) + strconv.Itoa(i), Value: "v"})
		}
	}
	_, many := store(manyEntries)
	for name, h := range map[string]wire.Headers{
		"properties": amqp, "text form too": properties.Expand(amqp), "many entries": many, "long keys": longKeys,
		"malformed": {{Key: wire.HeaderAMQPProperties, Value: strings.Repeat("x", 9000)}},
	} {
		h = h.With(wire.HeaderRoutingKey, "key")
		short := properties.ShortenHeaders(h.Append(nil))
		got, err := wire.ParseHeaders(short)
		if err != nil || wire.HeadersAreLarge(short) || got.Get(wire.HeaderRoutingKey) != "key" ||
			got.Get(properties.HeaderShortened) != strconv.Itoa(len(h.Append(nil))) {
			t.Errorf("%s: %d bytes, %.200q, %v", name, len(short), got, err)
		}
	}
	if got, _ := wire.ParseHeaders(properties.ShortenHeaders(amqp.Append(nil))); delivered(t, got).ReplyTo != "replies" {
		t.Error("the shortened properties cannot be read")
	}
}
