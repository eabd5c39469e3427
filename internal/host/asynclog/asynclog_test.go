package asynclog

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// destination blocks until resume is closed, and fails while broken is set.
type destination struct {
	resume chan struct{}
	broken bool
	lines  []string
}

func (d *destination) Write(p []byte) (int, error) {
	<-d.resume
	if d.broken {
		return 0, io.ErrClosedPipe
	}
	d.lines = append(d.lines, string(p))
	return len(p), nil
}

func TestStalledDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &destination{resume: make(chan struct{})}
		h := NewHandler(slog.NewTextHandler(d, nil))
		log := slog.New(h).With("queue", "q")
		const kept, dropped = 1 + queueMax, 7
		log.Info("line", "i", 0)
		synctest.Wait() // the first line is being written
		for i := 1; i < kept+dropped; i++ {
			log.Info("line", "i", i)
		}
		if got := h.Dropped(); got != dropped {
			t.Errorf("%d lines were dropped, want %d", got, dropped)
		}
		close(d.resume)
		h.Close()
		if len(d.lines) != kept+1 {
			t.Fatalf("%d lines were written, want %d", len(d.lines), kept+1)
		}
		for i, line := range d.lines[:kept] {
			if !strings.HasSuffix(line, fmt.Sprintf("queue=q i=%d\n", i)) {
				t.Fatalf("line %d is %q", i, line)
			}
		}
		if last := d.lines[kept]; !strings.HasSuffix(last, "was not read\" number=7\n") {
			t.Errorf("the last line is %q", last)
		}
	})
}

func TestFailingDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &destination{resume: make(chan struct{}), broken: true}
		close(d.resume)
		w := NewWriter(d)
		fmt.Fprintln(w, "a")
		fmt.Fprintln(w, "b")
		w.Flush()
		d.broken = false
		fmt.Fprintln(w, "c")
		w.Close()
		const want = "weida: 2 lines were dropped because this output was not read\nc\n"
		if got := strings.Join(d.lines, ""); got != want || w.Dropped() != 2 {
			t.Errorf("got %q and %d dropped", got, w.Dropped())
		}
	})
}

func TestCloseIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &destination{resume: make(chan struct{})}
		w := NewWriter(d)
		fmt.Fprintln(w, "under way")
		fmt.Fprintln(w, "waiting")
		start := time.Now()
		w.Close()
		if waited := time.Since(start); waited != DrainTime {
			t.Errorf("Close waited %v, want %v", waited, DrainTime)
		}
		fmt.Fprintln(w, "late")
		close(d.resume)
		synctest.Wait()
		if got := strings.Join(d.lines, ""); got != "under way\n" || w.Dropped() != 2 {
			t.Errorf("got %q and %d dropped", got, w.Dropped())
		}
	})
}
