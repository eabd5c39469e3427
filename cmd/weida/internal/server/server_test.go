package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/api/status"
	"weida/cmd/weida/internal/nodefile"
	"weida/fsync"
	"weida/wal"
)

func mustNotStart(*broker.Node, *nodefile.File) error { return errors.New("it started") }

// Invalid consensus settings are refused before anything starts.
func TestConsensusOfANodeFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "n1.yaml")
	text := "name: n1\ndata: data\nlisten: 127.0.0.1:0\nconsensus:\n  election: 200ms\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	err := Run(t.Context(), path, status.Version{}, mustNotStart)
	if err == nil || !strings.Contains(err.Error(), "three heartbeats") {
		t.Errorf("%v", err)
	}
}

// A flushInterval of zero is refused, and not taken for the default.
func TestZeroFlushInterval(t *testing.T) {
	t.Parallel()
	for value, says := range map[string]string{"0s": "0s is not between 100ms and 1m", "150ms": "not a multiple"} {
		path := filepath.Join(t.TempDir(), "n1.yaml")
		text := "name: n1\ndata: data\nlisten: 127.0.0.1:0\nflushInterval: " + value + "\n"
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := Run(t.Context(), path, status.Version{}, mustNotStart)
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", value, err)
		}
	}
}

// onWrite calls a function with what is written.
type onWrite func(string)

func (f onWrite) Write(b []byte) (int, error) {
	f(string(b))
	return len(b), nil
}

// A data directory locked by a node of an earlier dev is waited for. The notice and the lock error both name the
// process.
func TestLockHolderIsNamedAndWaitedFor(t *testing.T) {
	data := t.TempDir()
	lock, err := fsync.OS().Lock(filepath.Join(data, "LOCK"))
	if err != nil {
		t.Fatal(err)
	}
	me := fmt.Sprintf("process %d", os.Getpid())
	if err := os.WriteFile(filepath.Join(data, "pid"), fmt.Appendln(nil, os.Getpid()), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := HeldBy(data, wal.ErrInUse); !strings.Contains(err.Error(), me) {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var said []string
	note := onWrite(func(s string) { said = append(said, s) })
	if err := AwaitUnlocked(ctx, "n1", data, note); err == nil || !strings.Contains(err.Error(), "no node was started") ||
		!strings.Contains(err.Error(), me) {
		t.Error(err)
	}
	release := onWrite(func(s string) {
		said = append(said, s)
		if err := lock.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := AwaitUnlocked(t.Context(), "n1", data, release); err != nil {
		t.Error(err)
	}
	if len(said) != 2 || !strings.Contains(said[1], me) || !strings.Contains(said[1], "waiting for it to exit") {
		t.Errorf("%q", said)
	}
	if err := HeldBy(filepath.Join(data, "none"), wal.ErrInUse); err != wal.ErrInUse { //nolint:errorlint // as it was
		t.Error(err)
	}
}

// followedLimits passes each limit to followMemoryLimit, and returns the runtime's limit after each.
func followedLimits(limits ...uint64) (applied []int64) {
	next := make(chan uint64, 1)
	next <- 0
	stop := followMemoryLimit(slog.New(slog.DiscardHandler), func() uint64 { return <-next }, 1)
	for _, limit := range limits {
		for range 3 { // the third fits into the buffer once the first was applied
			next <- limit
		}
		applied = append(applied, debug.SetMemoryLimit(-1))
	}
	close(next)
	stop()
	return applied
}

func TestMemoryLimitFollowsTheGroup(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	got := followedLimits(100<<30, 200<<30, 0)
	for i, want := range []int64{80 << 30, 160 << 30, math.MaxInt64} {
		if got[i] != want {
			t.Errorf("step %d: the runtime's limit is %d, want %d", i, got[i], want)
		}
	}
}

func TestMemoryLimitOfTheEnvironmentWins(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off")
	before := debug.SetMemoryLimit(-1)
	stop := followMemoryLimit(slog.New(slog.DiscardHandler), func() uint64 { return 100 << 30 }, memoryLimitEvery)
	defer stop()
	if got := debug.SetMemoryLimit(-1); got != before {
		t.Errorf("the runtime's limit changed from %d to %d", before, got)
	}
}
