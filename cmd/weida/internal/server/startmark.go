package server

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/fsync"
	"weida/internal/text/input"
)

const certificateMax = 16 << 10

// startMark records, beside a key that is outside the data directory, that a node has run with the key.
//
// Such a key outlives its disk. On an empty directory a seed would found its cluster again, and serve it without the
// queues. The mark is a copy of the key's certificate, so it does not apply to a new key in the same folder. The
// package's service may not write there, and its unit makes the copy instead.
type startMark struct {
	path        string
	certificate []byte // nil if the node has no such key, or the key has no certificate file
}

// startMarkOf returns the mark of a key file, whose path may be "".
func startMarkOf(key string) startMark {
	base, ok := strings.CutSuffix(key, nodefile.KeySuffix)
	if !ok {
		return startMark{}
	}
	certificate, _ := input.ReadFile(base+".crt", certificateMax) // the node reports a key pair that it cannot use
	return startMark{base + ".started", certificate}
}

func (m startMark) isSet() bool {
	stored, err := input.ReadFile(m.path, certificateMax)
	return err == nil && len(stored) > 0 && bytes.Equal(stored, m.certificate)
}

// check refuses to start a node on a directory without its data, if the node has run before or cannot know that.
func (m startMark) check(data string, f *nodefile.File, now time.Time) error {
	if _, err := os.Stat(filepath.Join(data, "groups")); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if m.isSet() {
		return exit.Errorf(exit.Displaced, "this node has run before, but %s holds none of its data; nothing was "+
			"started; check `data` in the node file, and that the volume is mounted; if the disk is lost, run `weida node "+
			"replace`; to begin an empty cluster after all disks are lost, remove %s", data, m.path)
	}
	// The members know whether a node that joins them has run before.
	if f.Join != nil || m.willBeSet() || isFirstStart(f.FirstStart, now) {
		return nil
	}
	return exit.Errorf(exit.Displaced, "%s is empty, and this node cannot tell whether it has run before, because it "+
		"may not write %s; nothing was started; if it has run, check that the volume is mounted, or run `weida node "+
		"replace`; for a new cluster, let it write to that folder, or add `firstStart: %s` to the node file",
		data, m.path, now.UTC().Format(time.DateOnly))
}

// isFirstStart reports whether now is on the day, in any time zone. The setting thus ends by itself.
func isFirstStart(day string, now time.Time) bool {
	const zones = 14 * time.Hour
	begin, err := time.Parse(time.DateOnly, day)
	return err == nil && now.After(begin.Add(-zones)) && now.Before(begin.Add(24*time.Hour+zones))
}

// markedVariable is set by a service manager that writes the mark for the node.
const markedVariable = "WEIDA_UNIT_MARKS_START"

// willBeSet reports whether a start leaves the mark, or needs none.
func (m startMark) willBeSet() bool {
	if len(m.certificate) == 0 || os.Getenv(markedVariable) != "" {
		return true
	}
	probe, err := os.CreateTemp(filepath.Dir(m.path), ".started-")
	return err == nil && errors.Join(probe.Close(), os.Remove(probe.Name())) == nil
}

// set writes the mark. It does nothing in a folder that the node may not change.
func (m startMark) set() error {
	if len(m.certificate) == 0 || m.isSet() {
		return nil
	}
	err := fsync.WriteFileAtomic(fsync.OS(), filepath.Dir(m.path), filepath.Base(m.path), m.certificate)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return nil
	}
	return err
}
