//go:build full

package protocol_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

// Bodies that wait for their turn do not take the connection's window from the body that the node is reading.
func TestWaitingBodiesDoNotStarveTheFirst(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		l := r.DemoProducer(storedWritten)
		body := rig.Pattern(262_140)
		length, digest := uint64(len(body)), segment.DigestOf(body)
		whole := append(append(wire.Append(nil, &wire.BodyHead{Length: length}), body...), digest[:]...)
		first := large(l, 1, length)
		var rest sync.WaitGroup
		defer rest.Wait()
		defer l.Conn.Close()
		for seq := uint64(2); seq <= endpoint.BodyStreamsMax; seq++ {
			s := large(l, seq, length)
			r.Check(s.SetWriteDeadline(time.Now().Add(time.Minute)))
			_, err := s.Write(whole[:length])
			r.Check(err)
			rest.Go(func() {
				_, err := s.Write(whole[length:])
				if err := errors.Join(err, s.Close()); err != nil {
					t.Error(err)
				}
			})
		}
		r.Check(fill(first, length, body, digest))
		for confirmed := uint64(0); confirmed < endpoint.BodyStreamsMax; {
			confirmed += rig.Frame[*wire.EvidenceFrame](l).Count
		}
		rest.Wait()
	})
}

// A producer's stream can end before the node has read the frames that name its bodies, as at a change of leader.
// The connection gets the slots of those bodies back, also while another producer stays open.
func TestBodiesOfAnEndedProducerAreDropped(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		stays := r.DemoProducer(storedWritten)
		ends := r.OpenLine(stays.Conn, &wire.OpenProducer{Queue: "other", Want: storedWritten}).Admitted()
		body := rig.Pattern(wire.InlineMax + 1)
		length, digest := uint64(len(body)), segment.DigestOf(body)
		for range endpoint.BodyStreamsMax {
			s, err := ends.Conn.OpenUniStreamSync(r.Ctx)
			r.Check(err)
			_, err = s.Write(wire.Append(nil, &wire.BodyHead{Length: length}))
			r.Check(err)
		}
		ends.Stream.CancelWrite(0)
		ends.Stream.CancelRead(0)

		ctx, cancel := context.WithTimeout(r.Ctx, time.Minute)
		defer cancel()
		s, err := stays.Conn.OpenUniStreamSync(ctx)
		if err != nil {
			t.Fatalf("no slot came back: %v", err)
		}
		stays.Send(&wire.Publish{Seq: 1, Low: 1, Large: true, Stream: uint64(s.StreamID()), Length: length})
		r.Check(fill(s, length, body, digest))
		rig.Frame[*wire.EvidenceFrame](stays)
	})
}

// A body whose frame waits for a slow body is kept, although another producer of the connection has ended.
func TestBodyAfterASlowOneIsKept(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		l := r.DemoProducer(storedWritten)
		body := rig.Pattern(wire.InlineMax + 1)
		length, digest := uint64(len(body)), segment.DigestOf(body)
		slow := large(l, 1, length)
		r.Check(fill(large(l, 2, length), length, body, digest))
		ends := r.OpenLine(l.Conn, &wire.OpenProducer{Queue: "other", Want: storedWritten}).Admitted()
		r.Check(ends.Stream.Close())
		time.Sleep(3 * time.Second) // orphans are dropped after 2 s
		r.Check(fill(slow, length, body, digest))
		for confirmed := uint64(0); confirmed < 2; {
			confirmed += rig.Frame[*wire.EvidenceFrame](l).Count
		}
	})
}

// A queue's capacity is checked when a message is applied. If its size were checked only before its body, a message
// could pass between two specs that both refuse it.
func TestSizeLimitAppliesToABodyUnderWay(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		l := r.DemoProducer(storedWritten)
		for i, size := range []int{wire.InlineMax + 1, 2 << 20} {
			r.MakeQueue("demo", control.QueueSpec{})
			body, seq := rig.Pattern(size), uint64(i+1)
			slow := large(l, seq, uint64(size))
			time.Sleep(time.Second)
			r.MakeQueue("demo", control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 2000}})
			r.Check(fill(slow, uint64(size), body, segment.DigestOf(body)))
			l.Refused(seq, wire.TooLarge)
		}
	})
}
