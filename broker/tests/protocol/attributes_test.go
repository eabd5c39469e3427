//go:build full

package protocol_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

var oneHeader = wire.Headers{{Key: "k", Value: "the header's value"}}.Append(nil)

// The node refuses each invalid message or settle alone, stores nothing for it, and goes on with the stream.
func TestInvalidAttributesAreRefusedSingly(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		oversize := wire.Headers{{Key: "k", Value: strings.Repeat("v", wire.LargeHeaderBytesMax)}}.Append(nil)
		p.Send(&wire.Publish{Seq: 1, Headers: oversize}, &wire.Publish{Seq: 2, Headers: oneHeader[:5]},
			&wire.Publish{Seq: 3, Delay: wire.LongTimeMaxMS + 1}, &wire.Publish{Seq: 4, TTL: 1<<62 - 1})
		for i, code := range []wire.Code{wire.HeadersTooLarge, wire.BadHeaders, wire.OutOfRange, wire.OutOfRange} {
			p.Refused(uint64(i+1), code)
		}
		if e := p.Put(5, "a"); e.Offset != 0 {
			t.Fatalf("%+v", e)
		}
		c := r.DemoConsumer("", 1)
		d := c.Get(0, 1, "a")
		c.Send(&wire.Settle{Attempt: 1, Term: d.Term, Verb: wire.Release, Delay: 1<<62 - 1},
			&wire.Extend{Attempt: 1, Term: d.Term})
		if a, b := rig.Frame[*wire.Settled](c), rig.Frame[*wire.Extended](c); a.Code != wire.OutOfRange ||
			b.Code != wire.OutOfRange {
			t.Errorf("%+v, %+v", a, b)
		}
		c.Settle(d, wire.Accept, wire.OK)
		r.Ask(&wire.OpenReceive{Queue: "demo", Count: 1, Wait: 1<<62 - 1}).End(wire.OutOfRange)
		leases := r.Ask(&wire.OpenLeases{Queue: "demo"}, &wire.Extend{}, &wire.Credit{}).Admitted()
		if f := rig.Frame[*wire.Extended](leases); f.Code != wire.OutOfRange {
			t.Errorf("%+v", f)
		}
		leases.End(wire.Malformed)
	})
}

// A client of an older release gets no notices. While it does not read a large body, the next delivery times out
// unwritten. The client never sees that one, and still gets as many deliveries as it has granted.
func TestUnwrittenDeliveryTimesOut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p, body := r.DemoProducer(wire.Stored(wire.Written)), make([]byte, 2<<20) // more than a stream's window
		putLarge(p, 1, body)
		rig.Frame[*wire.EvidenceFrame](p)
		p.Put(2, "small")
		policy := control.DeliveryPolicy{AckTimeout: control.Duration(100 * time.Millisecond)}
		r.MakeQueue("demo", control.QueueSpec{Delivery: policy})
		c := r.DemoConsumer("", 2)
		first := *rig.Frame[*wire.Deliver](c)
		stream, err := c.Conn.AcceptUniStream(r.Ctx)
		r.Check(err)
		r.Until("the deliveries have timed out", func() bool { return r.Replica("demo").Counts().Unsettled == 0 })
		r.MakeQueue("demo", control.QueueSpec{})
		stream.CancelRead(0)
		second := *rig.Frame[*wire.Deliver](c)
		if second.Offset != 0 || second.Attempt != first.Attempt+1 {
			t.Fatalf("delivered %+v after %+v", second, first)
		}
		c.Settle(&first, wire.Accept, wire.StaleSettle)
		c.Settle(&second, wire.Accept, wire.OK)
		if k := r.Replica("demo").Counts(); k.Ready != 1 || k.Unsettled != 0 {
			t.Errorf("more was delivered than granted: %+v", k)
		}
	})
}

// Damaged headers of a large body are not delivered as valid.
func TestDamagedHeadersOfALargeBody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p, body := r.DemoProducer(wire.Stored(wire.Flushed)), rig.Pattern(segment.MediumMax+1)
		s, err := p.Conn.OpenUniStreamSync(r.Ctx)
		r.Check(err)
		p.Send(&wire.Publish{
			Seq: 1, Headers: oneHeader, Large: true, Stream: uint64(s.StreamID()), Length: uint64(len(body)),
		})
		r.Check(fill(s, uint64(len(body)), body, segment.DigestOf(body)))
		rig.Frame[*wire.EvidenceFrame](p)
		files, _ := filepath.Glob(filepath.Join(r.GroupDir(0, "demo"), "*.body"))
		if len(files) != 1 {
			t.Fatalf("body files: %v", files)
		}
		stored, err := os.ReadFile(files[0])
		r.Check(err)
		stored[bytes.Index(stored, oneHeader)] ^= 0x20 // the key's length
		r.Check(os.WriteFile(files[0], stored, 0o600))
		c := r.DemoConsumer("", 1)
		d := rig.Frame[*wire.Deliver](c)
		if len(d.Headers) > 0 || !d.Large || d.Length != uint64(len(body)) {
			t.Errorf("delivered %+v", d)
		}
		c.Settle(d, wire.Reject, wire.OK)
	})
}
