//go:build full

package storage_test

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"path/filepath"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/virtual"
)

// cutConsumer is a consumer of a queue with one replica, whose node loses power.
type cutConsumer struct {
	*rig.Frames
	disk     *memfs.FS
	files    *faultfs.FS
	flushes  *faultfs.Gate // nil before holdFlushes
	consumer *client.Consumer
	next     func() (*client.Delivery, error, bool)
	taken    uint64
}

// newCutConsumer flushes messages, and opens a consumer that has no credit yet.
func newCutConsumer(t *testing.T, subscription string, bodies ...[]byte) *cutConsumer {
	r := &cutConsumer{disk: memfs.New()}
	r.files = faultfs.New(r.disk)
	r.Frames = rig.NewFrames(t, func(c *broker.Config) {
		rig.OnFiles(c, r.files)
		rig.Must(t, fsync.MkdirAll(r.disk, filepath.Dir(c.Dir)))
	})
	conn := r.Client()
	for _, body := range bodies {
		_, err := conn.PublishMessage(r.Ctx, "demo", client.Message{Bytes: body, Want: rig.Flushed})
		r.Check(err)
	}
	r.consumer = r.Consumer(conn, "demo", client.ConsumerOptions{Subscription: subscription, Manual: true})
	t.Cleanup(r.consumer.Close)
	var stop func()
	r.next, stop = iter.Pull2(r.consumer.Deliveries(r.Ctx))
	t.Cleanup(stop)
	return r
}

// take grants credit for one delivery, and takes it.
func (r *cutConsumer) take() *client.Delivery {
	r.T.Helper()
	r.taken++
	r.consumer.Allow(r.taken)
	d, err, _ := r.next()
	if d == nil {
		r.T.Fatalf("the consumer ended: %v", err)
	}
	return d
}

// holdFlushes lets the queue flush what it has written, and holds its later flushes.
func (r *cutConsumer) holdFlushes() {
	time.Sleep(time.Second)
	r.flushes = r.files.Gate(faultfs.Match{Op: faultfs.OpSync, Path: r.Segments()})
	r.T.Cleanup(r.flushes.Open)
}

// cutPower stops the node, and leaves it a disk with what was flushed before.
func (r *cutConsumer) cutPower() {
	r.disk = r.disk.Clone()
	r.disk.PowerCut(memfs.KeepNone, nil)
	r.flushes.Open()
	r.Stop(0)
	r.files = faultfs.New(r.disk)
	rig.OnFiles(&r.Configs[0], r.files)
}

// wantAccepted checks that all settles have taken effect, and that the queue has counted n accepts.
func (r *cutConsumer) wantAccepted(n uint64) {
	r.T.Helper()
	if stale, err := r.consumer.Flush(r.Ctx); len(stale) > 0 || err != nil {
		r.T.Fatalf("stale settles %v, %v", stale, err)
	}
	if got := r.Live("demo").Accepted; got != n {
		r.T.Fatalf("the queue has counted %d accepts, want %d", got, n)
	}
}

// After a restart, a slow flush delays the answer to a consumer that resumes. It does not delay the peek that continues
// a body. The application must not get the body of a delivery that the power cut has undone, because the next delivery
// has the same attempt.
func TestBodyContinuesAfterAPowerCutOnlyIfItsDeliveryIsOpen(t *testing.T) {
	t.Parallel()
	for name, flushed := range map[string]bool{"flushed": true, "undone": false} {
		virtual.Run(t, name, func(t *testing.T) {
			body := rig.Pattern(1_000_000)
			r := newCutConsumer(t, "s", body)
			if !flushed {
				r.holdFlushes()
			}
			d := r.take()
			if flushed {
				r.holdFlushes()
			}
			r.cutPower()
			r.Start(0)
			slow := r.files.Gate(faultfs.Match{Op: faultfs.OpSync, Path: r.Segments()})
			defer slow.Open()
			time.AfterFunc(1500*time.Millisecond, slow.Open)

			got, err := io.ReadAll(d.Body())
			if !flushed {
				if err == nil {
					t.Errorf("the application has read attempt %d, which the power cut has undone", d.Attempt)
				}
				d = r.take()
				got, err = io.ReadAll(d.Body())
			}
			if err != nil || !bytes.Equal(got, body) || d.Attempt != 1 {
				t.Fatalf("read %d bytes of attempt %d: %v", len(got), d.Attempt, err)
			}
			r.Check(d.Accept(r.Ctx))
			r.wantAccepted(1)
		})
	}
}

// A power cut undoes a consumer's last delivery. The earlier ones are still open, so the application must not get them
// again.
func TestPowerCutTakesOnlyTheUnflushedDeliveries(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newCutConsumer(t, "s", []byte("a"), []byte("b"), []byte("c"))
		settled, held := r.take(), r.take()
		r.holdFlushes()
		undone := r.take()
		r.cutPower()
		r.Check(settled.Accept(r.Ctx))
		r.Start(0)

		again := r.take()
		if again.Offset != undone.Offset {
			t.Fatalf("offset %d is delivered again as attempt %d", again.Offset, again.Attempt)
		}
		err := undone.Accept(r.Ctx)
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.StaleSettle {
			t.Errorf("the accept of the undone delivery: %v", err)
		}
		r.Check(held.Extend(r.Ctx, time.Minute))
		r.Check(held.Accept(r.Ctx))
		r.Check(again.Accept(r.Ctx))
		r.wantAccepted(3)
	})
}

// A consumer with the default options ends if its application has a delivery that is lost. It goes on if the power cut
// has undone only one that was fetched ahead.
func TestDefaultConsumerAfterAPowerCut(t *testing.T) {
	t.Parallel()
	for name, taken := range map[string]bool{"taken": true, "fetched ahead": false} {
		virtual.Run(t, name, func(t *testing.T) {
			r := newCutConsumer(t, "", []byte("a"), []byte("b"))
			held := r.take()
			r.holdFlushes()
			r.consumer.Allow(2)
			time.Sleep(time.Second)
			if taken {
				r.take()
			}
			r.cutPower()
			r.Start(0)

			d, err, _ := r.next()
			if taken {
				if err == nil {
					t.Errorf("the consumer goes on with %+v", d)
				}
				return
			}
			if err != nil || d.Offset != 1 {
				t.Fatalf("got %+v, %v", d, err)
			}
			r.Check(held.Accept(r.Ctx))
			r.wantAccepted(1)
		})
	}
}
