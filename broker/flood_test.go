package broker

import (
	"testing"
	"time"

	"weida/broker/internal/session"
	"weida/broker/queue"
	"weida/broker/wire"
)

// This file is what a hostile client must not get: memory that stays, or a shard for itself.

// A settle of a delivery that was never made is answered without the log: nobody else waits for it.
func TestSettlesOfNothingStayOutOfTheLog(t *testing.T) {
	r := newRig(t, nil)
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
}

// Of credit that comes together only the highest goes into the log, and none that raises nothing.
func TestCreditIsGathered(t *testing.T) {
	r := newRig(t, nil)
	c := r.consumer("s", 0)
	size := func() int64 { return r.node.lookup("demo").Group().Status().Store.LogBytes }
	const credits = 4000
	before := size()
	var flood []wire.Frame
	for k := range uint64(credits) {
		flood = append(flood, &wire.Credit{Limit: k/2 + 1})
	}
	c.send(flood...)
	c.send(&wire.Credit{Limit: 1}, &wire.Credit{Limit: credits / 2})
	r.producer(wire.Stored(wire.Written)).put(1, "x")
	c.settle(c.get(0, 1, "x"), wire.Accept, wire.OK) // answered behind them
	if grown := size() - before; grown > 5*credits {
		t.Errorf("%d bytes of log for %d credits", grown, credits)
	}
	if again := r.consumer("s", 0); again.opened.Limit != credits/2 {
		t.Errorf("credit of %d, want %d", again.opened.Limit, credits/2)
	}
}

// index is the last entry that a queue applied.
func (r *rig) index(queue string) uint64 {
	r.t.Helper()
	return uint64(r.node.lookup(queue).Group().Status().Marks.Applied)
}

// Who has credit for all gets all, though one command assigns only some: nobody has to ask for the rest.
func TestCreditForMoreThanOneCommandAssigns(t *testing.T) {
	r := newRig(t, nil)
	p := r.producer(wire.Stored(wire.Written))
	const messages = 3*queue.AssignMax + 1
	for seq := range uint64(messages) {
		p.send(&wire.Publish{Seq: seq + 1, Low: seq + 1, Body: []byte("x")})
	}
	for n := uint64(0); n < messages; {
		n += frame[*wire.EvidenceFrame](p).Count
	}
	before := r.index("demo")
	for life := range uint64(3) {
		c := r.consumer("s", 1<<40)
		for offset := range uint64(messages) {
			c.get(offset, life+1, "x")
		}
	}
	if n := r.index("demo") - before; n > 3*(2+messages/queue.AssignMax) {
		t.Errorf("%d entries in the log for three consumers of %d messages", n, messages)
	}
}

// A peek that is not read keeps only some of what it asked for, and one that is read shows everything in order.
func TestUnreadPeeksAreSmall(t *testing.T) {
	r := newRig(t, nil)
	p := r.producer(wire.Stored(wire.Written))
	const messages = session.PeekMax + 10
	body := pattern(8 << 10)
	for seq := range uint64(messages) {
		p.send(&wire.Publish{Seq: seq + 1, Low: seq + 1, Body: body})
	}
	for n := uint64(0); n < messages; {
		n += frame[*wire.EvidenceFrame](p).Count
	}
	l := r.line(r.dial(), &wire.OpenPeek{Queue: "demo", From: 5, Count: 1 << 40})
	for offset := range uint64(session.PeekMax) {
		l.get(5+offset, 0, string(body))
	}
	if e := frame[*wire.PeekEnd](l); !e.More || e.Next != 5+session.PeekMax {
		t.Errorf("it ends with %+v", e)
	}
	l = r.line(r.dial(), &wire.OpenPeek{Queue: "demo", From: 900, Count: 1 << 40})
	for offset := uint64(900); offset < messages; offset++ {
		l.get(offset, 0, string(body))
	}
	if e := frame[*wire.PeekEnd](l); e.More || e.Next != messages {
		t.Errorf("it ends with %+v", e)
	}
	// Nobody reads this one, and the client's windows do not take it all: the last pieces are not looked up yet.
	l = r.line(r.dial(), &wire.OpenPeek{Queue: "demo", From: 500, Count: 1 << 40})
	l.get(500, 0, string(body))
	p.put(messages+1, "late")
	for offset := uint64(501); offset < messages; offset++ {
		l.get(offset, 0, string(body))
	}
	l.get(messages, 0, "late")
}

// A connection that ended is let go at once, whatever its streams were waiting for: its streams learn of the end a
// moment before the connection says so, and were then waited for as if the node stopped.
func TestConnectionThatEndedIsLetGo(t *testing.T) {
	r := newRig(t, nil)
	for range 100 {
		conn := r.dial()
		p := r.line(conn, &wire.OpenProducer{Queue: "demo", Want: wire.Stored(wire.Written)},
			&wire.Publish{Seq: 1, Low: 1, Large: true, Stream: 402, Length: 1 << 20}) // a body that never comes
		frame[*wire.Opened](p)
		conn.Close()
	}
	for until := time.Now().Add(session.BodyStall / 2); ; time.Sleep(time.Millisecond) {
		n := r.node.Counters().Connections
		if n == 0 {
			return
		}
		if time.Now().After(until) {
			t.Fatalf("%d connections that ended are still served", n)
		}
	}
}
