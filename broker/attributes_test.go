package broker_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/cluster/feature"
	"weida/internal/testbed/virtual"
	"weida/segment"
)

var oneHeader = wire.Headers{{Key: "k", Value: "the header's value"}}.Append(nil)

// The node refuses each invalid message or settle alone, stores nothing for it, and goes on with the stream.
func TestInvalidAttributesAreRefusedSingly(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p := r.producer(wire.Stored(wire.Flushed))
		oversize := wire.Headers{{Key: "k", Value: strings.Repeat("v", wire.LargeHeaderBytesMax)}}.Append(nil)
		p.send(&wire.Publish{Seq: 1, Headers: oversize}, &wire.Publish{Seq: 2, Headers: oneHeader[:5]},
			&wire.Publish{Seq: 3, Delay: feature.LongTimeMaxMS + 1}, &wire.Publish{Seq: 4, TTL: 1<<62 - 1})
		for i, code := range []wire.Code{wire.HeadersTooLarge, wire.BadHeaders, wire.OutOfRange, wire.OutOfRange} {
			p.refused(uint64(i+1), code)
		}
		if e := p.put(5, "a"); e.Offset != 0 {
			t.Fatalf("%+v", e)
		}
		c := r.consumer("", 1)
		d := c.get(0, 1, "a")
		c.send(&wire.Settle{Attempt: 1, Term: d.Term, Verb: wire.Release, Delay: 1<<62 - 1},
			&wire.Extend{Attempt: 1, Term: d.Term})
		if a, b := frame[*wire.Settled](c), frame[*wire.Extended](c); a.Code != wire.OutOfRange || b.Code != wire.OutOfRange {
			t.Errorf("%+v, %+v", a, b)
		}
		c.settle(d, wire.Accept, wire.OK)
		r.ask(&wire.OpenReceive{Queue: "demo", Count: 1, Wait: 1<<62 - 1}).end(wire.OutOfRange)
		leases := r.ask(&wire.OpenLeases{Queue: "demo"}, &wire.Extend{}, &wire.Credit{}).admitted()
		if f := frame[*wire.Extended](leases); f.Code != wire.OutOfRange {
			t.Errorf("%+v", f)
		}
		leases.end(wire.Malformed)
	})
}

// Below cluster version 5 each new feature is refused, and the streams go on.
func TestAttributesNeedTheClusterVersion(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t, atVersion(control.DeliveryVersion-1))
		asked := r.ask(&wire.AskVersion{Wanted: wire.DeliveryVersion})
		if v := frame[*wire.Version](asked); v.Cluster != wire.DeliveryVersion-1 {
			t.Errorf("%+v", v)
		}
		p := r.producer(wire.Stored(wire.Flushed))
		p.send(&wire.Publish{Seq: 1, Headers: oneHeader}, &wire.Publish{Seq: 2, Delay: 1})
		p.refused(1, wire.NeedsUpgrade)
		p.refused(2, wire.NeedsUpgrade)
		p.put(3, "a")
		r.ask(&wire.OpenReceive{Queue: "demo", Count: 1}).end(wire.NeedsUpgrade)
		c := r.consumer("", 1)
		d := c.get(0, 1, "a")
		c.send(&wire.Settle{Attempt: 1, Term: d.Term, Verb: wire.Release, Delay: 1},
			&wire.Extend{Attempt: 1, Term: d.Term, Timeout: 1})
		a, b := frame[*wire.Settled](c), frame[*wire.Extended](c)
		if a.Code != wire.NeedsUpgrade || b.Code != wire.NeedsUpgrade {
			t.Errorf("%+v, %+v", a, b)
		}
		c.settle(d, wire.Accept, wire.OK)
	})
}

// A client of an older release gets no notices. While it does not read a large body, the next delivery times out
// unwritten. The client never sees that one, and still gets as many deliveries as it has granted.
func TestUnwrittenDeliveryTimesOut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p, body := r.producer(wire.Stored(wire.Written)), make([]byte, 2<<20) // more than a stream's window
		p.putLarge(1, body)
		frame[*wire.EvidenceFrame](p)
		p.put(2, "small")
		policy := control.DeliveryPolicy{AckTimeout: control.Duration(100 * time.Millisecond)}
		r.MakeQueue("demo", control.QueueSpec{Delivery: policy})
		c := r.consumer("", 2)
		first := *frame[*wire.Deliver](c)
		stream, err := c.conn.AcceptUniStream(r.Ctx)
		r.Check(err)
		r.Until("the deliveries have timed out", func() bool { return r.replica("demo").Counts().Unsettled == 0 })
		r.MakeQueue("demo", control.QueueSpec{})
		stream.CancelRead(0)
		second := *frame[*wire.Deliver](c)
		if second.Offset != 0 || second.Attempt != first.Attempt+1 {
			t.Fatalf("delivered %+v after %+v", second, first)
		}
		c.settle(&first, wire.Accept, wire.StaleSettle)
		c.settle(&second, wire.Accept, wire.OK)
		if k := r.replica("demo").Counts(); k.Ready != 1 || k.Unsettled != 0 {
			t.Errorf("more was delivered than granted: %+v", k)
		}
	})
}

// Damaged headers of a large body are not delivered as valid.
func TestDamagedHeadersOfALargeBody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		p, body := r.producer(wire.Stored(wire.Flushed)), pattern(segment.MediumMax+1)
		s, err := p.conn.OpenUniStreamSync(r.Ctx)
		r.Check(err)
		p.send(&wire.Publish{
			Seq: 1, Headers: oneHeader, Large: true, Stream: uint64(s.StreamID()), Length: uint64(len(body)),
		})
		r.Check(fill(s, uint64(len(body)), body, segment.DigestOf(body)))
		frame[*wire.EvidenceFrame](p)
		files, _ := filepath.Glob(filepath.Join(r.GroupDir(0, "demo"), "*.body"))
		if len(files) != 1 {
			t.Fatalf("body files: %v", files)
		}
		stored, err := os.ReadFile(files[0])
		r.Check(err)
		stored[bytes.Index(stored, oneHeader)] ^= 0x20 // the key's length
		r.Check(os.WriteFile(files[0], stored, 0o600))
		c := r.consumer("", 1)
		d := frame[*wire.Deliver](c)
		if len(d.Headers) > 0 || !d.Large || d.Length != uint64(len(body)) {
			t.Errorf("delivered %+v", d)
		}
		c.settle(d, wire.Reject, wire.OK)
	})
}
