//go:build system

package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

// Under load, a node is killed and restarted with a corrupt log or a missing directory: the queue's leader, a follower,
// and a control log in turn. Every group recovers without an operator, no confirmed message is lost, and the damaged
// files are set aside.
func TestDamageHealsInUse(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	l := r.create("q")
	finish := r.inUse(wire.Replicated(2, wire.Flushed), 200, time.Millisecond, l)
	r.awaitTraffic(l)
	for _, s := range []struct {
		what  string
		leads bool
		group uint64
		ruin  func(dir string) error
	}{
		{"the leader's log", true, l.uid, flipped},
		{"a follower's directory", false, l.uid, os.RemoveAll},
		{"a follower's log", false, l.uid, flipped},
		{"a node's control log", false, 1, flipped},
	} {
		r.healthy(hang)
		x := r.leader("q")
		if !s.leads {
			x = r.others(x)[0]
		}
		dir := filepath.Join(x.Dir, "groups", fmt.Sprint(s.group))
		before := quarantined(t, dir)
		r.kill(x)
		r.must(s.ruin(dir))
		r.awaitTraffic(l)
		began := time.Now()
		r.start(x)
		r.within(hang, "what was damaged lies aside", func() error {
			if n := quarantined(t, dir); n != before+1 {
				return fmt.Errorf("%d of group %d do", n-before, s.group)
			}
			return nil
		})
		r.healthy(hang)
		t.Logf("%s, on %s: healthy after %v", s.what, x.Name, time.Since(began).Round(time.Millisecond))
		r.awaitTraffic(l)
	}
	finish()
}

// quarantined counts the directories that were set aside for a group.
func quarantined(t *testing.T, dir string) int {
	t.Helper()
	list, err := fs.Glob(os.DirFS(filepath.Dir(dir)), filepath.Base(dir)+".lost-*")
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

// flipped changes a byte of a record's header in the middle of a group's last segment. The log would open around a
// damaged body.
func flipped(dir string) error {
	list, err := filepath.Glob(filepath.Join(dir, "*.seg"))
	for _, path := range slices.Backward(list) {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		// A shorter one was made ahead, or is the end of a log that nothing promises yet.
		if n := len(bytes.TrimRight(b, "\x00")); n >= 4<<10 {
			b[bytes.LastIndex(b[:n/2], []byte("WERC"))+20] ^= 0x10
			return os.WriteFile(path, b, 0o600)
		}
	}
	return errors.Join(err, fmt.Errorf("there is no segment with anything in it in %s", dir))
}
