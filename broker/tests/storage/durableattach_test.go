//go:build full

package storage_test

import (
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
)

// A power cut must not undo a subscription that its consumer has seen. It could bring back an earlier one with the same
// token, and a released client would then be told that the accept of a lost message has held.
func TestResumableAttachIsAnsweredAfterItsFlush(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
		conn := r.Client()
		flush := files.Gate(faultfs.Match{Op: faultfs.OpSync, Path: r.Segments()})
		defer flush.Open()
		opened := make(chan *client.Consumer, 1)
		go func() {
			k, err := conn.Consumer(r.Ctx, "demo", client.ConsumerOptions{Limit: 1})
			if err != nil {
				t.Error(err)
			}
			opened <- k
		}()
		time.Sleep(time.Second)
		if r.Subscriptions() != 1 || len(opened) != 0 {
			t.Errorf("before the flush, the queue has %d subscriptions and has answered %d", r.Subscriptions(), len(opened))
		}
		flush.Open()
		k := <-opened
		defer k.Close()
		for d := range r.Each(k.Deliveries(r.Ctx)) {
			if body := r.Body(d); string(body) != "x" || d.Attempt != 1 {
				t.Errorf("got %q in attempt %d", body, d.Attempt)
			}
		}
	})
}
