package broker_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/internal/testbed/virtual"
	"weida/segment"
)

// Bodies that wait for their turn do not take the connection's window from the body that the node is reading.
func TestWaitingBodiesDoNotStarveTheFirst(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		l := r.producer(storedWritten)
		body := pattern(262_140)
		length, digest := uint64(len(body)), segment.DigestOf(body)
		whole := append(append(wire.Append(nil, &wire.BodyHead{Length: length}), body...), digest[:]...)
		first := l.large(1, length)
		var rest sync.WaitGroup
		defer rest.Wait()
		defer l.conn.Close()
		for seq := uint64(2); seq <= endpoint.BodyStreamsMax; seq++ {
			s := l.large(seq, length)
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
			confirmed += frame[*wire.EvidenceFrame](l).Count
		}
		rest.Wait()
	})
}

// A producer's stream can end before the node has read the frames that name its bodies, as at a change of leader.
// The connection gets the slots of those bodies back, also while another producer stays open.
func TestBodiesOfAnEndedProducerAreDropped(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		stays := r.producer(storedWritten)
		ends := r.line(stays.conn, &wire.OpenProducer{Queue: "other", Want: storedWritten}).admitted()
		body := pattern(wire.InlineMax + 1)
		length, digest := uint64(len(body)), segment.DigestOf(body)
		for range endpoint.BodyStreamsMax {
			s, err := ends.conn.OpenUniStreamSync(r.Ctx)
			r.Check(err)
			_, err = s.Write(wire.Append(nil, &wire.BodyHead{Length: length}))
			r.Check(err)
		}
		ends.stream.CancelWrite(0)
		ends.stream.CancelRead(0)

		ctx, cancel := context.WithTimeout(r.Ctx, time.Minute)
		defer cancel()
		s, err := stays.conn.OpenUniStreamSync(ctx)
		if err != nil {
			t.Fatalf("no slot came back: %v", err)
		}
		stays.send(&wire.Publish{Seq: 1, Low: 1, Large: true, Stream: uint64(s.StreamID()), Length: length})
		r.Check(fill(s, length, body, digest))
		frame[*wire.EvidenceFrame](stays)
	})
}

// A body whose frame waits for a slow body is kept, although another producer of the connection has ended.
func TestBodyAfterASlowOneIsKept(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		l := r.producer(storedWritten)
		body := pattern(wire.InlineMax + 1)
		length, digest := uint64(len(body)), segment.DigestOf(body)
		slow := l.large(1, length)
		r.Check(fill(l.large(2, length), length, body, digest))
		ends := r.line(l.conn, &wire.OpenProducer{Queue: "other", Want: storedWritten}).admitted()
		r.Check(ends.stream.Close())
		time.Sleep(3 * time.Second) // orphans are dropped after 2 s
		r.Check(fill(slow, length, body, digest))
		for confirmed := uint64(0); confirmed < 2; {
			confirmed += frame[*wire.EvidenceFrame](l).Count
		}
	})
}
