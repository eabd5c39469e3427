package main

import (
	"bufio"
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
)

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
