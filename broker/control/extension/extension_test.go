package extension

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"weida/internal/varint"
)

func fields(b []byte) (list []Field, err error) {
	err = Decode(b, func(f Field) error {
		list = append(list, f)
		return nil
	})
	return list, err
}

func TestBlockBytes(t *testing.T) {
	w := NewWriter([]byte("x"))
	w.Uint(1, 300)
	w.Uint(2, 0)
	w.Bytes(3, nil)
	w.Bytes(4, []byte("a"))
	w.Bytes(4, []byte("bc"))
	got := w.Finish()
	if want := "x\x01\x02\xac\x02\x04\x01a\x04\x02bc\x00"; string(got) != want {
		t.Fatalf("encoded %q, want %q", got, want)
	}
	list, err := fields(got[1:])
	want := []Field{{1, []byte{0xac, 2}, false}, {4, []byte("a"), false}, {4, []byte("bc"), true}}
	if err != nil || !reflect.DeepEqual(list, want) {
		t.Errorf("decoded %v, %v", list, err)
	}
	for n := 2; n < len(got); n++ {
		if _, err := fields(got[1:n]); !errors.Is(err, ErrShort) {
			t.Errorf("cut to %d bytes: %v", n-1, err)
		}
	}
}

func TestBlockWithoutFieldsIsLeftOut(t *testing.T) {
	w := NewWriter([]byte("x"))
	w.Uint(1, 0)
	if got := w.Finish(); string(got) != "x" {
		t.Errorf("encoded %q", got)
	}
}

func TestInvalidBlocks(t *testing.T) {
	for name, b := range map[string]string{
		"no field":          "\x00",
		"falling tags":      "\x02\x01a\x01\x01a\x00",
		"empty value":       "\x01\x00\x00",
		"padded length":     "\x01\x81\x00a\x00",
		"length over limit": "\x01\x81\x80\x40",
		"bytes left over":   "\x01\x01a\x00\x00",
	} {
		if _, err := fields([]byte(b)); err == nil || errors.Is(err, ErrShort) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzDecode checks that a block has only one encoding.
func FuzzDecode(f *testing.F) {
	f.Add([]byte("\x01\x02\xac\x02\x04\x01a\x04\x02bc\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		list, err := fields(b)
		if err != nil {
			return
		}
		w := NewWriter(nil)
		for _, f := range list {
			w.Bytes(f.Tag, f.Value)
		}
		if again := w.Finish(); !bytes.Equal(again, b) {
			t.Errorf("%x encodes again as %x", b, again)
		}
	})
}

func TestNumbers(t *testing.T) {
	type pair [2]uint8
	list := Numbers[pair]{
		{1, "a", 8, func(p *pair) uint64 { return uint64(p[0]) }, func(p *pair, v uint64) { p[0] = uint8(v) }},
		{2, "b", 7, func(p *pair) uint64 { return uint64(p[1]) }, func(p *pair, v uint64) { p[1] = uint8(v) }},
	}
	var got pair
	r := varint.Reader{Rest: list.Append(nil, &pair{3, 4})}
	if list.Read(&r, &got); r.End() != nil || got != (pair{3, 4}) || list.Without(got) != (pair{}) {
		t.Errorf("decoded %v, %v", got, r.Err)
	}
	if list.Newest(&got).Name != "a" || list.Newest(&pair{0, 1}).Name != "b" || list.Newest(&pair{}).Version != 0 {
		t.Error("Newest names the wrong field")
	}
	// No field, a default, an unknown tag, a repeated tag, and a number that the field cannot hold.
	for _, block := range []string{
		"", "\x01\x01\x00\x00", "\x03\x01\x01\x00", "\x01\x01\x01\x01\x01\x01\x00", "\x01\x02\x81\x02\x00",
	} {
		r := varint.Reader{Rest: []byte(block)}
		if list.Read(&r, new(pair)); r.Err == nil {
			t.Errorf("block %x is accepted", block)
		}
	}
}
