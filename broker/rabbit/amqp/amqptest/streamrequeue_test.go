//go:build full

package amqptest

import (
	"bytes"
	"testing"
	"time"

	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestNamedReaderGetsRequeuedMessagesFirst(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.stream(5)
		ch, deliveries := r.consumeWith(r.connect(0), q, 3, audit)
		first, second := r.read(deliveries, 0), r.read(deliveries, 1)
		r.read(deliveries, 2)
		r.Check(first.Nack(false, true))
		r.readAgain(deliveries, 0)
		r.wantSilence(deliveries)
		r.Check(second.Ack(false))
		r.read(deliveries, 3)
		r.Check(ch.Recover(true)) //nolint:staticcheck // old clients use it
		last := r.readAgain(deliveries, 0, 2, 3)
		r.wantSilence(deliveries)
		r.wantPosition(q, 0)
		r.Check(last.Ack(true))

		r.Check(ch.Tx())
		r.Check(r.read(deliveries, 4).Reject(true))
		r.wantSilence(deliveries)
		r.Check(ch.TxCommit())
		r.Check(r.readAgain(deliveries, 4).Ack(false))
		r.Check(ch.TxCommit())
		r.wantPosition(q, 5)
	})
}

func TestReaderRequeuesStreamedBodies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startWithPools(t, 1<<20)
		q, bodies := r.stream(0), sizedBodies(2, 1200_000)
		r.store(q, bodies...)
		ch, deliveries := r.consumeWith(r.connect(0), q, 1, audit)
		for i := range 2 * len(bodies) {
			d := receive(r, deliveries)
			if !bytes.Equal(d.Body, bodies[i/2]) || d.Redelivered != (i%2 == 1) {
				t.Fatalf("delivery %d has %d bytes and %v", i, len(d.Body), d.Headers)
			}
			r.Check(d.Reject(!d.Redelivered))
		}
		r.Check(ch.Close())
		r.wantPosition(q, 2)
		r.awaitEmptyPools()
	})
}

func TestReaderRequeuesMessagesThatAreCut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		q, conn := r.stream(4), r.connect(0)
		ch, deliveries := r.consumeWith(conn, q, 9, audit)
		r.Check(r.read(deliveries, 0, 1).Ack(false))
		last := r.read(deliveries, 2, 3)
		r.Check(errorOf(r.Client().CutHistory(r.Ctx, q, wire.Cursor{Offset: 3})))
		r.Check(last.Ack(false))
		r.Check(ch.Nack(0, true, true))
		r.wantSilence(deliveries)
		r.wantPosition(q, 4) // an earlier one would bring back the acked message 3

		r.publisher(conn).storeNumbers(q, 4, 5)
		r.Check(r.wantMissed(r.read(deliveries, 4), 2).Reject(true))
		r.Check(r.wantMissed(r.readAgain(deliveries, 4), 2).Ack(false))
		r.Check(ch.Close())
		r.wantPosition(q, 5)
	})
}

func TestRedeliveryReportsRequeuedMessagesThatAreCut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		q := r.stream(5)
		ch, deliveries := r.consumeWith(r.connect(0), q, 9, audit)
		r.Check(r.read(deliveries, 0, 1).Ack(false))
		last := r.read(deliveries, 2, 3, 4)
		r.Check(errorOf(r.Client().CutHistory(r.Ctx, q, wire.Cursor{Offset: 3})))
		r.Check(last.Nack(true, true))
		reporting := r.wantMissed(r.readAgain(deliveries, 3), 2)
		r.Check(r.wantMissed(r.readAgain(deliveries, 4), 0).Ack(false))
		r.wantSilence(deliveries)
		r.wantPosition(q, 0)
		r.Check(reporting.Ack(false))
		r.Check(ch.Close())
		r.wantPosition(q, 5)
	})
}

func TestReaderRequeuesWithoutALeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		q, other := r.stream(2), r.stream(2)
		leader := network.Leader(q)
		conn, third := r.connect((leader+1)%3), (leader+2)%3
		ch, deliveries := r.consumeWith(conn, q, 1, audit)
		cancelling, ofOther := r.consumeWith(conn, other, 1, audit)
		r.read(deliveries, 0)
		r.read(ofOther, 0)
		r.Stop(leader, third)
		r.Check(ch.Recover(true)) //nolint:staticcheck // old clients use it
		time.Sleep(time.Minute)
		r.Check(cancelling.Recover(true)) //nolint:staticcheck // by now, the node knows that there is no leader
		time.Sleep(time.Minute)
		r.Check(cancelling.Cancel(other, false))
		r.Start(leader, third)
		r.Check(r.readAgain(deliveries, 0).Ack(false))
		r.Check(r.read(deliveries, 1).Ack(false))
		r.wantSilence(deliveries)
		r.wantPosition(q, 2)
		_, ofOther = r.consumeWith(conn, other, 1, audit)
		r.read(ofOther, 0)
	})
}
