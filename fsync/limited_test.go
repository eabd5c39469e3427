package fsync_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"weida/fsync"
	"weida/fsync/faultfs"
)

// On a device that is the limit, flushes beside a slow SyncFS would only add to its queue.
func TestLimitedDeviceGetsNoSecondFlush(t *testing.T) {
	for slowRounds, wantSyncs := range map[int]bool{0: true, 4: false} {
		bubble(t, func(t *testing.T) {
			r := newRig(t, auto())
			list := r.groups(10)
			request := func() *faultfs.Gate {
				for _, g := range list {
					g.request()
				}
				return r.fs.Gate(faultfs.Match{Op: faultfs.OpSyncFS})
			}
			gate := request()
			r.Start()
			for range slowRounds {
				time.Sleep(80 * time.Millisecond)
				next := request()
				gate.Open()
				gate = next
			}
			before := r.calls(faultfs.OpSync, "")
			time.Sleep(5 * time.Second)
			if syncs := r.calls(faultfs.OpSync, "") - before; (syncs > 0) != wantSyncs {
				t.Errorf("%d flushes of single files after %d slow rounds", syncs, slowRounds)
			}
			gate.Open()
			r.ok(r.Close())
		})
	}
}

// A disk that flushes files does answer, although they keep a SyncFS waiting.
func TestOvertakenSyncFSIsNoStall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t, auto())
		list := r.groups(10)
		gate := r.fs.Gate(faultfs.Match{Op: faultfs.OpSyncFS})
		defer gate.Open()
		for _, g := range list {
			g.request()
		}
		r.Start()
		for range 60 {
			time.Sleep(time.Second)
			list[0].request()
		}
		r.ok(r.Flusher.Err())
		time.Sleep(26 * time.Second)
		synctest.Wait()
		if err := r.Flusher.Err(); !errors.Is(err, fsync.ErrStalled) {
			t.Errorf("after a silence: %v", err)
		}
	})
}
