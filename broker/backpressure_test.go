package broker_test

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"testing"
	"time"

	"weida/broker/internal/session"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/testbed/tier"
	"weida/internal/testbed/virtual"
	"weida/segment"
)

// A settle of a delivery that was never made is answered without the log: nobody else waits for it.
func TestStaleSettlesStayOutOfTheLog(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.consumer("s", 10)
		settle := func(attempt uint64) wire.Frame {
			return &wire.Settle{Offset: 0, Attempt: attempt, Term: 1, Verb: wire.Accept}
		}
		before := r.index("demo")
		for range 3 {
			c.send(settle(1), settle(2), settle(1))
		}
		for range 9 {
			if f := frame[*wire.Settled](c); f.Code != wire.StaleSettle {
				t.Fatalf("%+v", f)
			}
		}
		if now := r.index("demo"); now != before {
			t.Errorf("%d entries in the log for settles of nothing", now-before)
		}

		// With one delivery open one settle is under way at a time, and answers come in the order of the settles.
		r.producer(wire.Stored(wire.Written)).put(1, "x")
		d := c.get(0, 1, "x")
		real := &wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Accept}
		c.send(settle(7), settle(8), real, settle(9), real)
		for k, want := range []wire.Settled{
			{Attempt: 7, Code: wire.StaleSettle},
			{Attempt: 8, Code: wire.StaleSettle},
			{Attempt: 1},
			{Attempt: 9, Code: wire.StaleSettle},
			{Attempt: 1, Code: wire.StaleSettle},
		} {
			if f := *frame[*wire.Settled](c); f != want {
				t.Errorf("answer %d: %+v, want %+v", k, f, want)
			}
		}
	})
}

// Of the credit frames that arrive together, only the highest is logged, and only if it raises the credit.
func TestCreditIsGathered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.consumer("s", 0)
		size := func() int64 { return r.replica("demo").Group().Status().Store.LogBytes }
		const credits = 4000
		before := size()
		var flood []wire.Frame
		for k := range uint64(credits) {
			flood = append(flood, &wire.Credit{Limit: k/2 + 1})
		}
		c.send(flood...)
		c.send(&wire.Credit{Limit: 1}, &wire.Credit{Limit: credits / 2})
		r.producer(wire.Stored(wire.Written)).put(1, "x")
		c.settle(c.get(0, 1, "x"), wire.Accept, wire.OK) // answered after them
		if grown := size() - before; grown > 5*credits {
			t.Errorf("%d bytes of log for %d credits", grown, credits)
		}
		if again := r.consumer("s", 0); again.opened.Limit != credits/2 {
			t.Errorf("credit of %d, want %d", again.opened.Limit, credits/2)
		}
	})
}

// index is the last entry that a queue applied.
func (r *rig) index(queue string) uint64 {
	r.T.Helper()
	return uint64(r.replica(queue).Group().Status().Marks.Applied)
}

// A consumer with credit for all messages gets them without asking again, although one command assigns only some.
func TestCreditForMoreThanOneCommandAssigns(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p := r.producer(wire.Stored(wire.Written))
		const messages = 3*queue.AssignMax + 1
		for seq := range uint64(messages) {
			p.send(&wire.Publish{Seq: seq + 1, Low: seq + 1, Body: []byte("x")})
		}
		for n := uint64(0); n < messages; {
			n += frame[*wire.EvidenceFrame](p).Count
		}
		before := r.index("demo")
		for start := range uint64(3) {
			c := r.consumer("s", 1<<40)
			for offset := range uint64(messages) {
				c.get(offset, start+1, "x")
			}
		}
		if n := r.index("demo") - before; n > 3*(2+messages/queue.AssignMax) {
			t.Errorf("%d entries in the log for three consumers of %d messages", n, messages)
		}
	})
}

// A peek that is not read keeps only some of what it asked for, and one that is read shows everything in order.
func TestUnreadPeeksAreSmall(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p := r.producer(wire.Stored(wire.Written))
		const messages = session.PeekMax + 10
		body := pattern(8 << 10)
		for seq := range uint64(messages) {
			p.send(&wire.Publish{Seq: seq + 1, Low: seq + 1, Body: body})
		}
		for n := uint64(0); n < messages; {
			n += frame[*wire.EvidenceFrame](p).Count
		}
		l := r.ask(&wire.OpenPeek{Queue: "demo", From: 5, Count: 1 << 40})
		for offset := range uint64(session.PeekMax) {
			l.get(5+offset, 0, string(body))
		}
		if e := frame[*wire.PeekEnd](l); !e.More || e.Next != 5+session.PeekMax {
			t.Errorf("it ends with %+v", e)
		}
		l = r.ask(&wire.OpenPeek{Queue: "demo", From: 900, Count: 1 << 40})
		for offset := uint64(900); offset < messages; offset++ {
			l.get(offset, 0, string(body))
		}
		if e := frame[*wire.PeekEnd](l); e.More || e.Next != messages {
			t.Errorf("it ends with %+v", e)
		}
		// Nobody reads this one, and the client's windows do not take it all: the last pieces are not looked up yet.
		l = r.ask(&wire.OpenPeek{Queue: "demo", From: 500, Count: 1 << 40})
		l.get(500, 0, string(body))
		p.put(messages+1, "late")
		for offset := uint64(501); offset < messages; offset++ {
			l.get(offset, 0, string(body))
		}
		l.get(messages, 0, "late")
	})
}

// A connection that has ended is released at once. Its streams learn of the end just before the connection does, and
// must not be awaited as if the node were stopping.
func TestConnectionThatEndedIsLetGo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		for range 100 {
			conn := r.dial()
			p := r.line(conn, &wire.OpenProducer{Queue: "demo", Want: wire.Stored(wire.Written)},
				&wire.Publish{Seq: 1, Low: 1, Large: true, Stream: 402, Length: 1 << 20}) // a body that never comes
			frame[*wire.Opened](p)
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
		r := newRig(t)
		p := r.producer(wire.Stored(wire.Written))
		p.put(1, "small")
		body := pattern(20 << 20) // more than every window of the connection
		p.putLarge(2, body)
		frame[*wire.EvidenceFrame](p)
		c := r.consumer("s", 10)
		small := c.get(0, 1, "small")
		large := *frame[*wire.Deliver](c)
		c.settle(small, wire.Accept, wire.OK)
		if got := c.body(&large); len(got) != len(body) || segment.DigestOf(got) != segment.DigestOf(body) {
			t.Error("the body came back changed")
		}
		c.settle(&large, wire.Accept, wire.OK)
	})
}

// A consumer that does not want a body stops its stream and goes on with the next delivery.
func TestUnwantedBody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p := r.producer(wire.Stored(wire.Written))
		body := pattern(20 << 20)
		p.putLarge(1, body)
		frame[*wire.EvidenceFrame](p)
		p.put(2, "next")
		c := r.consumer("s", 10)
		large := *frame[*wire.Deliver](c)
		s, err := c.conn.AcceptUniStream(c.Ctx)
		r.Check(err)
		s.CancelRead(0)
		c.get(1, 1, "next")
		c.settle(&large, wire.Reject, wire.OK)
	})
}

// A consumer that leaves with a body unread frees what streams it: its message goes to another.
func TestLeavingWithABodyUnread(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p := r.producer(wire.Stored(wire.Written))
		body := pattern(20 << 20)
		p.putLarge(1, body)
		frame[*wire.EvidenceFrame](p)
		first := r.consumer("s", 10)
		frame[*wire.Deliver](first)
		r.Check(first.stream.Close())
		second := r.consumer("t", 10) // not the same one, which would take it over
		d := *frame[*wire.Deliver](second)
		if d.Attempt != 2 {
			t.Errorf("attempt %d", d.Attempt)
		}
		if got := second.body(&d); !bytes.Equal(got, body) {
			t.Error("the body came back changed")
		}
	})
}

// The node stops reading from a client that reads no answers, so its memory stays bounded.
func TestUnreadAnswersAreBounded(t *testing.T) {
	tier.System(t)
	r := newRig(t)
	p := r.producer(wire.Stored(wire.Written))
	c := r.consumer("s", 1)
	p.put(1, "x")
	d := c.get(0, 1, "x")
	floods := map[string]struct {
		l     *line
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
		f.l.flood(f.frame)
		// Both sides' windows and buffers are within this; a quarter of the answers would not be.
		if grown := heap() - before; grown > 12<<20 {
			t.Errorf("%s: %d MiB of answers wait for a client that does not read", name, grown>>20)
		}
	}
}

// flood writes frames until 8 MiB are sent or the node reads no more.
func (l *line) flood(frame func(seq uint64) wire.Frame) {
	l.T.Helper()
	l.Check(l.stream.SetWriteDeadline(time.Now().Add(2 * time.Second)))
	var buf []byte
	for sent, seq := 0, uint64(2); sent < 8<<20; sent += len(buf) {
		for buf = buf[:0]; len(buf) < 64<<10; seq++ {
			buf = wire.Append(buf, frame(seq))
		}
		if _, err := l.stream.Write(buf); errors.Is(err, os.ErrDeadlineExceeded) {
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
