//go:build full

package protocol_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"weida/broker"
	"weida/broker/brokertest"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// An invalid request to open a stream ends it with one error frame.
func TestStreamsThatAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		conn := r.Conn()
		stored := wire.Stored(wire.Written)
		publish := &wire.Publish{Seq: 1, Low: 1, Body: []byte("x")}
		for _, c := range []struct {
			name  string
			first wire.Frame
			code  wire.Code
		}{
			{"unknown queue, producer", &wire.OpenProducer{Queue: "nope", Want: stored}, wire.UnknownQueue},
			{"unknown queue, consumer", &wire.OpenConsumer{Queue: "nope"}, wire.UnknownQueue},
			{"no queue", &wire.OpenProducer{Want: stored}, wire.UnknownQueue},
			{
				"replicated of one replica", &wire.OpenProducer{Queue: "demo", Want: wire.Replicated(2, wire.Written)},
				wire.NotOffered,
			},
			{"a broker's subscription id", &wire.OpenConsumer{Queue: "demo", Subscription: "~1"}, wire.NotAllowed},
			{"no open frame", publish, wire.Malformed},
		} {
			l := r.OpenLine(conn, c.first)
			t.Log(c.name)
			l.End(c.code)
			if _, err := l.In.Next(); err == nil {
				t.Errorf("%s: the stream goes on", c.name)
			}
		}
		for _, c := range []struct {
			name string
			raw  []byte
		}{
			{"stored without a level", []byte{1, 8, 4, 'd', 'e', 'm', 'o', 0, 2, 0}},
			{"replicated of one", []byte{1, 9, 4, 'd', 'e', 'm', 'o', 0, 3, 2, 1}},
			{"unknown frame", []byte{63, 0}},
			{"giant length", []byte{1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}},
		} {
			l := r.OpenLine(conn)
			if _, err := l.Stream.Write(c.raw); err != nil {
				t.Fatal(err)
			}
			t.Log(c.name)
			l.End(wire.Malformed)
		}
		l := r.OpenLine(conn)
		if _, err := l.Stream.Write([]byte{1, 8, 4}); err != nil {
			t.Fatal(err)
		}
		r.Check(l.Stream.Close())
		l.End(wire.Malformed)
	})
}

// A refused message takes no offset, and does not affect its neighbours.
func TestMessagesThatAreRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t, func(c *broker.Config) { c.MessageMax = 1000 })
		p := r.DemoProducer(wire.Stored(wire.Written))
		if e := p.Put(1, "first"); e.Offset != 0 {
			t.Fatalf("%+v", e)
		}
		p.Send(&wire.Publish{Seq: 2, Low: 1, Want: wire.Replicated(3, wire.Flushed), Body: []byte("x")})
		p.Refused(2, wire.NotOffered)
		p.Send(&wire.Publish{Seq: 3, Low: 1, Body: make([]byte, 1001)})
		p.Refused(3, wire.TooLarge)
		p.Send(&wire.Publish{Seq: 4, Low: 1, Headers: []byte("h"), Body: []byte("x")})
		p.Refused(4, wire.BadHeaders)
		if e := p.Put(7, "last"); e.Offset != 1 {
			t.Fatalf("%+v", e)
		}
		p.Send(&wire.Publish{Seq: 7, Low: 1, Body: []byte("again")})
		p.End(wire.BadSequence)

		// Whole messages in front of bytes that are no frame are answered, then the stream ends.
		p = r.DemoProducer(wire.Stored(wire.Written))
		raw := wire.Append(nil, &wire.Publish{Seq: 1, Low: 1, Body: []byte("before the garbage")})
		if _, err := p.Stream.Write(append(raw, 63, 0)); err != nil {
			t.Fatal(err)
		}
		if e := rig.Frame[*wire.EvidenceFrame](p); e.First != 1 || e.Offset != 2 {
			t.Errorf("%+v", e)
		}
		p.End(wire.Malformed)

		c := r.DemoConsumer("s", 100)
		c.Get(0, 1, "first")
		c.Get(1, 1, "last")
		c.Get(2, 1, "before the garbage")
		c.Send(&wire.Publish{Seq: 1, Low: 1})
		c.End(wire.Malformed)
	})
}

// One subscription, one consumer: the later one gets what the earlier one did not settle.
func TestSecondAttachSupersedes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		p.Put(1, "a")
		p.Put(2, "b")
		first := r.DemoConsumer("s", 10)
		a := first.Get(0, 1, "a")
		first.Get(1, 1, "b")
		first.Settle(a, wire.Accept, wire.OK)
		second := r.DemoConsumer("s", 10)
		if second.Opened.Delivered != 2 || second.Opened.Limit != 10 {
			t.Errorf("resumed: %+v", second.Opened)
		}
		first.End(wire.Superseded)
		second.Get(1, 2, "b")
	})
}

// Credit is an absolute limit: a lower one and the same one change nothing.
func TestCredit(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		c := r.DemoConsumer("s", 0)
		for i, body := range []string{"a", "b", "c"} {
			p.Put(uint64(i+1), body)
		}
		c.Send(&wire.Credit{Limit: 2})
		a, _ := c.Get(0, 1, "a"), c.Get(1, 1, "b")
		c.Send(&wire.Credit{Limit: 1}, &wire.Credit{Limit: 2})
		c.Settle(a, wire.Accept, wire.OK) // frees no credit; the answer comes without a delivery before it
		c.Send(&wire.Credit{Limit: 3})
		c.Get(2, 1, "c")
	})
}

// A consumer that ends releases its unsettled messages. An ephemeral one leaves no subscription.
func TestLeaving(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.DemoProducer(wire.Stored(wire.Written)).Put(1, "a")
		for attempt := uint64(1); attempt <= 3; attempt++ {
			c := r.DemoConsumer("", 10)
			if c.Opened.Delivered != 0 {
				t.Errorf("an ephemeral subscription was resumed: %+v", c.Opened)
			}
			c.Get(0, attempt, "a")
			if attempt == 2 {
				c.Conn.Close() // or the whole connection
			} else if err := c.Stream.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A full disk refuses messages as not stored, nothing else ends, and admission resumes by itself (nats-server 2221,
// nats-server 7654).
func TestDiskFull(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		p.Put(1, "before")
		c := r.DemoConsumer("s", 10)
		before := c.Get(0, 1, "before")
		files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: r.Segments()}, 1, 1, fsync.ErrDiskFull)
		p.Send(&wire.Publish{Seq: 2, Low: 1, Body: []byte("lost")})
		p.Refused(2, wire.DiskFull)
		if e := p.Put(3, "after"); e.Offset != 1 {
			t.Errorf("after space was freed: %+v", e)
		}
		c.Get(1, 1, "after")
		c.Settle(before, wire.Accept, wire.OK)
	})
}

// A node that cannot start on a full disk names the file, the free space and the remedy. It changes nothing, and starts
// once space is freed.
func TestNoSpaceForAStart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		p.Put(1, "before")
		content := func() map[string]string {
			m := make(map[string]string)
			err := filepath.WalkDir(r.Configs[0].Dir, func(path string, d fs.DirEntry, err error) error {
				if err != nil || d.IsDir() {
					return err
				}
				b, err := os.ReadFile(path)
				m[path] = string(b)
				return err
			})
			r.Check(err)
			return m
		}
		r.Crash(func() {
			files.SetFull(true)
			before := content()
			n, err := broker.Open(r.Configs[0])
			var full *broker.NoSpaceError
			if n != nil || !errors.As(err, &full) || !errors.Is(err, fsync.ErrDiskFull) {
				t.Fatalf("%v", err)
			}
			for _, want := range []string{"incarnation", "0 of ", "free 1 MiB", "128 KiB for each queue", "data is unchanged"} {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("it does not say %q: %v", want, err)
				}
			}
			if !maps.Equal(content(), before) {
				t.Error("something was changed")
			}
			files.SetFull(false)
		})
		r.DemoConsumer("s", 1).Get(0, 1, "before")
	})
}

// A full disk ends the stream of a consumer whose command cannot be written, with the reason. Its deliveries go to
// others once space is freed.
func TestDiskFullForConsumers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		p.Put(1, "held")
		c := r.DemoConsumer("s", 10)
		d := c.Get(0, 1, "held")
		files.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: r.Segments()}, 1, 2, fsync.ErrDiskFull) // settle, then detach
		c.Send(&wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Accept})
		c.End(wire.DiskFull)
		for seq := uint64(2); ; seq++ { // until the detach was refused as well
			p.Send(&wire.Publish{Seq: seq, Low: 1, Body: []byte("x")})
			if _, ok := p.Next().(*wire.EvidenceFrame); ok {
				break
			}
		}
		r.DemoConsumer("other", 1).Get(0, 2, "held")
	})
}

// One subscription too many is refused with the reason; those that exist go on.
func TestTooManySubscriptions(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		conn := r.Conn()
		attach := func(subscription string) *rig.Line {
			return r.OpenLine(conn, &wire.OpenConsumer{Queue: "demo", Subscription: subscription})
		}
		for i := range queue.RaisedSubscriptionsMax {
			c := attach(fmt.Sprint(i))
			rig.Frame[*wire.Opened](c)
			r.Check(c.Stream.Close())
		}
		attach("one more").End(wire.TooManySubs)
		rig.Frame[*wire.Opened](attach("7"))
	})
}

// A single node that has committed a new queue lets a stream wait until it has opened the queue.
func TestStreamWaitsForANewQueueOfASingleNode(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	flushed := client.ProducerOptions{Want: wire.Stored(wire.Flushed)}
	var streams sync.WaitGroup
	for i := range 20 {
		streams.Go(func() {
			name := fmt.Sprint("new", i)
			if err := b.Node.ApplyQueue(t.Context(), name, control.QueueSpec{}); err != nil {
				t.Error(err)
			} else if _, err := b.Producer(t.Context(), name, flushed); err != nil {
				t.Error(err)
			}
		})
	}
	streams.Wait()
}

// A missing group directory is damage, not an empty queue. Other queues keep serving, and the queue is unchanged once
// the directory is restored.
func TestGroupIsGone(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
		here, away := r.GroupDir(0, "demo"), filepath.Join(r.Dir, "elsewhere")
		r.Close()
		rig.Move(t, here, away)
		r.Start(0)
		conn := r.Conn()
		l := r.OpenLine(conn, &wire.OpenProducer{Queue: "demo", Want: wire.Stored(wire.Flushed)})
		if f := rig.Frame[*wire.ErrorFrame](l); f.Code != wire.NotReady {
			t.Errorf("%+v", f)
		}
		err := rig.PartsOf(r.Nodes[0]).Cluster.Registry.Await(r.Ctx, func(s *control.State) bool {
			q, _ := s.Queue("demo")
			return q.Status.Phase == control.Degraded && strings.Contains(q.Status.Conditions[0].Message, "restore it")
		})
		r.Check(err)
		rig.Frame[*wire.Opened](r.OpenLine(conn, &wire.OpenProducer{Queue: "other", Want: wire.Stored(wire.Flushed)}))
		if h := r.Nodes[0].Health(); len(h.Ready) != 0 || len(h.Queues) != 1 || h.Queues[0].Object != "queue demo" {
			t.Errorf("%+v", h)
		}
		r.Close()
		rig.Move(t, away, here)
		r.Start(0)
		r.DemoConsumer("s", 1).Get(0, 1, "x")
	})
}

// A control log that is gone while there are queues is damage: the node does not begin another one.
func TestControlLogIsGone(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.Close()
		control := filepath.Join(r.Configs[0].Dir, "groups", "1")
		away := filepath.Join(r.Dir, "elsewhere")
		rig.Move(t, control, away)
		if _, err := broker.Open(r.Configs[0]); err == nil || !strings.Contains(err.Error(), "the control log is missing") {
			t.Errorf("%v", err)
		}
		rig.Move(t, away, control)
		r.Start(0)
	})
}

// After a failed flush a queue refuses messages, answers those that awaited the flush as indeterminate, and can still
// be read. Other queues keep serving.
func TestFlushFails(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		p.Put(1, "before")
		files.Fail(faultfs.Match{Op: faultfs.OpSync, Path: r.Segments()}, 1, 1, errors.New("input/output error"))
		p.Send(&wire.Publish{Seq: 2, Low: 1, Body: []byte("unknown")})
		if f := rig.Frame[*wire.Indeterminate](p); f.Seq != 2 || f.Code != wire.StoreFailed {
			t.Errorf("%+v", f)
		}
		p.Send(&wire.Publish{Seq: 3, Low: 1, Body: []byte("x")})
		p.Refused(3, wire.ReadOnly)
		other := r.Ask(&wire.OpenProducer{Queue: "other", Want: wire.Stored(wire.Flushed)}).Admitted()
		if e := other.Put(1, "fine"); e.Evidence != wire.Stored(wire.Flushed) {
			t.Errorf("%+v", e)
		}
		r.CloseBroken()
	})
}
