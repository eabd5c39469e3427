//go:build full

package storage_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// haltInside makes a flush of demo fail while the entry from send is being written. The group turns read-only between
// the writing of that entry and its application. If an earlier entry may be unflushed, before must wait until its own
// entry is applied: the flush that blocks may be the earlier one's.
func haltInside(r *rig.Frames, files *faultfs.FS, before, send func()) {
	r.T.Helper()
	segments := r.Segments()
	flush := files.Gate(faultfs.Match{Op: faultfs.OpSync, Path: segments})
	files.Fail(faultfs.Match{Op: faultfs.OpSync, Path: segments}, 1, 1, errors.New("input/output error"))
	before()
	<-flush.Entered()
	write := files.Gate(faultfs.Match{Op: faultfs.OpWrite, Path: segments})
	send()
	<-write.Entered()
	flush.Open()
	r.Until("the flush fails", func() bool { return rig.PartsOf(r.Nodes[0]).Flusher.Stats().Errors > 0 })
	write.Open()
}

// A message that the queue refuses in an entry that will never be flushed has one answer, and its stream
// comes to its end.
func TestHaltBeforeARefusalIsApplied(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		r.MakeQueue("demo", control.QueueSpec{Limits: control.QueueLimits{Messages: 2}})
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		message := func(seq uint64) *wire.Publish { return &wire.Publish{Seq: seq, Low: 1, Body: []byte("x")} }
		haltInside(r, files, func() { p.Send(message(1)) }, func() { p.Send(message(2), message(3), message(4)) })
		r.Check(p.Stream.Close())
		answers := make(map[uint64]int)
		for {
			f, err := p.In.Next()
			if err != nil {
				break
			}
			switch f := f.(type) {
			case *wire.Indeterminate:
				answers[f.Seq]++
			case *wire.Refused:
				answers[f.Seq]++
			default:
				t.Errorf("%T %+v", f, f)
			}
		}
		for seq := uint64(1); seq <= 4; seq++ {
			if answers[seq] != 1 {
				t.Errorf("message %d has %d answers", seq, answers[seq])
			}
		}
		r.Until("the stream comes to its end", func() bool {
			q := r.Replica("demo")
			return q.Stats().Streams == 0
		})
		r.CloseBroken()
	})
}

// A settle in an entry that will never be flushed is answered as indeterminate.
func TestHaltBeforeASettleIsApplied(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		p.Put(1, "x")
		c := r.DemoConsumer("s", 10)
		d := c.Get(0, 1, "x")
		haltInside(r, files,
			func() {
				p.Send(&wire.Publish{Seq: 2, Low: 1, Body: []byte("y")})
				c.Get(1, 1, "y")
			},
			func() { c.Send(&wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Accept}) })
		if f := rig.Frame[*wire.Settled](c); f.Offset != 0 || f.Code != wire.StoreFailed {
			t.Errorf("%+v", f)
		}
		r.CloseBroken()
	})
}

// While a flush hangs, nothing that waits for it is confirmed, and other queues keep serving. Everything resumes when
// it returns.
func TestHangingFlush(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		p.Put(1, "x")
		flush := files.Gate(faultfs.Match{Op: faultfs.OpSync, Path: r.Segments()})
		for seq := uint64(2); seq <= 1000; seq++ {
			p.Send(&wire.Publish{Seq: seq, Low: 1, Body: []byte("x")})
		}
		<-flush.Entered()
		p.Send(&wire.Publish{Seq: 1001, Low: 1, Want: wire.Stored(wire.Written), Body: []byte("x")})
		if e := rig.Frame[*wire.EvidenceFrame](p); e.First != 1001 || e.Evidence != wire.Stored(wire.Written) {
			t.Errorf("while the flush hangs: %+v", e)
		}
		flush.Open()
		for next := uint64(2); next <= 1000; {
			e := rig.Frame[*wire.EvidenceFrame](p)
			if e.First != next || e.Offset != next-1 || e.Evidence != wire.Stored(wire.Flushed) {
				t.Fatalf("%+v, want from %d", e, next)
			}
			next += e.Count
		}
	})
}

// Closed streams and connections leak no goroutine and no slot.
func TestNothingIsLeftOfClients(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		round := func() {
			conn := r.Conn()
			for range 20 {
				p := r.OpenLine(conn, &wire.OpenProducer{Queue: "demo", Producer: "p", Want: wire.Stored(wire.Flushed)})
				o := rig.Frame[*wire.Opened](p)
				p.Say(o.Next, o.Next, "x")
				rig.Frame[*wire.EvidenceFrame](p)
				c := r.OpenLine(conn, &wire.OpenConsumer{Queue: "demo", Credit: 1 << 40}).Admitted()
				rig.Frame[*wire.Deliver](c)
				p.Stream.CancelRead(0)
				p.Stream.CancelWrite(0)
				c.Stream.CancelRead(0)
				c.Stream.CancelWrite(0)
				rig.Frame[*wire.PeekEnd](r.OpenLine(conn, &wire.OpenPeek{Queue: "demo", From: 1 << 40, Count: 1}))
			}
			conn.Close()
			q := r.Replica("demo")
			r.Until("everybody has left", func() bool {
				return q.Stats() == engine.Stats{}
			})
			r.Until("their subscriptions have ended", func() bool { return r.Subscriptions() == 0 })
		}
		round()
		before := runtime.NumGoroutine()
		for range 3 {
			round()
		}
		r.Until(fmt.Sprint("about ", before, " goroutines run"), func() bool { return runtime.NumGoroutine() <= before+5 })
	})
}

// A file system that has shut down refuses writes before any flush can fail. The node ends all the same.
func TestFileSystemShutDown(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, files := rig.NewFaultyFrames(t)
		l := r.DemoProducer(wire.Stored(wire.Flushed))
		l.Put(1, "before")
		for _, op := range []faultfs.Op{faultfs.OpOpenDir, faultfs.OpWrite} {
			files.Fail(faultfs.Match{Op: op}, 1, -1, syscall.EIO)
		}
		l.Send(&wire.Publish{Seq: 2, Low: 2, Body: []byte("after")})
		select {
		case <-r.Nodes[0].Failed():
		case <-time.After(inprocess.Timeout):
			t.Fatal("the node goes on")
		}
		node := r.Nodes[0]
		r.Nodes[0] = nil
		if err := node.Close(); !errors.Is(err, syscall.EIO) {
			t.Errorf("it ends with %v", err)
		}
	})
}

// Field report nats-server 5876: the power is cut as soon as a hundred queues are made: all are there, and take
// messages.
func TestPowerCutAfterCreating(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		disk := memfs.New()
		r := rig.NewFrames(t, func(c *broker.Config) {
			rig.OnFiles(c, disk)
			if err := fsync.MkdirAll(disk, filepath.Dir(c.Dir)); err != nil {
				t.Fatal(err)
			}
		})
		var names []string
		for i := range 100 {
			names = append(names, fmt.Sprintf("q%d", i))
			r.MakeQueue(names[i], control.QueueSpec{})
		}
		image := disk.Clone()
		image.PowerCut(memfs.KeepNone, nil)
		r.Close()
		rig.OnFiles(&r.Configs[0], image)
		r.Start(0)
		conn := r.Conn()
		for _, name := range names {
			l := r.OpenLine(conn, &wire.OpenProducer{Queue: name, Want: wire.Stored(wire.Flushed)}).Admitted()
			if e := l.Put(1, name); e.Offset != 0 {
				t.Errorf("%s begins with offset %d", name, e.Offset)
			}
			r.Check(l.Stream.Close())
		}
	})
}

// Field report rabbitmq-server 4251: a last record that is torn is cut in silence; a damaged one in the middle keeps
// its queue alone from opening. The node starts and other queues serve, both times.
func TestDamagedLogIsAlone(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		damage func(b []byte, end int)
		opens  bool
	}{
		"Torn":   {func(b []byte, end int) { clear(b[end-20 : end]) }, true},
		"Middle": {func(b []byte, end int) { b[end/2] ^= 4 }, false},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := rig.NewFrames(t)
			p := r.DemoProducer(wire.Stored(wire.Flushed))
			for seq := range uint64(20) {
				p.Put(seq+1, fmt.Sprintf("message %d", seq))
			}
			segment := filepath.Join(r.GroupDir(0, "demo"), "00000001.seg")
			r.Crash(func() {
				b, err := os.ReadFile(segment)
				r.Check(err)
				c.damage(b, len(bytes.TrimRight(b, "\x00")))
				r.Check(os.WriteFile(segment, b, 0o600))
			})
			other := r.Ask(&wire.OpenProducer{Queue: "other", Want: wire.Stored(wire.Flushed)}).Admitted()
			other.Put(1, "fine")
			if c.opens {
				k := r.DemoConsumer("s", 100)
				for i := range uint64(19) { // the last one was torn
					k.Get(i, 1, fmt.Sprintf("message %d", i))
				}
				return
			}
			l := r.Ask(&wire.OpenProducer{Queue: "demo", Want: wire.Stored(wire.Flushed)})
			l.End(wire.NotReady)
			if h := r.Nodes[0].Health(); len(h.Ready) != 0 || len(h.Queues) != 1 || h.Queues[0].Object != "queue demo" {
				t.Errorf("%+v", h)
			}
		})
	}
}

// Field report nats-server 5382: a node whose disk is full down to the reserve is killed and restarted. It serves what
// it has, refuses messages with the reason, deletes nothing, and takes messages again when space is freed. On a disk
// without space for even a small file, a node does not start, says why, and changes nothing.
func TestStartOnAFullDisk(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		disk := memfs.New()
		r := rig.NewFrames(t, func(c *broker.Config) {
			rig.OnFiles(c, disk)
			if err := fsync.MkdirAll(disk, filepath.Dir(c.Dir)); err != nil {
				t.Fatal(err)
			}
		})
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		const stored = 100
		for seq := range uint64(stored) {
			p.Send(&wire.Publish{Seq: seq + 1, Low: 1, Body: rig.Pattern(60_000)})
			rig.Frame[*wire.EvidenceFrame](p)
		}
		disk.SetCapacity(disk.Used() + disk.Used()/100)
		small := untilFull(p, stored+1)
		image := disk.Clone() // as a kill leaves it
		r.Close()
		had := filesOf(image)

		noSpace := image.Clone()
		noSpace.SetCapacity(noSpace.Used())
		rig.OnFiles(&r.Configs[0], noSpace)
		if n, err := broker.Open(r.Configs[0]); err == nil || !errors.Is(err, fsync.ErrDiskFull) {
			t.Errorf("on a disk without free space it starts as %v: %v", n, err)
		}
		if now := filesOf(noSpace); !slices.Equal(now, had) {
			t.Errorf("there were %v, and now %v", had, now)
		}

		rig.OnFiles(&r.Configs[0], image)
		r.Start(0)
		p = r.DemoProducer(wire.Stored(wire.Flushed))
		more := untilFull(p, 1) // it checks the free space soon after it has started
		now := filesOf(image)
		for _, name := range had {
			if !slices.Contains(now, name) {
				t.Errorf("%s is gone", name)
			}
		}
		k := r.DemoConsumer("s", stored+small+more)
		var first *wire.Deliver
		for i := range stored + small + more {
			d := *rig.Frame[*wire.Deliver](k)
			if d.Offset != i || i < stored && !bytes.Equal(d.Body, rig.Pattern(60_000)) {
				t.Fatalf("offset %d instead of %d", d.Offset, i)
			}
			if i == 0 {
				first = &d
			}
		}
		k.Settle(first, wire.Accept, wire.OK)
		image.SetCapacity(0)
		seq := more + 1
		r.Until("there is free space", func() bool {
			seq++
			p.Send(&wire.Publish{Seq: seq, Low: 1, Body: []byte("after")})
			_, ok := p.Next().(*wire.EvidenceFrame)
			return ok
		})
	})
}

// untilFull publishes small messages from a sequence on until one is refused because the disk is full, and says how
// many were taken.
func untilFull(l *rig.Line, seq uint64) (taken uint64) {
	l.T.Helper()
	l.Until("the disk counts as full", func() bool {
		l.Send(&wire.Publish{Seq: seq + taken, Low: 1, Body: []byte("x")})
		switch f := l.Next().(type) {
		case *wire.EvidenceFrame:
			taken++
			return false
		case *wire.Refused:
			return f.Code == wire.DiskFull
		default:
			l.T.Fatalf("%+v", f)
			return true
		}
	})
	return taken
}

// filesOf are all files of groups, by name.
func filesOf(disk *memfs.FS) (list []string) {
	for _, name := range disk.Files() {
		if strings.Contains(name, "/groups/") {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}

// Field reports nats-server 5905, nats-server 6258: a queue reports the bytes of its bodies and its bytes on disk. Its
// limit counts only the bodies, plus 256 bytes per message.
func TestLimitCountsLogicalBytes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		const size, fit = 4000, 5
		limit := uint64(fit*(size+queue.MessageCost) + size)
		r.MakeQueue("demo", control.QueueSpec{Limits: control.QueueLimits{Bytes: limit}})
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		body := strings.Repeat("a", size)
		for seq := range uint64(fit) {
			p.Put(seq+1, body)
		}
		p.Send(&wire.Publish{Seq: fit + 1, Low: 1, Body: []byte(body)})
		p.Refused(fit+1, wire.QueueFull)
		live, ok := r.Nodes[0].Live(uint64(r.Replica("demo").ID()))
		if !ok || live.Bytes != fit*size {
			t.Errorf("there are %d bytes, of which the limit counts %d more each, and the queue shows %d", fit*size,
				queue.MessageCost, live.Bytes)
		}
		if live.DiskBytes < fit*size {
			t.Errorf("%d bytes are on the disk, of %d that cannot be made smaller", live.DiskBytes, fit*size)
		}
	})
}
