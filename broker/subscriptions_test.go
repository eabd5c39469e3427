package broker_test

import (
	"errors"
	"os"
	"testing"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/internal/testbed/virtual"
	"weida/raftstore"
)

// crash restarts the node on the directory as a kill -9 would leave it now. fault may inject a fault before the node
// opens.
func (r *rig) crash(fault func()) {
	r.T.Helper()
	dir := r.Configs[0].Dir + ".copy"
	copyDir(r.T, r.Configs[0].Dir, dir)
	r.close()
	r.Check(os.RemoveAll(r.Configs[0].Dir))
	move(r.T, dir, r.Configs[0].Dir)
	fault()
	r.Start(0)
}

func (r *rig) subscriptions() (n int) {
	r.replica("demo").Read(func(s *queue.State) { n = s.Subscriptions() })
	return n
}

// An ephemeral subscription does not survive a killed node. Nobody can name it, so it would hold one of the queue's
// slots for ever.
func TestEphemeralSubscriptionsEndWithTheNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.producer(wire.Stored(wire.Flushed)).put(1, "x")
		r.consumer("s", 0)
		c := r.consumer("", 1)
		c.get(0, 1, "x")
		r.consumer("", 1)
		if n := r.subscriptions(); n != 3 {
			t.Fatalf("%d subscriptions", n)
		}
		r.crash(func() {})
		r.Until("those of the killed node's streams are gone", func() bool { return r.subscriptions() == 1 })
		r.consumer("s", 1).get(0, 2, "x")
	})
}

// The command that detaches the consumers of an earlier incarnation spares the current ones, however late it is
// appended.
func TestLateDetachSparesNewConsumers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := newFaultyRig(t)
		r.producer(wire.Stored(wire.Flushed)).put(1, "one")
		r.consumer("s", 10).get(0, 1, "one")
		segments := r.segments()
		r.crash(func() { files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: segments}, 1, 1, fsync.ErrDiskFull) })
		r.Until("the first command meets the full disk", func() bool {
			return errors.Is(r.replica("demo").Group().Status().ReadOnly, raftstore.ErrDiskFull)
		})
		c := r.consumer("s", 10)
		one := c.get(0, 2, "one")
		p := r.producer(wire.Stored(wire.Flushed))
		p.put(1, "two")
		c.settle(c.get(1, 1, "two"), wire.Accept, wire.OK)
		c.settle(one, wire.Accept, wire.OK)
		p.put(2, "three")
		c.settle(c.get(2, 1, "three"), wire.Accept, wire.OK)
	})
}

// Deliveries that a consumer held when the disk filled go to another consumer once space is freed, even if nothing else
// is written.
func TestDetachAfterAFullDisk(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := newFaultyRig(t)
		r.producer(wire.Stored(wire.Flushed)).put(1, "x")
		c := r.consumer("s", 1)
		d := c.get(0, 1, "x")
		other := r.consumer("other", 1)
		files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: r.segments()}, 1, 2, fsync.ErrDiskFull) // settle, then detach
		c.settleUnanswered(d)
		c.end(wire.DiskFull)
		other.get(0, 2, "x")
	})
}

func (l *line) settleUnanswered(d *wire.Deliver) {
	l.send(&wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Accept})
}

// Consumers that come and go while the disk is full leak no memory.
func TestAttachingToAFullDisk(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := newFaultyRig(t)
		files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: r.segments()}, 1, 20, fsync.ErrDiskFull)
		conn := r.dial()
		for range 20 {
			r.line(conn, &wire.OpenConsumer{Queue: "demo", Subscription: "s"}).end(wire.DiskFull)
		}
		q := r.replica("demo")
		if q.Stats().Retries > 0 {
			t.Errorf("%d commands wait for free space", q.Stats().Retries)
		}
	})
}

// A consumer is told when its subscription is ended.
func TestUnsubscribedConsumerIsTold(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.consumer("s", 1)
		frame[*wire.Done](r.ask(&wire.Unsubscribe{Queue: "demo", Subscription: "s"}))
		c.end(wire.Unsubscribed)
	})
}
