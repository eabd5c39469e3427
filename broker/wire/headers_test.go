package wire_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"weida/broker/wire"
)

func manyHeaders(n int) (h wire.Headers) {
	for i := range n {
		h = append(h, wire.Header{Key: fmt.Sprint("k", i)})
	}
	return h
}

// headersOfSize returns one header whose encoding has n bytes.
func headersOfSize(n int) wire.Headers {
	if n > 1<<14 { // the length of the value takes four bytes
		n -= 2
	}
	return wire.Headers{{Key: "k", Value: strings.Repeat("v", n-4)}}
}

func codeOf(err error) wire.Code {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Code
	}
	return wire.OK
}

// Validate and ParseHeaders agree on each limit, and the largest dead letter still fits a frame.
func TestHeaderLimits(t *testing.T) {
	t.Parallel()
	dead := wire.Headers{
		{Key: wire.HeaderOriginQueue, Value: strings.Repeat("q", wire.QueueMax)},
		{Key: wire.HeaderOriginOffset, Value: "18446744073709551615"},
		{Key: wire.HeaderReason, Value: wire.ReasonMaxAttempts},
		{Key: wire.HeaderAttempts, Value: "18446744073709551615"},
	}
	for name, c := range map[string]struct {
		headers wire.Headers
		code    wire.Code
	}{
		"none":                {nil, wire.OK},
		"any value":           {wire.Headers{{Key: "a-z_0.9", Value: "\x00\xff\n"}, {Key: "empty"}}, wire.OK},
		"longest key":         {wire.Headers{{Key: strings.Repeat("k", wire.HeaderKeyMax)}}, wire.OK},
		"most":                {append(manyHeaders(wire.HeaderCountMax), dead...), wire.OK},
		"largest":             {append(headersOfSize(wire.LargeHeaderBytesMax), dead...), wire.OK},
		"one too many":        {manyHeaders(wire.HeaderCountMax + 1), wire.HeadersTooLarge},
		"one byte too large":  {headersOfSize(wire.LargeHeaderBytesMax + 1), wire.HeadersTooLarge},
		"larger than a frame": {headersOfSize(1 << 20), wire.HeadersTooLarge},
		"a large origin": {
			wire.Headers{{Key: dead[0].Key, Value: strings.Repeat("v", 273<<10)}}, wire.HeadersTooLarge,
		},
		"key too long":          {wire.Headers{{Key: strings.Repeat("k", wire.HeaderKeyMax+1)}}, wire.BadHeaders},
		"empty key":             {wire.Headers{{Value: "v"}}, wire.BadHeaders},
		"upper case":            {wire.Headers{{Key: "Trace"}}, wire.BadHeaders},
		"space":                 {wire.Headers{{Key: "a b"}}, wire.BadHeaders},
		"twice":                 {wire.Headers{{Key: "a"}, {Key: "b"}, {Key: "a"}}, wire.BadHeaders},
		"a dead letter's twice": {append(dead[:1:1], dead...), wire.BadHeaders},
	} {
		if err := c.headers.Validate(); codeOf(err) != c.code || (err == nil) != (c.code == wire.OK) {
			t.Errorf("%s: Validate: %v, want %v", name, err, c.code)
		}
		got, err := wire.ParseHeaders(c.headers.Append(nil))
		if codeOf(err) != c.code || err == nil && !slices.Equal(got, c.headers) {
			t.Errorf("%s: ParseHeaders: %d headers, %v, want %v", name, len(got), err, c.code)
		}
	}
}

func TestHeaderKeysIgnoreCase(t *testing.T) {
	t.Parallel()
	h := wire.Headers{{Key: "Trace-ID", Value: "T"}, {Key: "empty"}, {Key: "\u212a"}}
	if _, ok := h.Lookup("EMPTY"); !ok || h.Get("trace-id") != "T" || h.Get("none") != "" {
		t.Errorf("lookups in %v", h)
	}
	want := wire.Headers{{Key: "trace-id", Value: "T"}, {Key: "empty"}, {Key: "\u212a"}}
	if got := h.Lower(); !slices.Equal(got, want) || h[0].Key != "Trace-ID" {
		t.Errorf("Lower gave %v and left %v", got, h)
	}
}

// Bytes are refused with a code, or are the one encoding of valid headers.
func FuzzHeaders(f *testing.F) {
	for _, b := range [][]byte{nil, trace, trace[:4], {1, 2}, {0x40, 1, 'a', 0}, manyHeaders(65).Append(nil)} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := wire.ParseHeaders(b)
		if err != nil {
			if code := codeOf(err); code != wire.BadHeaders && code != wire.HeadersTooLarge {
				t.Fatal(err)
			}
			return
		}
		if err := h.Validate(); err != nil || !bytes.Equal(h.Append(nil), b) {
			t.Fatalf("%x was decoded as %q: %v", b, h, err)
		}
	})
}

// Headers are large exactly if a release of cluster version 7 refuses them.
func TestHeadersAreLarge(t *testing.T) {
	origin := func(n int) wire.Header {
		return wire.Header{Key: wire.HeaderOriginQueue, Value: strings.Repeat("q", n)}
	}
	for _, c := range []struct {
		headers wire.Headers
		large   bool
	}{
		{nil, false},
		{append(headersOfSize(wire.HeaderBytesMax), origin(wire.QueueMax)), false},
		{headersOfSize(wire.HeaderBytesMax + 1), true},
		{wire.Headers{origin(8180)}, true},
		{headersOfSize(wire.LargeHeaderBytesMax), true},
	} {
		b := c.headers.Append(nil)
		f, err := wire.NewReader(bytes.NewReader(wire.Append(nil, &wire.Deliver{
			Headers: b, Body: make([]byte, wire.InlineMax),
		}))).Next()
		if err != nil || !bytes.Equal(f.(*wire.Deliver).Headers, b) || wire.HeadersAreLarge(b) != c.large {
			t.Errorf("%d bytes: large is %t, and a frame with them gives %v", len(b), wire.HeadersAreLarge(b), err)
		}
	}
}
