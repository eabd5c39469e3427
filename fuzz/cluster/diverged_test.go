//go:build system

package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// The leader is killed right after it confirmed a burst. The one follower that has the burst is restored from an older
// copy, and elects a leader with the node that was down. The status names the old leader's replica.
func TestDivergenceAfterKill(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	r.apply("q", control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: "n1"}})
	r.voters(3)
	publish := func(copies, n int) {
		c := r.client()
		defer c.Close()
		r.must(r.publishCopies(c, "q", copies, n, []byte("message")))
	}
	publish(3, 5)
	full, restored, lagging := r.nodes[0], r.nodes[1], r.nodes[2]
	dir, backup := r.groupDir(restored, "q"), filepath.Join(r.Dir, "backup")
	r.stop(restored)
	r.must(os.CopyFS(backup, os.DirFS(dir)))
	r.start(restored)
	r.stop(lagging)
	r.moved("q", full, true)
	publish(2, 1000)
	r.kill(full, restored)
	r.must(errors.Join(os.RemoveAll(dir), os.Rename(backup, dir)))
	r.start(restored, lagging)
	publish(2, 3)
	r.start(full)
	r.within(hang, "the status names the diverged replica", func() error {
		g, err := r.group("queue/q")
		if err == nil && !strings.Contains(g.Why, full.Name+" has diverged: the other replicas lost at least 1000 ") {
			err = fmt.Errorf("it says %q", g.Why)
		}
		if err == nil {
			t.Log(g.Why)
		}
		return err
	})
}
