package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"weida/cmd/weida/internal/nodefile"
	"weida/fsync"
	"weida/internal/host/wait"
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
