package compression

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"

	"weida/broker/wire"
)

var codecs = map[string]wire.Codec{"s2": wire.S2, "zstd": wire.Zstd}

// records returns n bytes of JSON lines.
func records(n int) []byte {
	var b []byte
	for r := rand.New(rand.NewPCG(1, 2)); len(b) < n; {
		b = fmt.Appendf(b, `{"id":%d,"status":"shipped","customer":{"name":"user%d","country":"DE"}}`+"\n",
			r.Uint32(), r.IntN(1000))
	}
	return b[:n]
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// unseekable hides all methods but Read.
type unseekable struct{ io.Reader }

func compress(t testing.TB, codec wire.Codec, s Source) (*Body, []byte) {
	t.Helper()
	b, err := Compress(t.Context(), codec, s)
	if err != nil {
		t.Fatal(err)
	}
	out, err := io.ReadAll(b)
	if err != nil || int64(len(out)) != b.Length {
		t.Fatalf("read %d of %d bytes: %v", len(out), b.Length, err)
	}
	return b, out
}

func sourceOf(body []byte) Source {
	return Source{Body: bytes.NewReader(body), Length: int64(len(body))}
}

// expectOriginal checks that each way of reading a compressed body gives the original and its digests.
func expectOriginal(t *testing.T, codec wire.Codec, compressed, headers, original []byte, claimed Digests) {
	t.Helper()
	n := int64(len(original))
	want := Digests{Body: xxh3.Hash128(original).Bytes(), Message: xxh3.Hash128(slices.Concat(headers, original)).Bytes()}
	got, err := Verify(iotest.DataErrReader(bytes.NewReader(compressed)), codec, n, headers)
	if err != nil || got != want || claimed != want || DigestOf(compressed) != want.Body {
		t.Fatalf("digests %x and %x, want %x: %v", got, claimed, want, err)
	}
	if len(compressed) >= len(original) {
		t.Fatalf("%d bytes became %d", n, len(compressed))
	}
	whole := make([]byte, n)
	if _, err := io.ReadFull(NewReader(bytes.NewReader(compressed), codec, n), whole); err != nil {
		t.Fatal(err)
	}
	pieces, err := io.ReadAll(iotest.HalfReader(NewReader(iotest.HalfReader(bytes.NewReader(compressed)), codec, n)))
	if err != nil || !bytes.Equal(pieces, original) || !bytes.Equal(whole, original) {
		t.Fatalf("read %d other bytes than the %d wanted: %v", len(pieces), n, err)
	}
}

func TestAppend(t *testing.T) {
	for _, codec := range codecs {
		for _, headers := range [][]byte{nil, []byte("\x01k\x01v")} {
			for _, n := range []int{SizeMin, SizeMin + 1, BlockSize - 1, BlockSize} {
				out, digests, ok := Append([]byte("before"), codec, headers, records(n))
				if !ok || !bytes.HasPrefix(out, []byte("before")) {
					t.Fatalf("%d bytes were not compressed", n)
				}
				expectOriginal(t, codec, out[len("before"):], headers, records(n), digests)
			}
		}
		for _, body := range [][]byte{nil, make([]byte, SizeMin-1), random(SizeMin), random(BlockSize)} {
			if out, _, ok := Append([]byte("before"), codec, nil, body); ok || string(out) != "before" {
				t.Errorf("a body of %d bytes was not left as it is", len(body))
			}
		}
	}
}

func TestCompress(t *testing.T) {
	// Each block saves a quarter, so the buffer fills before the end.
	overflowing := bytes.Repeat(slices.Concat(make([]byte, BlockSize/4), random(BlockSize/4*3)), 3*BufferMax/2/BlockSize)
	for name, c := range map[string]struct {
		body []byte
		tail bool
	}{
		"one byte more than a block": {body: records(BlockSize + 1)},
		"whole blocks":               {body: records(3 * BlockSize)},
		"a buffer that grows":        {body: records(8 << 20)},
		"random in the middle":       {body: slices.Concat(records(BlockSize), random(BlockSize), records(BlockSize))},
		"random to the end":          {slices.Concat(records(BlockSize), random(20*BlockSize+7)), true},
		"more than the buffer":       {overflowing, true},
	} {
		for codecName, codec := range codecs {
			t.Run(name+"/"+codecName, func(t *testing.T) {
				s := sourceOf(c.body)
				s.Headers = []byte("\x01k\x01v")
				b, out := compress(t, codec, s)
				expectOriginal(t, codec, out, s.Headers, c.body, b.Digests())
				if b.Buffered() > BufferMax {
					t.Errorf("it holds %d bytes", b.Buffered())
				}
				for _, stopAt := range []int64{b.Length, b.Length - 100} {
					err := b.Rewind()
					again, _ := io.ReadAll(io.LimitReader(b, stopAt))
					if err != nil || !b.CanRewind() || !bytes.Equal(again, out[:stopAt]) {
						t.Errorf("a second read differs: %v", err)
					}
				}
				s.Body = unseekable{bytes.NewReader(c.body)}
				if b, again := compress(t, codec, s); b.CanRewind() == c.tail || !bytes.Equal(again, out) {
					t.Errorf("without a seeker it differs, or CanRewind is %v", b.CanRewind())
				}
			})
		}
	}
}

// The digest covers each byte of the tail once, also if the first read ends in the middle of it.
func TestRewindWithinTheTail(t *testing.T) {
	body := slices.Concat(records(BlockSize), random(20*BlockSize))
	b, err := Compress(t.Context(), wire.S2, sourceOf(body))
	if err == nil {
		_, err = io.CopyN(io.Discard, b, b.Length-1000)
	}
	if err = errors.Join(err, b.Rewind()); err != nil {
		t.Fatal(err)
	}
	out, _ := io.ReadAll(b)
	expectOriginal(t, wire.S2, out, nil, body, b.Digests())
}

func TestIncompressibleBodyStays(t *testing.T) {
	body := slices.Concat(random(BlockSize), records(BlockSize))
	for _, codec := range codecs {
		moved := bytes.NewReader(slices.Concat([]byte("before"), body, []byte("after")))
		_, _ = moved.Seek(int64(len("before")), io.SeekStart)
		for _, src := range []io.Reader{moved, unseekable{bytes.NewReader(body)}} {
			b, out := compress(t, codec, Source{Body: src, Length: int64(len(body))})
			if b.Codec != wire.NoCodec || !bytes.Equal(out, body) || b.CanRewind() != (src == moved) {
				t.Errorf("codec %d, %d bytes, CanRewind %v", b.Codec, len(out), b.CanRewind())
			}
		}
	}
}

func TestCompressWithoutMemory(t *testing.T) {
	body := records(8 << 20)
	for _, limit := range []int64{0, growthMin} {
		s, reserved := sourceOf(body), int64(0)
		s.Reserve = func(n int64) bool {
			if reserved+n > limit {
				return false
			}
			reserved += n
			return true
		}
		b, out := compress(t, wire.S2, s)
		expectOriginal(t, wire.S2, out, nil, body, b.Digests())
		if b.Buffered() > reserved+blockMax {
			t.Errorf("it holds %d bytes and has reserved %d", b.Buffered(), reserved)
		}
	}
}

func TestFailingSources(t *testing.T) {
	body := slices.Concat(records(BlockSize), random(20*BlockSize))
	for _, n := range []int{0, 1, BlockSize, len(body) - 1} {
		b, err := Compress(t.Context(), wire.S2, Source{Body: bytes.NewReader(body[:n]), Length: int64(len(body))})
		if err == nil {
			_, err = io.ReadAll(b)
		}
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("a source of %d bytes: %v", n, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Compress(ctx, wire.S2, sourceOf(body)); !errors.Is(err, context.Canceled) {
		t.Errorf("after the context has ended: %v", err)
	}
	// A source that checks itself at its end, as the store does, withholds the last bytes.
	_, out := compress(t, wire.S2, sourceOf(body))
	broken := errors.New("broken")
	src := io.MultiReader(bytes.NewReader(out), iotest.ErrReader(broken))
	got, err := io.ReadAll(NewReader(src, wire.S2, int64(len(body))))
	if !errors.Is(err, broken) || len(got) == len(body) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(body), err)
	}
}

func TestInvalidBodies(t *testing.T) {
	const n = BlockSize + 5000
	for name, codec := range codecs {
		_, good := compress(t, codec, sourceOf(records(n)))
		otherDigest := bytes.Clone(good)
		otherDigest[len(good)-1]++
		for why, c := range map[string]struct {
			body   []byte
			length int64
			says   string
		}{
			"stated one byte less":  {good, n - 1, "beyond the stated size"},
			"stated one block less": {good, BlockSize, "continues beyond"},
			"stated one byte more":  {good, n + 1, "less than the stated size"},
			"stated nothing":        {good, 0, "size is 0"},
			"empty":                 {nil, n, "ends before"},
			"cut in a block":        {good[:100], n, "ends before"},
			"cut in the digest":     {good[:len(good)-1], n, "ends before"},
			"a byte too many":       {append(bytes.Clone(good), 0), n, "continues beyond"},
			"another digest":        {otherDigest, n, "digest does not match"},
			"a long block":          {[]byte("\xff\xff\xff\xff"), n, "invalid length"},
			"a short tail":          {make([]byte, n), n, "ends before"},
			"no block of the codec": {appendBlock(nil, bytes.Repeat([]byte{0xff}, 99)), n, "invalid"},
		} {
			_, err := Verify(bytes.NewReader(c.body), codec, c.length, nil)
			if !errors.As(err, new(*DamagedError)) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s, %s: %v", name, why, err)
			}
		}
	}
}

// oversized returns blocks of a few kilobytes that expand to 64 MiB.
func oversized(t testing.TB) map[wire.Codec][][]byte {
	zeros := make([]byte, 64<<20)
	var unsized bytes.Buffer // its frame does not state a size
	w := must(zstd.NewWriter(&unsized, zstd.WithEncoderConcurrency(1)))
	if _, err := w.Write(zeros); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	return map[wire.Codec][][]byte{
		wire.S2:   {s2.Encode(nil, zeros)},
		wire.Zstd: {w.EncodeAll(zeros, nil), unsized.Bytes(), bytes.Repeat(w.EncodeAll(zeros[:BlockSize], nil), 1024)},
	}
}

func TestExpansionTakesBoundedMemory(t *testing.T) {
	for codec, blocks := range oversized(t) {
		for i, block := range blocks {
			var before, after runtime.MemStats
			body := appendBlock(nil, block)
			runtime.ReadMemStats(&before)
			_, err := Verify(bytes.NewReader(body), codec, 1<<40, nil)
			runtime.ReadMemStats(&after)
			if err == nil || !strings.Contains(err.Error(), "beyond the stated size") {
				t.Errorf("codec %d, block %d: %v", codec, i, err)
			}
			if n := after.TotalAlloc - before.TotalAlloc; n > 2<<20 {
				t.Errorf("codec %d, block %d: %d bytes were allocated", codec, i, n)
			}
		}
	}
}

// The decoder never returns more than the stated size, and accepts only what decodes to exactly that with its digest.
func FuzzDecoder(f *testing.F) {
	for _, codec := range codecs {
		for _, body := range [][]byte{records(SizeMin), make([]byte, 2*BlockSize+1)} {
			_, out := compress(f, codec, sourceOf(body))
			f.Add(out, codec == wire.S2, uint32(len(body)))
		}
	}
	tail := xxh3.HashString128("tail").Bytes()
	f.Add(append([]byte("\x00\x00\x00\x00tail"), tail[:]...), true, uint32(len("tail")))
	f.Fuzz(func(t *testing.T, body []byte, isS2 bool, length uint32) {
		codec := map[bool]wire.Codec{true: wire.S2, false: wire.Zstd}[isS2]
		h := xxh3.New()
		n, readErr := io.Copy(h, unseekable{NewReader(bytes.NewReader(body), codec, int64(length))})
		if n > int64(length) || (n == int64(length) && n > 0) != (readErr == nil) {
			t.Fatalf("read %d of %d bytes: %v", n, length, readErr)
		}
		digests, err := Verify(bytes.NewReader(body), codec, int64(length), nil)
		switch valid := readErr == nil && h.Sum128().Bytes() == DigestOf(body); {
		case valid != (err == nil), valid && digests.Body != DigestOf(body):
			t.Fatalf("Read says %v, and Verify %v", readErr, err)
		case err != nil && !errors.As(err, new(*DamagedError)):
			t.Fatal(err)
		}
	})
}

func BenchmarkCodecs(b *testing.B) {
	for _, name := range []string{"s2", "zstd"} {
		for kind, body := range map[string][]byte{"json": records(16 << 10), "random": random(16 << 10)} {
			out, _, ok := Append(nil, codecs[name], nil, body)
			b.Run(name+"/compress/"+kind, func(b *testing.B) {
				b.SetBytes(int64(len(body)))
				for b.Loop() {
					Append(out[:0], codecs[name], nil, body)
				}
			})
			if !ok {
				continue
			}
			b.Run(name+"/verify/"+kind, func(b *testing.B) {
				b.SetBytes(int64(len(body)))
				for b.Loop() {
					if _, err := Verify(bytes.NewReader(out), codecs[name], int64(len(body)), nil); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
