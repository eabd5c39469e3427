package dormant

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/internal/datadir"
	"weida/fsync"
)

func newFile(t *testing.T) (f *File, path string) {
	dir := t.TempDir()
	return &File{Dir: datadir.Dir{FS: fsync.OS(), Path: dir, Log: slog.Default()}}, filepath.Join(dir, FileName)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func summaryOf(uid, version uint64) *Summary {
	return &Summary{Version: version, Group: status.Group{ID: uid, Queue: "a\nb"}}
}

// Each byte of a line is damaged in turn, and the file is cut at each byte.
func TestDamageCostsOnlyItsLine(t *testing.T) {
	f, path := newFile(t)
	check(t, f.Add([]*Summary{summaryOf(7, 1)}))
	first, err := os.ReadFile(path)
	check(t, err)
	check(t, f.Add([]*Summary{summaryOf(7, 2)}))
	both, err := os.ReadFile(path)
	check(t, err)
	for at := len(first) + 1; at < len(both)-1; at++ {
		flipped := append([]byte(nil), both...)
		flipped[at] ^= 1
		for _, content := range [][]byte{flipped, both[:at]} {
			check(t, os.WriteFile(path, content, 0o600))
			check(t, f.Add([]*Summary{summaryOf(8, 3)}))
			got, err := f.Load()
			if err != nil || len(got) != 2 || got[7].Version != 1 || got[8].Version != 3 {
				t.Fatalf("after damage at byte %d: %v, %v", at, got, err)
			}
		}
	}
}

func TestCompactKeepsTheLastLinesOfExistingQueues(t *testing.T) {
	f, _ := newFile(t)
	for version := range uint64(spareLines) {
		check(t, f.Add([]*Summary{summaryOf(7, version), summaryOf(8, version)}))
	}
	check(t, f.Compact(1, func(uid uint64) bool { return uid == 7 }))
	got, err := f.Load()
	if err != nil || f.lines != 1 || got[7].Version != spareLines-1 {
		t.Errorf("%d lines have %v, %v", f.lines, got, err)
	}
}

// The summaries of 100,000 replicas are larger than any other of the node's own files may be.
func TestLargeFileIsRead(t *testing.T) {
	f, _ := newFile(t)
	name := strings.Repeat("q", 1<<20)
	for uid := range uint64(70) {
		check(t, f.Add([]*Summary{{Group: status.Group{ID: uid, Queue: name}}}))
	}
	summaries, err := f.Load()
	if err != nil || len(summaries) != 70 {
		t.Errorf("the file has %d of 70 summaries: %v", len(summaries), err)
	}
}
