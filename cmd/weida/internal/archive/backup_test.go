package archive

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/wire"
)

var update = flag.Bool("update", false, "write testdata/v9.hex again: only with a new format version")

var testHeader = Header{ID: "0123456789abcdef", Created: time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC)}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func queueNamed(name string) Resource {
	return Resource{Kind: "Queue", Name: name, Spec: json.RawMessage(`{"replicas":3}`)}
}

func add(t *testing.T, w *Writer, offset uint64, body string) {
	t.Helper()
	must(t, w.Message(offset, int64(len(body)), Properties{}, strings.NewReader(body)))
}

// written returns the file that fill produces.
func written(t *testing.T, fill func(*Writer)) []byte {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "backup"))
	must(t, err)
	defer f.Close()
	w, err := NewWriter(f, testHeader)
	must(t, err)
	fill(w)
	must(t, w.Close())
	b, err := os.ReadFile(f.Name())
	must(t, err)
	return b
}

var (
	delayed = Properties{
		Headers: wire.Headers{{Key: "trace", Value: "a,b=\xff"}, {Key: "empty"}}, Delay: time.Minute, TTL: time.Hour,
	}
	dead = Properties{Dead: wire.ReasonMaxAttempts, Attempts: 5}
	aged = Properties{
		Headers: wire.Headers{{Key: wire.HeaderOriginQueue, Value: "jobs"}}, Age: time.Second, Origin: OriginUntrusted,
	}
)

func small(t *testing.T) []byte {
	return written(t, func(w *Writer) {
		must(t, w.Resource(Resource{Kind: "Connector", Name: "out", Spec: []byte(`{"queue":"orders"}`), SetBy: "ops"}))
		must(t, w.BeginQueue(queueNamed("empty")))
		must(t, w.EndQueue(nil))
		must(t, w.BeginQueue(queueNamed("orders")))
		add(t, w, 3, "first")
		add(t, w, 4, "settled meanwhile")
		add(t, w, 5, "")
		add(t, w, 9, "last")
		must(t, w.Message(10, 5, delayed, strings.NewReader("later")))
		must(t, w.Message(11, 6, dead, strings.NewReader("poison")))
		must(t, w.Message(12, 3, aged, strings.NewReader("old")))
		must(t, w.EndQueue(Ranges{{3, 4}, {5, 6}, {9, 13}}))
	})
}

// contents lists what a restore of the file loads.
func contents(t *testing.T, file []byte) (lines []string) {
	t.Helper()
	b, err := Verify(bytes.NewReader(file))
	must(t, err)
	for _, r := range b.Resources {
		lines = append(lines, fmt.Sprintf("%s %s %s%s", r.Kind, r.Name, r.Spec, r.SetBy))
	}
	for _, q := range b.Queues {
		lines = append(lines, fmt.Sprintf("%s: %d messages, %d bytes, largest %d", q.Name, q.Messages, q.Bytes, q.Largest))
		for m, err := range q.All() {
			must(t, err)
			if m.Body != nil {
				m.Bytes, err = io.ReadAll(m.Body)
				must(t, err)
			}
			lines = append(lines, fmt.Sprintf("%d %s", m.Offset, m.Bytes))
			if !m.isZero() {
				lines = append(lines, fmt.Sprintf("%q %v %v %q %d", m.Headers, m.Delay, m.TTL, m.Dead, m.Attempts))
			}
			if m.kind() == kindAged {
				lines = append(lines, fmt.Sprintf("age %v, origin %d", m.Age, m.Origin))
			}
		}
	}
	return lines
}

func TestGolden(t *testing.T) {
	const path = "testdata/v9.hex"
	if *update {
		var text []byte
		for b := small(t); len(b) > 0; b = b[min(len(b), 32):] {
			text = append(hex.AppendEncode(text, b[:min(len(b), 32)]), '\n')
		}
		must(t, os.WriteFile(path, text, 0o644))
	}
	golden := readHex(t, path)
	if !bytes.Equal(small(t), golden) {
		t.Error("the writer no longer produces " + path)
	}
	want := []string{
		`Connector out {"queue":"orders"}ops`, "empty: 0 messages, 0 bytes, largest 0",
		"orders: 6 messages, 66 bytes, largest 6", "3 first", "5 ", "9 last",
		"10 later", `[{"trace" "a,b=\xff"} {"empty" ""}] 1m0s 1h0m0s "" 0`, "11 poison", `[] 0s 0s "max-attempts" 5`,
		"12 old", `[{"weida-origin-queue" "jobs"}] 0s 0s "" 0`, "age 1s, origin 2",
	}
	// The other files were written by releases, and are never written again.
	released := []string{
		"testdata/v8.hex", "testdata/v7.hex", "testdata/v6.hex", "testdata/v5.hex", "testdata/v4.hex", "testdata/v3.hex",
	}
	for _, file := range append(released, path) {
		if d := cmp.Diff(want, contents(t, readHex(t, file))); d != "" {
			t.Error(d)
		}
	}
}

func TestLargeHeadersAreKept(t *testing.T) {
	for _, size := range []int{wire.HeaderBytesMax - 4, wire.HeaderBytesMax, 1 << 16, wire.LargeHeaderBytesMax - 6} {
		p := aged
		p.Headers = append(wire.Headers{{Key: "k", Value: strings.Repeat("v", size)}}, aged.Headers...)
		b, err := Verify(bytes.NewReader(written(t, func(w *Writer) {
			must(t, w.BeginQueue(queueNamed("failed")))
			must(t, w.Message(1, 4, p, strings.NewReader("body")))
			must(t, w.EndQueue(Ranges{{1, 2}}))
		})))
		must(t, err)
		if q := b.Queues[0]; q.Messages != 1 {
			t.Errorf("%d bytes: the queue is %+v", size, q)
		}
		for m, err := range b.Queues[0].All() {
			if must(t, err); !cmp.Equal(m.Properties, p) || string(m.Bytes) != "body" {
				t.Errorf("a message with a header of %d bytes has changed", size)
			}
		}
	}
}

// The file was written by a release, and is never written again.
func TestVersion2IsRead(t *testing.T) {
	want := []string{
		`Connector out {"queue":"orders"}`, "empty: 0 messages, 0 bytes, largest 0",
		"orders: 5 messages, 39 bytes, largest 6", "3 first", "5 ", "9 last",
		"10 later", `[{"trace" "a,b=\xff"} {"empty" ""}] 1m0s 1h0m0s "" 0`, "11 poison", `[] 0s 0s "max-attempts" 5`,
	}
	if d := cmp.Diff(want, contents(t, readHex(t, "testdata/v2.hex"))); d != "" {
		t.Error(d)
	}
}

// The file was written by a release, and is never written again.
func TestVersion1IsRead(t *testing.T) {
	want := []string{
		`Connector out {"queue":"orders"}`, "empty: 0 messages, 0 bytes, largest 0",
		"orders: 3 messages, 9 bytes, largest 5", "3 first", "5 ", "9 last",
	}
	if d := cmp.Diff(want, contents(t, readHex(t, "testdata/v1.hex"))); d != "" {
		t.Error(d)
	}
}

func readHex(t *testing.T, path string) []byte {
	text, err := os.ReadFile(path)
	must(t, err)
	file, err := hex.DecodeString(strings.ReplaceAll(string(text), "\n", ""))
	must(t, err)
	return file
}

func TestPropertiesOfALargeBody(t *testing.T) {
	body, p := pattern(2*PieceSize+1), Properties{Headers: delayed.Headers, Delay: time.Microsecond}
	file := written(t, func(w *Writer) {
		must(t, w.BeginQueue(queueNamed("q")))
		must(t, w.Message(0, int64(len(body)), p, strings.NewReader(body)))
		if err := w.Message(1, 0, Properties{Dead: "bored"}, strings.NewReader("")); err == nil {
			t.Error("an unknown reason was written")
		}
		add(t, w, 1, "next")
		must(t, w.EndQueue(Ranges{{0, 2}}))
	})
	want := []string{"0 " + body, `[{"trace" "a,b=\xff"} {"empty" ""}] 1ms 0s "" 0`, "1 next"}
	if !cmp.Equal(want, contents(t, file)[1:]) {
		t.Error("the messages differ")
	}
}

func refused(t *testing.T, file []byte, what string, args ...any) {
	t.Helper()
	if _, err := Verify(bytes.NewReader(file)); !errors.As(err, new(*DamagedError)) {
		t.Fatalf("%s: got %v, want a DamagedError", fmt.Sprintf(what, args...), err)
	}
}

func TestEveryTruncationAndBitFlipIsRefused(t *testing.T) {
	file := small(t)
	for n := range file {
		refused(t, file[:n], "cut to %d bytes", n)
		for bit := range 8 {
			file[n] ^= 1 << bit
			refused(t, file, "bit %d of byte %d flipped", bit, n)
			file[n] ^= 1 << bit
		}
	}
	refused(t, append(file, 0), "a byte appended")
}

func pattern(n int) string {
	var b strings.Builder
	for i := 0; b.Len() < n; i++ {
		fmt.Fprintf(&b, "%d,", i)
	}
	return b.String()[:n]
}

func TestBodiesOfEverySize(t *testing.T) {
	sizes := []int{0, 1, PieceSize - 1, PieceSize, PieceSize + 1, 2 * PieceSize, 5*PieceSize + 7, 3}
	var want []string
	file := written(t, func(w *Writer) {
		must(t, w.BeginQueue(queueNamed("q")))
		for i, n := range sizes {
			add(t, w, uint64(i), pattern(n))
			want = append(want, fmt.Sprintf("%d %s", i, pattern(n)))
		}
		must(t, w.EndQueue(Ranges{{0, uint64(len(sizes))}}))
	})
	if !cmp.Equal(want, contents(t, file)[1:]) {
		t.Error("the bodies differ")
	}
}

func TestLargeBody(t *testing.T) {
	text := pattern(4 * PieceSize)
	var second int // where the body's second piece begins
	const pieceRecord = headSize + PieceSize + sumSize
	file := written(t, func(w *Writer) {
		must(t, w.BeginQueue(queueNamed("q")))
		second = int(w.Size()) + messageHead + pieceRecord
		add(t, w, 0, text)
		must(t, w.EndQueue(Ranges{{0, 1}}))
	})
	swapped := bytes.Clone(file)
	copy(swapped[second:], file[second+pieceRecord:][:pieceRecord])
	copy(swapped[second+pieceRecord:], file[second:][:pieceRecord])
	refused(t, swapped, "two pieces swapped")

	b, err := Verify(bytes.NewReader(file))
	must(t, err)
	for m, err := range b.Queues[0].All() {
		must(t, err)
		_, err = io.CopyN(io.Discard, m.Body, PieceSize+5)
		must(t, err)
		_, err = m.Body.Seek(0, io.SeekStart)
		must(t, err)
		if got, err := io.ReadAll(m.Body); err != nil || string(got) != text {
			t.Errorf("after a seek: %d bytes, %v", len(got), err)
		}
		file[second+100] ^= 1
		_, err = m.Body.Seek(0, io.SeekStart)
		must(t, err)
		if _, err := io.ReadAll(m.Body); !errors.As(err, new(*DamagedError)) {
			t.Errorf("a change after Verify gave %v", err)
		}
	}
}

func TestBrokenBodyAndDroppedQueueLeaveNothing(t *testing.T) {
	got := written(t, func(w *Writer) {
		must(t, w.BeginQueue(queueNamed("deleted")))
		add(t, w, 0, pattern(3*PieceSize))
		must(t, w.DropQueue())
		must(t, w.BeginQueue(queueNamed("q")))
		broken := io.MultiReader(strings.NewReader(pattern(2*PieceSize)), iotest.ErrReader(io.ErrClosedPipe))
		if err := w.Message(7, 3*PieceSize, Properties{}, broken); !errors.As(err, new(*BodyError)) {
			t.Fatalf("got %v, want a BodyError", err)
		}
		add(t, w, 7, "again")
		must(t, w.EndQueue(Ranges{{7, 8}}))
	})
	want := written(t, func(w *Writer) {
		must(t, w.BeginQueue(queueNamed("q")))
		add(t, w, 7, "again")
		must(t, w.EndQueue(Ranges{{7, 8}}))
	})
	if !bytes.Equal(got, want) {
		t.Errorf("the file has %d bytes, want %d equal ones", len(got), len(want))
	}
}

func TestMissingMessageFailsTheQueue(t *testing.T) {
	written(t, func(w *Writer) {
		must(t, w.BeginQueue(queueNamed("q")))
		add(t, w, 1, "a")
		add(t, w, 3, "b")
		for _, kept := range []Ranges{{{0, 2}}, {{1, 4}}, {{1, 2}, {4, 5}}} {
			if err := w.EndQueue(kept); err == nil {
				t.Errorf("EndQueue(%v) succeeded", kept)
			}
		}
	})
}

// TestInvalidContentIsRefused covers files whose checksums are right.
func TestInvalidContentIsRefused(t *testing.T) {
	kept := func(w *Writer, first, end byte) {
		must(t, w.write(kindKept, []byte{7: first, 15: end}))
	}
	for name, fill := range map[string]func(*Writer){
		"a control character": func(w *Writer) { must(t, w.BeginQueue(queueNamed("a\x1b[2J"))) },
		"a queue twice":       func(w *Writer) { must(t, w.BeginQueue(queueNamed("q"))) },
		"a late resource":     func(w *Writer) { must(t, w.Resource(exchangeNamed("e"))) },
		"an unknown record":   func(w *Writer) { must(t, w.write('X', nil)) },
		"a stray piece":       func(w *Writer) { must(t, w.write(kindPiece, []byte("x"))) },
		"a short message":     func(w *Writer) { must(t, w.write(kindMessage, []byte{7: 9, 15: 1})) },
		"a negative length":   func(w *Writer) { must(t, w.write(kindMessage, []byte{7: 9, 8: 0xff, 15: 0})) },
		"a falling offset":    func(w *Writer) { must(t, w.write(kindMessage, []byte{7: 4, 15: 0})) },
		"short properties":    func(w *Writer) { must(t, w.write(kindExtended, []byte{7: 9, 41: 0})) },
		"an endless delay":    func(w *Writer) { must(t, w.write(kindExtended, []byte{7: 9, 16: 1, 42: 0})) },
		"an unknown reason":   func(w *Writer) { must(t, w.write(kindExtended, []byte{7: 9, 40: 5, 42: 0})) },
		"an unknown origin":   func(w *Writer) { must(t, w.write(kindAged, []byte{7: 9, 24: 3, 51: 0})) },
		"an endless age":      func(w *Writer) { must(t, w.write(kindAged, []byte{7: 9, 16: 1, 51: 0})) },
		"a short age":         func(w *Writer) { must(t, w.write(kindAged, []byte{7: 9, 50: 0})) },
		"short headers":       func(w *Writer) { must(t, w.write(kindExtended, []byte{7: 9, 42: 1})) },
		"an invalid key":      func(w *Writer) { must(t, w.write(kindExtended, []byte{7: 9, 42: 3, 1, ' ', 0})) },
		"a missing message":   func(w *Writer) { kept(w, 5, 7) },
		"an empty range":      func(w *Writer) { kept(w, 5, 5) },
		"a range twice":       func(w *Writer) { kept(w, 5, 6); kept(w, 5, 6) },
	} {
		refused(t, written(t, func(w *Writer) {
			must(t, w.BeginQueue(queueNamed("q")))
			add(t, w, 5, "body")
			fill(w)
		}), "%s", name)
	}
}

func TestCopiesAreRead(t *testing.T) {
	many := Copies{Target: "b"}
	for i := range uint64(copiesPerRecord + 1) {
		many.Offsets.Add(Range{2 * i, 2*i + 1})
	}
	want := []Copies{{"a", Ranges{{3, 5}}}, many}
	b, err := Verify(bytes.NewReader(written(t, func(w *Writer) {
		must(t, w.BeginQueue(queueNamed("jobs")))
		must(t, w.Message(3, 1, dead, strings.NewReader("x")))
		add(t, w, 4, "settled meanwhile")
		must(t, w.EndQueue(Ranges{{3, 4}}))
		for _, c := range want {
			must(t, w.Copies(c))
		}
	})))
	must(t, err)
	if d := cmp.Diff(want, b.Queues[0].Copies); d != "" || !many.Offsets.Has(4) || many.Offsets.Has(5) {
		t.Error("the copies differ: " + d)
	}
}
