//go:build full

package messages

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
)

// sink counts the lines that have left, and may fail.
type sink struct {
	mu    sync.Mutex
	lines int   // guarded by mu
	fail  error // guarded by mu
}

func (s *sink) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fail != nil {
		return 0, s.fail
	}
	s.lines += bytes.Count(b, []byte("\n"))
	return len(b), nil
}

func (s *sink) left() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lines
}

func lineOf(i int) func(*bufio.Writer) error {
	return func(w *bufio.Writer) error {
		_, err := w.WriteString(strconv.Itoa(i) + "\n")
		return err
	}
}

// TestSettleLoop: deliveries are settled in order, each once, and none before its line has left the process.
func TestSettleLoop(t *testing.T) {
	out := &sink{}
	next := uint64(0)
	tk := newSettleLoop(t.Context(), bufio.NewWriterSize(out, 64), func(d *client.Delivery, _ context.Context) error {
		if d.Offset != next || out.left() <= int(d.Offset) {
			t.Errorf("settled %d after %d, with %d lines out", d.Offset, next, out.left())
		}
		next++
		return nil
	}, nil)
	const n = 10_000
	for i := range n {
		if err := tk.take(&client.Delivery{Offset: uint64(i)}, lineOf(i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := tk.end(); err != nil || next != n {
		t.Errorf("%d settled, %v", next, err)
	}
}

// TestSettleLoopFails: nothing is settled that could not be printed, and an error of either side ends both.
func TestSettleLoopFails(t *testing.T) {
	broken := errors.New("as the test says")
	for _, c := range []struct {
		name                 string
		write, print, settle error
		settled              uint64
	}{
		{"write", broken, nil, nil, 0},
		{"print", nil, broken, nil, 0},
		{"settle", nil, nil, broken, 1}, // tried once
	} {
		t.Run(c.name, func(t *testing.T) {
			settled := uint64(0)
			out := bufio.NewWriter(&sink{fail: c.write})
			tk := newSettleLoop(t.Context(), out, func(*client.Delivery, context.Context) error {
				settled++
				return c.settle
			}, nil)
			var err error
			for i := 0; err == nil && i < 3*unflushedMax; i++ { // it must not block forever
				err = tk.take(&client.Delivery{}, func(w *bufio.Writer) error {
					return errors.Join(c.print, lineOf(i)(w))
				})
			}
			if err == nil {
				t.Error("it went on")
			}
			if err := tk.end(); !errors.Is(err, broken) || settled != c.settled {
				t.Errorf("%d settled, %v", settled, err)
			}
		})
	}
}

// Stale settles, as after a leader change, do not stop the loop. They are reported at the end.
func TestSettleLoopSurvivesStaleSettles(t *testing.T) {
	const n, stale = 3 * unflushedMax, 10
	settled := 0
	tk := newSettleLoop(t.Context(), bufio.NewWriter(&sink{}), func(d *client.Delivery, _ context.Context) error {
		if d.Offset < stale {
			return &wire.Error{Code: wire.StaleSettle}
		}
		settled++
		return nil
	}, nil)
	for i := range n {
		if err := tk.take(&client.Delivery{Offset: uint64(i)}, lineOf(i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := tk.end(); err == nil || exit.Status(err) != exit.Refused || settled != n-stale {
		t.Errorf("%d settled, %v", settled, err)
	}
}

// A node that stays away inside a body ends sub with one line, although the body and the consumer both fail.
func TestLostInsideABodyIsOneError(t *testing.T) {
	lost := &client.LostError{Addr: "n1:7443", Err: io.ErrUnexpectedEOF}
	err := consumerError(errors.Join(&bodyError{&client.Delivery{Queue: "demo", Length: 7}, lost}, lost))
	if exit.Status(err) != exit.Unreachable || strings.Contains(err.Error(), "\n") ||
		!strings.HasPrefix(err.Error(), "the connection was lost inside the body of demo/0 (7 bytes)") {
		t.Errorf("got %v", err)
	}
}

// Writers race for the same names with different bodies. Each name has one winner, whose body is in the file.
func TestOutDirHasOneWinnerPerName(t *testing.T) {
	const writers, names = 4, 50
	dir := t.TempDir()
	var won [writers][names]bool
	body := func(writer int) string { return strings.Repeat("x", 70_000) + strconv.Itoa(writer) }
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for i := range names {
				_, err := (&outDir{path: dir}).store(uint64(i), strings.NewReader(body(w)))
				if won[w][i] = err == nil; err != nil && !strings.Contains(err.Error(), "exists with other content") {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	for i := range names {
		got, err := os.ReadFile(filepath.Join(dir, strconv.Itoa(i)))
		if err != nil {
			t.Fatal(err)
		}
		winners := 0
		for w := range writers {
			if won[w][i] != (string(got) == body(w)) {
				t.Errorf("file %d: writer %d succeeded: %v, and the content says otherwise", i, w, won[w][i])
			}
			if won[w][i] {
				winners++
			}
		}
		if winners != 1 {
			t.Errorf("file %d has %d winners", i, winners)
		}
	}
	if list, err := os.ReadDir(dir); err != nil || len(list) != names {
		t.Errorf("%d files, %v", len(list), err)
	}
}

func TestOutDirLeavesNoPartialBody(t *testing.T) {
	dir, err := openOutDir(filepath.Join(t.TempDir(), "a", "b"), true)
	if err != nil {
		t.Fatal(err)
	}
	lost := errors.New("connection lost")
	if _, err := dir.store(0, io.MultiReader(strings.NewReader("half"), iotest.ErrReader(lost))); !errors.Is(err, lost) {
		t.Errorf("store: %v", err)
	}
	if list, err := os.ReadDir(dir.path); err != nil || len(list) != 0 {
		t.Errorf("files %v, %v", list, err)
	}
}

// A delivery is settled only after a sync that began when its line had been written, and not after one that failed.
func TestSettleLoopSettlesOnlyWhatIsSynced(t *testing.T) {
	out, broken := &sink{}, errors.New("fsync failed")
	synced, settled := 0, 0
	tk := newSettleLoop(t.Context(), bufio.NewWriter(out), func(d *client.Delivery, _ context.Context) error {
		if settled++; int(d.Offset) >= synced {
			t.Errorf("settled %d with %d lines synced", d.Offset, synced)
		}
		return nil
	}, func() error {
		if synced >= unflushedMax {
			return broken
		}
		synced = out.left()
		return nil
	})
	for i := range 10 * unflushedMax {
		if tk.take(&client.Delivery{Offset: uint64(i)}, lineOf(i)) != nil {
			break
		}
	}
	if err := tk.end(); !errors.Is(err, broken) || settled == 0 {
		t.Errorf("%d settled, %v", settled, err)
	}
}
