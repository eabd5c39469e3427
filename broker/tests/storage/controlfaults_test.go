//go:build full

package storage_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
)

// A full disk only delays a deletion, whether it affects the queue's log, the control log or both.
func TestDeletionOnAFullDisk(t *testing.T) {
	t.Parallel()
	for name, path := range map[string]string{"queue": "", "control": "1/*.seg", "both": "*.seg"} {
		for _, nth := range []int{1, 2} {
			virtual.Run(t, name, func(t *testing.T) {
				r, files := rig.NewFaultyFrames(t)
				r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
				dir := r.GroupDir(0, "demo")
				pattern := filepath.Join(filepath.Dir(dir), path)
				switch path {
				case "":
					pattern = filepath.Join(dir, "*.seg")
				case "*.seg":
					pattern = path
				}
				c := r.DemoConsumer("s", 1)
				d := c.Get(0, 1, "x")
				r.Change(rig.Remove("demo", time.Hour))
				files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: pattern}, nth, 3, fsync.ErrDiskFull)
				c.Send(&wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Accept})
				for {
					result, err := r.Nodes[0].Mutate(r.Ctx, rig.Remove("demo", 0))
					if err == nil && (result.Err == nil || result.Err.Reason == control.NotFound) {
						break
					}
					var no *wire.Error
					if !errors.As(err, &no) || no.Code != wire.NotCommitted {
						t.Fatalf("%+v, %v", result, err)
					}
				}
				r.AwaitGone("demo")
				if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
					t.Errorf("%s is still there: %v", dir, err)
				}
				r.MakeQueue("demo", control.QueueSpec{})
				if e := r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "new"); e.Offset != 0 {
					t.Errorf("%+v", e)
				}
				// Close reports a group that could not be closed cleanly before it was removed.
				if err := r.Nodes[0].Close(); err != nil && !errors.Is(err, fsync.ErrDiskFull) {
					t.Error(err)
				}
				r.Nodes[0] = nil
			})
		}
	}
}

// After a failed flush the control log refuses every change, at once and permanently. Queues keep serving, and no
// unflushed change takes effect.
func TestControlLogFails(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for try := 1; !controlLogFails(t); try++ {
			if try == 20 {
				t.Fatal("each time it was the flush of something else that failed")
			}
		}
	})
}

// controlLogFails reports whether the failed flush was that of the change. On a slow machine the node may still be
// writing its own status.
func controlLogFails(t *testing.T) bool {
	r, files := rig.NewFaultyFrames(t)
	dir := r.GroupDir(0, "demo")
	segments := filepath.Join(filepath.Dir(dir), "1", "*.seg")
	files.Fail(faultfs.Match{Op: faultfs.OpSync, Path: segments}, 1, -1, errors.New("input/output error"))
	_, err := r.Nodes[0].Mutate(r.Ctx, rig.Remove("demo", 0))
	var no *wire.Error
	if errors.As(err, &no) && no.Code == wire.NotCommitted {
		r.CloseBroken()
		return false
	}
	if !errors.As(err, &no) || no.Code != wire.MutationIndeterminate {
		t.Errorf("the one whose flush failed: %v", err)
	}
	if _, err = r.Nodes[0].Mutate(r.Ctx, rig.Remove("other", 0)); !errors.As(err, &no) || no.Code != wire.NotCommitted {
		t.Errorf("the next one: %v", err)
	}
	if e := r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "fine"); e.Evidence != wire.Stored(wire.Flushed) {
		t.Errorf("%+v", e)
	}
	if _, err := os.Stat(dir); err != nil {
		t.Errorf("a deletion that is not flushed was done: %v", err)
	}
	r.CloseBroken()
	return true
}

// Every mutation that races with Close is answered.
func TestMutationsDuringClose(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		var all sync.WaitGroup
		started := make(chan struct{}, 1024)
		for range 8 {
			node := r.Nodes[0]
			all.Go(func() {
				for {
					_, err := node.Mutate(context.Background(), control.Mutation{
						Verb: control.Apply, Kind: control.KindQueue, Name: "demo",
						Queue: &control.QueueSpec{Limits: control.QueueLimits{Messages: uint64(time.Now().UnixNano())}},
					})
					var no *wire.Error
					switch {
					case errors.As(err, &no) && (no.Code == wire.NotCommitted || no.Code == wire.MutationIndeterminate):
						return
					case err != nil:
						t.Error(err)
						return
					}
					select {
					case started <- struct{}{}:
					default:
					}
				}
			})
		}
		for range 50 {
			<-started
		}
		r.Close()
		all.Wait()
		r.Start(0)
		r.MakeQueue("demo", control.QueueSpec{})
	})
}

// A queue whose storage failed can be deleted, and a new queue of that name works.
func TestDeletionOfABrokenQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		dir := r.GroupDir(0, "demo")
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		p.Put(1, "x")
		segments := filepath.Join(dir, "*.seg")
		files.Fail(faultfs.Match{Op: faultfs.OpSync, Path: segments}, 1, 1, errors.New("input/output error"))
		p.Send(&wire.Publish{Seq: 2, Low: 1, Body: []byte("unknown")})
		rig.Frame[*wire.Indeterminate](p)
		r.Ask(&wire.OpenConsumer{Queue: "demo", Subscription: "s"}).End(wire.ReadOnly)
		r.Deletes()
		p.End(wire.QueueDeleted)
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is still there: %v", dir, err)
		}
		r.MakeQueue("demo", control.QueueSpec{})
		if e := r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "new"); e.Offset != 0 {
			t.Errorf("%+v", e)
		}
		r.CloseBroken()
	})
}

// A queue that could not be opened can be deleted; what was moved away is not touched.
func TestDeletionOfAQueueThatIsNotOpen(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
		here, away := r.GroupDir(0, "demo"), filepath.Join(r.Dir, "elsewhere")
		r.Close()
		rig.Move(t, here, away)
		r.Start(0)
		r.Deletes()
		r.MakeQueue("demo", control.QueueSpec{})
		if e := r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "new"); e.Offset != 0 {
			t.Errorf("%+v", e)
		}
		if _, err := os.Stat(filepath.Join(away, "manifest")); err != nil {
			t.Error(err)
		}
	})
}
