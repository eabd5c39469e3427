package queue

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"
	"unsafe"
)

func TestInvalidCompressedCommands(t *testing.T) {
	for _, c := range []Command{
		{Kind: Publish, Codec: codecMax + 1, Length: 9},
		{Kind: Publish, Codec: 1, Length: 9, HeaderBytes: 9},
		{Kind: Publish, Codec: 1, Length: -1},
		{Kind: Purge, Codec: 1, Length: 9},
	} {
		if _, err := Decode(c.Append(nil)); err == nil {
			t.Errorf("%+v was decoded", c)
		}
	}
}

// The encoding is stored, and a state needs cluster version 7 only while it holds a compressed message.
func TestSnapshotOfCompressedMessages(t *testing.T) {
	var s State
	s.Apply(Command{Kind: Publish, Body: Ref{1, 1}, Codec: 1, Length: 100}, nil)
	s.Apply(Command{
		Kind: Publish, Body: Ref{1, 2}, Codec: 2, Length: 100, Digest: [16]byte{7}, Large: &Large{Length: 50},
	}, nil)
	raw, zeros := s.Snapshot(), strings.Repeat("00", 15)
	stretches := "39" + "09" + "01" + "01" + "02" + "64" + // term 1, codec 1, ref 1, 100 bytes
		"09" + "0a" + "02" + "00" + zeros + "0107" + zeros + "32" + "00" // codec 2, both digests, 50 stored bytes
	count := "0b0102" + "00"
	text := hex.EncodeToString(raw)
	if !strings.HasPrefix(text, "06") || !strings.Contains(text, stretches) || !strings.HasSuffix(text, count) {
		t.Fatal(text)
	}
	back, err := Restore(raw)
	if err != nil || !bytes.Equal(back.Snapshot(), raw) || !back.hasExtensions() {
		t.Fatal(err)
	}
	for harmed, want := range map[string]string{
		"04" + strings.TrimSuffix(text[2:], count):   "without their count",
		strings.TrimSuffix(text, count) + "0b010100": "the count is wrong",
		strings.TrimSuffix(text, "00") + count:       "wrong or repeated",
		strings.Replace(text, "090a02", "090a03", 1): "undefined",
		strings.Replace(text, "090a02", "090a01", 1): "unchanged",
	} {
		b, _ := hex.DecodeString(harmed)
		if _, err := Restore(b); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", harmed, err, want)
		}
	}
	if s.Apply(Command{Kind: Purge}, nil); s.hasExtensions() {
		t.Error("the snapshot of an empty queue has extensions")
	}
}

// The codec uses bytes that were padding.
func TestCodecTakesNoMemory(t *testing.T) {
	if m, c := unsafe.Sizeof(message{}), unsafe.Sizeof(cells{}); m > 56 || c > 56 {
		t.Errorf("a message has %d bytes, and cells have %d", m, c)
	}
}
