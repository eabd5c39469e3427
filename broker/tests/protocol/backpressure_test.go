//go:build full

package protocol_test

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"testing"
	"time"

	"weida/broker/queue"
	"weida/broker/session"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

// A settle of a delivery that was never made is answered without the log: nobody else waits for it.
func TestStaleSettlesStayOutOfTheLog(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		c := r.DemoConsumer("s", 10)
		settle := func(attempt uint64) wire.Frame {
			return &wire.Settle{Offset: 0, Attempt: attempt, Term: 1, Verb: wire.Accept}
		}
		before := lastIndex(r, "demo")
		for range 3 {
			c.Send(settle(1), settle(2), settle(1))
		}
		for range 9 {
			if f := rig.Frame[*wire.Settled](c); f.Code != wire.StaleSettle {
				t.Fatalf("%+v", f)
			}
		}
		if now := lastIndex(r, "demo"); now != before {
			t.Errorf("%d entries in the log for settles of nothing", now-before)
		}

		// With one delivery open one settle is under way at a time, and answers come in the order of the settles.
		r.DemoProducer(wire.Stored(wire.Written)).Put(1, "x")
		d := c.Get(0, 1, "x")
		real := &wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Accept}
		c.Send(settle(7), settle(8), real, settle(9), real)
		for k, want := range []wire.Settled{
			{Attempt: 7, Code: wire.StaleSettle},
			{Attempt: 8, Code: wire.StaleSettle},
			{Attempt: 1},
			{Attempt: 9, Code: wire.StaleSettle},
			{Attempt: 1, Code: wire.StaleSettle},
		} {
			if f := *rig.Frame[*wire.Settled](c); f != want {
				t.Errorf("answer %d: %+v, want %+v", k, f, want)
			}
		}
	})
}

// Of the credit frames that arrive together, only the highest is logged, and only if it raises the credit.
func TestCreditIsGathered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		c := r.DemoConsumer("s", 0)
		size := func() int64 { return r.Replica("demo").Group().Status().Store.LogBytes }
		const credits = 4000
		before := size()
		var flood []wire.Frame
		for k := range uint64(credits) {
			flood = append(flood, &wire.Credit{Limit: k/2 + 1})
		}
		c.Send(flood...)
		c.Send(&wire.Credit{Limit: 1}, &wire.Credit{Limit: credits / 2})
		r.DemoProducer(wire.Stored(wire.Written)).Put(1, "x")
		c.Settle(c.Get(0, 1, "x"), wire.Accept, wire.OK) // answered after them
		if grown := size() - before; grown > 5*credits {
			t.Errorf("%d bytes of log for %d credits", grown, credits)
		}
		if again := r.DemoConsumer("s", 0); again.Opened.Limit != credits/2 {
			t.Errorf("credit of %d, want %d", again.Opened.Limit, credits/2)
		}
	})
}

// lastIndex is the last entry that a queue applied.
func lastIndex(r *rig.Frames, queue string) uint64 {
	r.T.Helper()
	return uint64(r.Replica(queue).Group().Status().Marks.Applied)
}

// A consumer with credit for all messages gets them without asking again, although one command assigns only some.
func TestCreditForMoreThanOneCommandAssigns(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		const messages = 3*queue.AssignMax + 1
		for seq := range uint64(messages) {
			p.Send(&wire.Publish{Seq: seq + 1, Low: seq + 1, Body: []byte("x")})
		}
		for n := uint64(0); n < messages; {
			n += rig.Frame[*wire.EvidenceFrame](p).Count
		}
		before := lastIndex(r, "demo")
		for start := range uint64(3) {
			c := r.DemoConsumer("s", 1<<40)
			for offset := range uint64(messages) {
				c.Get(offset, start+1, "x")
			}
		}
		if n := lastIndex(r, "demo") - before; n > 3*(2+messages/queue.AssignMax) {
			t.Errorf("%d entries in the log for three consumers of %d messages", n, messages)
		}
	})
}

// A peek that is not read keeps only some of what it asked for, and one that is read shows everything in order.
func TestUnreadPeeksAreSmall(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		const messages = session.PeekMax + 10
		body := rig.Pattern(8 << 10)
		for seq := range uint64(messages) {
			p.Send(&wire.Publish{Seq: seq + 1, Low: seq + 1, Body: body})
		}
		for n := uint64(0); n < messages; {
			n += rig.Frame[*wire.EvidenceFrame](p).Count
		}
		l := r.Ask(&wire.OpenPeek{Queue: "demo", From: 5, Count: 1 << 40})
		for offset := range uint64(session.PeekMax) {
			l.Get(5+offset, 0, string(body))
		}
		if e := rig.Frame[*wire.PeekEnd](l); !e.More || e.Next != 5+session.PeekMax {
			t.Errorf("it ends with %+v", e)
		}
		l = r.Ask(&wire.OpenPeek{Queue: "demo", From: 900, Count: 1 << 40})
		for offset := uint64(900); offset < messages; offset++ {
			l.Get(offset, 0, string(body))
		}
		if e := rig.Frame[*wire.PeekEnd](l); e.More || e.Next != messages {
			t.Errorf("it ends with %+v", e)
		}
		// Nobody reads this one, and the client's windows do not take it all: the last pieces are not looked up yet.
		l = r.Ask(&wire.OpenPeek{Queue: "demo", From: 500, Count: 1 << 40})
		l.Get(500, 0, string(body))
		p.Put(messages+1, "late")
		for offset := uint64(501); offset < messages; offset++ {
			l.Get(offset, 0, string(body))
		}
		l.Get(messages, 0, "late")
	})
}

// A connection that has ended is released at once. Its streams learn of the end just before the connection does, and
// must not be awaited as if the node were stopping.
func TestConnectionThatEndedIsLetGo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		for range 100 {
			conn := r.Conn()
			p := r.OpenLine(conn, &wire.OpenProducer{Queue: "demo", Want: wire.Stored(wire.Written)},
				&wire.Publish{Seq: 1, Low: 1, Large: true, Stream: 402, Length: 1 << 20}) // a body that never comes
			rig.Frame[*wire.Opened](p)
			conn.Close()
		}
		for until := time.Now().Add(session.BodyStall / 2); ; time.Sleep(time.Millisecond) {
			n := r.Nodes[0].Counters().Connections
			if n == 0 {
				return
			}
			if time.Now().After(until) {
				t.Fatalf("%d connections that ended are still served", n)
			}
		}
	})
}

// A settle is answered while a large delivery is not read yet: who settles message by message and
// waits for the answer must not wait for a body that it will read next.
func TestSettleBesideAnUnreadBody(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		p.Put(1, "small")
		body := rig.Pattern(20 << 20) // more than every window of the connection
		putLarge(p, 2, body)
		rig.Frame[*wire.EvidenceFrame](p)
		c := r.DemoConsumer("s", 10)
		small := c.Get(0, 1, "small")
		large := *rig.Frame[*wire.Deliver](c)
		c.Settle(small, wire.Accept, wire.OK)
		if got := readBody(c, &large); len(got) != len(body) || segment.DigestOf(got) != segment.DigestOf(body) {
			t.Error("the body came back changed")
		}
		c.Settle(&large, wire.Accept, wire.OK)
	})
}

// A consumer that does not want a body stops its stream and goes on with the next delivery.
func TestUnwantedBody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		body := rig.Pattern(20 << 20)
		putLarge(p, 1, body)
		rig.Frame[*wire.EvidenceFrame](p)
		p.Put(2, "next")
		c := r.DemoConsumer("s", 10)
		large := *rig.Frame[*wire.Deliver](c)
		s, err := c.Conn.AcceptUniStream(c.Ctx)
		r.Check(err)
		s.CancelRead(0)
		c.Get(1, 1, "next")
		c.Settle(&large, wire.Reject, wire.OK)
	})
}

// A consumer that leaves with a body unread frees what streams it: its message goes to another.
func TestLeavingWithABodyUnread(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		body := rig.Pattern(20 << 20)
		putLarge(p, 1, body)
		rig.Frame[*wire.EvidenceFrame](p)
		first := r.DemoConsumer("s", 10)
		rig.Frame[*wire.Deliver](first)
		r.Check(first.Stream.Close())
		second := r.DemoConsumer("t", 10) // not the same one, which would take it over
		d := *rig.Frame[*wire.Deliver](second)
		if d.Attempt != 2 {
			t.Errorf("attempt %d", d.Attempt)
		}
		if got := readBody(second, &d); !bytes.Equal(got, body) {
			t.Error("the body came back changed")
		}
	})
}

// The node stops reading from a client that reads no answers, so its memory stays bounded.
func TestUnreadAnswersAreBounded(t *testing.T) {
	tier.System(t)
	r := rig.NewFrames(t)
	p := r.DemoProducer(wire.Stored(wire.Written))
	c := r.DemoConsumer("s", 1)
	p.Put(1, "x")
	d := c.Get(0, 1, "x")
	floods := map[string]struct {
		l     *rig.Line
		frame func(seq uint64) wire.Frame
	}{
		"refused messages": {p, func(seq uint64) wire.Frame {
			return &wire.Publish{Seq: seq, Low: 1, Want: wire.Replicated(3, wire.Written)}
		}},
		"stale settles": {c, func(uint64) wire.Frame {
			return &wire.Settle{Offset: d.Offset, Attempt: d.Attempt + 1, Term: d.Term, Verb: wire.Accept}
		}},
	}
	for name, f := range floods {
		before := heap()
		flood(f.l, f.frame)
		// Both sides' windows and buffers are within this; a quarter of the answers would not be.
		if grown := heap() - before; grown > 12<<20 {
			t.Errorf("%s: %d MiB of answers wait for a client that does not read", name, grown>>20)
		}
	}
}

// flood writes frames until 8 MiB are sent or the node reads no more.
func flood(l *rig.Line, frame func(seq uint64) wire.Frame) {
	l.T.Helper()
	l.Check(l.Stream.SetWriteDeadline(time.Now().Add(2 * time.Second)))
	var buf []byte
	for sent, seq := 0, uint64(2); sent < 8<<20; sent += len(buf) {
		for buf = buf[:0]; len(buf) < 64<<10; seq++ {
			buf = wire.Append(buf, frame(seq))
		}
		if _, err := l.Stream.Write(buf); errors.Is(err, os.ErrDeadlineExceeded) {
			return
		} else if err != nil {
			l.T.Fatal(err)
		}
	}
}

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
