//go:build full

package protocol_test

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

// Evidence of many messages comes as few frames, in ranges in which sequence and offset rise together.
func TestEvidenceComesInRanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Written))
		const n = 500
		var all []wire.Frame
		for seq := uint64(1); seq <= n; seq++ {
			all = append(all, &wire.Publish{Seq: seq, Low: 1, Body: []byte("x")})
		}
		p.Send(all...)
		frames := 0
		for next := uint64(1); next <= n; frames++ {
			e := rig.Frame[*wire.EvidenceFrame](p)
			if e.First != next || e.Offset != next-1 {
				t.Fatalf("range %+v, want it to start at %d", e, next)
			}
			next += e.Count
		}
		if frames > n/10 {
			t.Errorf("%d frames for %d messages sent at once", frames, n)
		}
	})
}

// An accepted message is not delivered again. An unsettled one is, with the next attempt number, also after a restart.
func TestSettlesOutliveTheNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		for i, body := range []string{"accepted", "released", "rejected", "kept"} {
			p.Put(uint64(i+1), body)
		}
		c := r.DemoConsumer("s", 100)
		accepted, released := c.Get(0, 1, "accepted"), c.Get(1, 1, "released")
		rejected, kept := c.Get(2, 1, "rejected"), c.Get(3, 1, "kept")
		c.Settle(accepted, wire.Accept, wire.OK)
		c.Settle(accepted, wire.Accept, wire.StaleSettle)
		c.Settle(rejected, wire.Reject, wire.OK)
		wrong := *kept
		wrong.Term++
		c.Settle(&wrong, wire.Accept, wire.StaleSettle)
		term := p.Put(9, "late").Term
		late := c.Get(4, 1, "late")
		c.Send(&wire.Settle{Offset: released.Offset, Attempt: 1, Term: released.Term, Verb: wire.Release})
		// The answer waits for a flush, the delivery does not.
		for range 2 {
			switch f := c.Next().(type) {
			case *wire.Settled:
				if f.Offset != 1 || f.Code != wire.OK {
					t.Errorf("release: %+v", f)
				}
			case *wire.Deliver:
				if f.Offset != 1 || f.Attempt != 2 {
					t.Errorf("after the release: %+v", f)
				}
			}
		}
		r.Reopen()
		c = r.DemoConsumer("s", 100)
		c.Get(1, 3, "released")
		kept = c.Get(3, 2, "kept")
		c.Get(4, 2, "late")
		c.Settle(late, wire.Accept, wire.StaleSettle) // from before the restart
		c.Settle(kept, wire.Accept, wire.OK)
		if e := r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "new"); e.Offset != 5 || e.Term <= term {
			t.Errorf("after a restart: offset %d in term %d, before it the term was %d", e.Offset, e.Term, term)
		}
	})
}

// A large body comes and goes on streams of its own, byte for byte; a broken one takes no offset.
func TestLargeBodies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		body := rig.Pattern(5<<20 + 7)
		digest := segment.DigestOf(body)
		n := uint64(len(body))

		wrong := digest
		wrong[3]++
		spoiled(fill(large(p, 1, n), n, body, wrong))
		p.Refused(1, wire.BodyMismatch)
		spoiled(fill(large(p, 2, n), n+1, body, digest))
		p.Refused(2, wire.BodyMismatch)
		spoiled(fill(large(p, 3, n), n, body[:n-20], digest))
		p.Refused(3, wire.BodyBroken)
		s := large(p, 4, n)
		s.CancelWrite(7)
		p.Refused(4, wire.BodyBroken)
		spoiled(fill(large(p, 5, n), n, append(body[:n:n], 'x'), digest))
		p.Refused(5, wire.BodyMismatch)

		r.Check(fill(large(p, 6, n), n, body, digest))
		if e := rig.Frame[*wire.EvidenceFrame](p); e.First != 6 || e.Offset != 0 || e.Evidence != wire.Stored(wire.Flushed) {
			t.Fatalf("a whole body: %+v", e)
		}
		p.Put(7, "small")
		r.Close() // both come from the disk
		r.Start(0)
		c := r.DemoConsumer("s", 2)
		d := *rig.Frame[*wire.Deliver](c)
		if !d.Large || d.Length != n || d.Digest != digest || d.Offset != 0 {
			t.Fatalf("delivered %+v", d)
		}
		if got := readBody(c, &d); !bytes.Equal(got, body) {
			t.Error("the body came back changed")
		}
		c.Get(1, 1, "small")
	})
}

// readBody reads a large delivery from its stream.
func readBody(l *rig.Line, d *wire.Deliver) []byte {
	l.T.Helper()
	s, err := l.Conn.AcceptUniStream(l.Ctx)
	l.Check(err)
	if uint64(s.StreamID()) != d.Stream {
		l.T.Fatalf("stream %d, want %d", s.StreamID(), d.Stream)
	}
	l.Check(s.SetReadDeadline(time.Now().Add(inprocess.Timeout)))
	in := wire.NewReader(s)
	if f, err := in.Next(); err != nil || f.(*wire.BodyHead).Length != d.Length {
		l.T.Fatalf("a body's stream starts with %+v, %v", f, err)
	}
	b, err := io.ReadAll(in.Rest())
	if err != nil || uint64(len(b)) != d.Length+16 || segment.Digest(b[d.Length:]) != d.Digest {
		l.T.Fatalf("%d bytes and %v; want %d and the digest", len(b), err, d.Length)
	}
	return b[:d.Length]
}

// A second node on the same directory is turned away, and says which.
func TestDirectoryInUse(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		if _, err := broker.Open(r.Configs[0]); err == nil || !strings.Contains(err.Error(), r.Configs[0].Dir) {
			t.Errorf("a second node: %v", err)
		}
		if e := r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x"); e.Offset != 0 {
			t.Error("the first node was disturbed")
		}
	})
}

// A body above the bound is refused before it is read: its stream is stopped, nothing of it was taken.
func TestOversizeBodyIsNotRead(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t, func(c *broker.Config) { c.MessageMax = 1 << 20 })
		p := r.DemoProducer(wire.Stored(wire.Written))
		s := large(p, 1, 1<<20+1)
		p.Refused(1, wire.TooLarge)
		head := wire.Append(nil, &wire.BodyHead{Length: 1<<20 + 1})
		var err error
		for sent := 0; err == nil; {
			var n int
			n, err = s.Write(append(head, make([]byte, 64<<10)...))
			if sent += n; sent > 16<<20 {
				t.Fatal("a refused body was read")
			}
		}
		var stop *quic.StreamError
		if !errors.As(err, &stop) || !stop.Remote || wire.Code(stop.ErrorCode) != wire.TooLarge {
			t.Errorf("the body's stream ended with %v", err)
		}
		whole := make([]byte, 1<<20)
		r.Check(fill(large(p, 2, 1<<20), 1<<20, whole, segment.DigestOf(whole)))
		if e := rig.Frame[*wire.EvidenceFrame](p); e.First != 2 || e.Offset != 0 {
			t.Errorf("a body of exactly the bound: %+v", e)
		}
	})
}

// A program may close a node and also defer its Close.
func TestCloseTwice(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		node := r.Nodes[0]
		r.Close()
		_ = node.Close() // it may say that something is closed already, but must not panic or hang
	})
}
