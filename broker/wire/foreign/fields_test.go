package foreign_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"weida/broker/wire"
	"weida/broker/wire/foreign"
)

func fields(names ...string) (list []foreign.Field) {
	for i, name := range names {
		list = append(list, foreign.Field{Name: name, Value: []byte{0xff, byte(i)}})
	}
	return list
}

func TestPackIsReversible(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("n", 200)
	for _, c := range []struct{ names, keys []string }{
		{nil, nil},
		{[]string{"a", "b.c"}, []string{"a", "b.c"}},
		{[]string{"X-Trace-Id"}, []string{"x-trace-id", "weida-names"}},
		{[]string{"A", "a", "a", "a.2"}, []string{"a.3", "a", "a.4", "a.2", "weida-names"}},
		{[]string{"", "a=&%\xff", "weida-names"}, []string{"_", "a____", "weida-names.2", "weida-names"}},
		{[]string{long, long + "x"}, []string{long[:120], long[:120] + ".2", "weida-names"}},
	} {
		in := fields(c.names...)
		h, err := foreign.Pack(in)
		if err != nil || !slices.EqualFunc(h, c.keys, func(h wire.Header, key string) bool { return h.Key == key }) {
			t.Errorf("%q: %q, %v", c.names, h, err)
		}
		same := func(a, b foreign.Field) bool { return a.Name == b.Name && bytes.Equal(a.Value, b.Value) }
		if out := foreign.Unpack(h); !slices.EqualFunc(out, in, same) {
			t.Errorf("%q came back as %q", in, out)
		}
	}
}

func TestPackRefusesWhatDoesNotFit(t *testing.T) {
	t.Parallel()
	for _, in := range [][]foreign.Field{
		fields(slices.Repeat([]string{"a"}, wire.HeaderCountMax)...), // weida-names is one more
		fields(slices.Repeat([]string{"a"}, 500)...),
		{{Name: "a", Value: make([]byte, wire.LargeHeaderBytesMax)}},
	} {
		if _, err := foreign.Pack(in); err == nil {
			t.Errorf("%d fields were packed", len(in))
		}
	}
}

func TestUnpackIgnoresNamesThatPackCannotHaveWritten(t *testing.T) {
	t.Parallel()
	out := foreign.Unpack(wire.Headers{{Key: "a"}, {Key: "bc"}, {Key: foreign.HeaderNames, Value: "a=Other&bc=B&%&c=%zz"}})
	if len(out) != 2 || out[0].Name != "a" || out[1].Name != "bc" {
		t.Errorf("%q", out)
	}
}
