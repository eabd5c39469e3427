package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/fsync"
	"weida/internal/host/wait"
	"weida/internal/text/input"
	"weida/wal"
)

// unlockTimeout is how long to wait for a node of a killed `dev` to exit. Such a node stops by itself when its standard
// input closes.
const unlockTimeout = 15 * time.Second

// HeldBy adds the locking process to a wal.ErrInUse error.
func HeldBy(data string, err error) error {
	if pid := holder(data); errors.Is(err, wal.ErrInUse) && pid != 0 {
		return fmt.Errorf("%w; it is locked by process %d%s", err, pid, commandOf(pid))
	}
	return err
}

// holder returns the process id in a data directory's pid file, or 0 if that process is not running.
func holder(data string) int {
	b, err := os.ReadFile(filepath.Join(data, nodefile.PIDFile))
	if err != nil {
		return 0
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil || pid <= 0 || commandOf(pid) == "" {
		return 0
	}
	return pid
}

// commandOf returns a process's command line in parentheses, or "" if it is not running.
func commandOf(pid int) string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || len(b) == 0 {
		return ""
	}
	return " (" + string(bytes.ReplaceAll(bytes.TrimRight(b, "\x00"), []byte{0}, []byte{' '})) + ")"
}

// AwaitUnlocked waits until no process locks a node's data directory. It never kills the holder, which may be unrelated
// to `dev`.
func AwaitUnlocked(ctx context.Context, name, data string, stderr io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, unlockTimeout)
	defer cancel()
	told := false
	for {
		lock, err := fsync.OS().Lock(filepath.Join(data, "LOCK"))
		if err == nil {
			return lock.Close()
		}
		if !errors.Is(err, fsync.ErrLocked) {
			return nil //nolint:nilerr // the node says better what is wrong with its directory
		}
		pid := holder(data)
		if !told {
			told = true
			fmt.Fprintf(stderr, "%s: process %d%s of an earlier dev still holds %s; waiting for it to exit\n",
				name, pid, commandOf(pid), data)
		}
		if !wait.Sleep(ctx, unlockPoll) {
			return fmt.Errorf("%s: process %d%s holds %s and did not stop within %v; no node was started, and nothing was "+
				"changed; check the process, and stop it with `kill %d`", name, pid, commandOf(pid), data, unlockTimeout, pid)
		}
	}
}

// unlockPoll is the interval between attempts to take the lock.
const unlockPoll = 50 * time.Millisecond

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

// check refuses to start a node that has run before on a directory without its data.
func (m startMark) check(data string) error {
	if _, err := os.Stat(filepath.Join(data, "groups")); !errors.Is(err, fs.ErrNotExist) || !m.isSet() {
		return nil
	}
	return exit.Errorf(exit.Displaced, "this node has run before, but %s holds none of its data; nothing was "+
		"started; check `data` in the node file, and that the volume is mounted; if the disk is lost, run `weida node "+
		"replace`; to begin an empty cluster after all disks are lost, remove %s", data, m.path)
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
