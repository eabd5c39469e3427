//go:build full

package protocol_test

import (
	"errors"
	"testing"

	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// An ephemeral subscription does not survive a killed node. Nobody can name it, so it would hold one of the queue's
// slots for ever.
func TestEphemeralSubscriptionsEndWithTheNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
		r.DemoConsumer("s", 0)
		c := r.DemoConsumer("", 1)
		c.Get(0, 1, "x")
		r.DemoConsumer("", 1)
		if n := r.Subscriptions(); n != 3 {
			t.Fatalf("%d subscriptions", n)
		}
		r.Crash(func() {})
		r.Until("those of the killed node's streams are gone", func() bool { return r.Subscriptions() == 1 })
		r.DemoConsumer("s", 1).Get(0, 2, "x")
	})
}

// The command that detaches the consumers of an earlier incarnation spares the current ones, however late it is
// appended.
func TestLateDetachSparesNewConsumers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "one")
		r.DemoConsumer("s", 10).Get(0, 1, "one")
		segments := r.Segments()
		r.Crash(func() { files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: segments}, 1, 1, fsync.ErrDiskFull) })
		r.Until("the first command meets the full disk", func() bool {
			return errors.Is(r.Replica("demo").Group().Status().ReadOnly, raftstore.ErrDiskFull)
		})
		c := r.DemoConsumer("s", 10)
		one := c.Get(0, 2, "one")
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		p.Put(1, "two")
		c.Settle(c.Get(1, 1, "two"), wire.Accept, wire.OK)
		c.Settle(one, wire.Accept, wire.OK)
		p.Put(2, "three")
		c.Settle(c.Get(2, 1, "three"), wire.Accept, wire.OK)
	})
}

// Deliveries that a consumer held when the disk filled go to another consumer once space is freed, even if nothing else
// is written.
func TestDetachAfterAFullDisk(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
		c := r.DemoConsumer("s", 1)
		d := c.Get(0, 1, "x")
		other := r.DemoConsumer("other", 1)
		files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: r.Segments()}, 1, 2, fsync.ErrDiskFull) // settle, then detach
		settleUnanswered(c, d)
		c.End(wire.DiskFull)
		other.Get(0, 2, "x")
	})
}

func settleUnanswered(l *rig.Line, d *wire.Deliver) {
	l.Send(&wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Accept})
}

// Consumers that come and go while the disk is full leak no memory.
func TestAttachingToAFullDisk(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: r.Segments()}, 1, 20, fsync.ErrDiskFull)
		conn := r.Conn()
		for range 20 {
			r.OpenLine(conn, &wire.OpenConsumer{Queue: "demo", Subscription: "s"}).End(wire.DiskFull)
		}
		q := r.Replica("demo")
		if q.Stats().Retries > 0 {
			t.Errorf("%d commands wait for free space", q.Stats().Retries)
		}
	})
}

// A consumer is told when its subscription is ended.
func TestUnsubscribedConsumerIsTold(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		c := r.DemoConsumer("s", 1)
		rig.Frame[*wire.Done](r.Ask(&wire.Unsubscribe{Queue: "demo", Subscription: "s"}))
		c.End(wire.Unsubscribed)
	})
}
