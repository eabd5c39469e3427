package peer

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/endpoint"
	"weida/broker/internal/udp"
	"weida/internal/testbed/virtual"
	"weida/raftstore"
)

// bodyFlow sends numbered payload frames of one shard, whose group is shard+1.
type bodyFlow struct {
	from, to *node
	shard    int
	sent     []string
}

// send sends enough for a bulk connection, with pauses in which one can come up, and waits for the last frame.
func (f *bodyFlow) send() {
	const size = 64 << 10
	for range 2 * bulkAfterBytes / size {
		f.sent = append(f.sent, fmt.Sprint(len(f.sent), strings.Repeat(".", size)))
		f.from.links.Payload(f.to.o.Node, f.shard, []raftstore.Frame{frame(f.shard+1, f.sent[len(f.sent)-1])})
		time.Sleep(time.Millisecond)
	}
	f.to.got.until(f.to.t, "the last frame", func() bool { return slices.Contains(f.arrived(), f.sent[len(f.sent)-1]) })
}

func (f *bodyFlow) arrived() []string { return f.to.got.payload[raftstore.GroupID(f.shard+1)] }

// bulk returns the shard's bulk connection, or nil.
func (f *bodyFlow) bulk() *endpoint.Conn {
	p := f.from.links.pairTo(f.to.o.Node, 0)
	if c := p.bodyConn(uint(f.shard)); c != p.conn[kindPayload] {
		return c
	}
	return nil
}

// meanPacket brings the bulk connection up, and returns the mean size of its packets under load.
func (f *bodyFlow) meanPacket() uint64 {
	f.send()
	eventually(f.from.t, "a bulk connection", func() bool { return f.bulk() != nil })
	c := f.bulk()
	f.send()
	s := c.ConnectionStats()
	return s.BytesSent / s.PacketsSent
}

func TestShardsMoveToBulkConnectionsInOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t, 2, func(o *Options) { o.hooks.bulks = 2 })
		r.meet()
		a, b := r.nodes[0], r.nodes[1]
		flows := []*bodyFlow{{from: a, to: b}, {from: a, to: b, shard: 1}, {from: b, to: a}}
		for i, f := range flows {
			if f.bulk() != nil {
				t.Errorf("flow %d has a bulk connection before it has sent anything", i)
			}
			if size := f.meanPacket(); size <= uint64(bulkPacketSizes[1]) || !slices.Equal(f.arrived(), f.sent) {
				t.Errorf("flow %d: %d of %d frames in packets of %d bytes", i, len(f.arrived()), len(f.sent), size)
			}
		}
		if s := a.stats(b); s.PayloadWire < s.Sent.PayloadBytes+s.Received.PayloadBytes {
			t.Errorf("the bulk connections are not counted: %+v", s)
		}
		idle := flows[0].bulk()
		if time.Sleep(time.Minute); flows[0].bulk() != idle {
			t.Error("an idle bulk connection has ended")
		}
	})
}

// A real socket discards large packets, unless it is that of a bulk connection.
func TestRealSocketsCarryFullPackets(t *testing.T) {
	r := newRig(t, 2, nil)
	r.meet()
	f := &bodyFlow{from: r.nodes[0], to: r.nodes[1]}
	if size := f.meanPacket(); size <= udp.PacketSize || f.bulk() == nil {
		t.Errorf("packets of %d bytes on %v", size, f.bulk())
	}
}

func TestBulkConnectionFollowsAShrinkingMTU(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t, 2, nil)
		r.meet()
		a, b := r.nodes[0], r.nodes[1]
		f := &bodyFlow{from: a, to: b}
		f.meanPacket()
		for _, limit := range bulkPacketSizes[1:] {
			time.AfterFunc(5*time.Millisecond, func() { virtual.LimitDatagrams(a.addr(), int(limit)) })
			began := time.Now()
			if f.send(); time.Since(began) > time.Second || f.bulk() != nil {
				t.Fatalf("at %d bytes, the frames took %v", limit, time.Since(began))
			}
			time.Sleep(bulkPause)
			if size := f.meanPacket(); size < uint64(limit)-100 {
				t.Errorf("packets of %d bytes on a path for %d", size, limit)
			}
		}
		if len(a.got.lines)+len(b.got.lines) > 0 {
			t.Errorf("the link was lost: %q, %q", a.got.lines, b.got.lines)
		}
	})
}

// A transfer that is not read does not end its bulk connection. One that cannot go on fails at both ends.
func TestTransferOnABulkConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t, 2, nil)
		a, b := r.nodes[0], r.nodes[1]
		const unread = time.Minute
		read := make(chan error, 1)
		b.got.stream = func(_ raftstore.NodeID, _ []byte, in io.Reader) error {
			time.Sleep(unread)
			virtual.LimitDatagrams(a.addr(), udp.PacketSize)
			_, err := io.Copy(io.Discard, in)
			read <- err
			return err
		}
		r.meet()
		(&bodyFlow{from: a, to: b, shard: 1}).meanPacket() // the first transfer has the number 1
		began := time.Now()
		s, err := a.links.Stream(ctxOf(t), 2, []byte("head"))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Cancel()
		if _, err = s.Write(make([]byte, 4<<20)); err == nil || time.Since(began) < unread {
			t.Fatalf("the write ended after %v with %v", time.Since(began), err)
		}
		if err := <-read; err == nil || time.Since(began) > unread+time.Second {
			t.Errorf("the read ended after %v with %v", time.Since(began), err)
		}
	})
}

func TestNoBulkConnectionWithAnEarlierRelease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t, 2, func(o *Options) {
			if o.Node == 2 {
				o.hooks.lacks = featureBulk
			}
		})
		r.meet()
		f := &bodyFlow{from: r.nodes[0], to: r.nodes[1]}
		f.send()
		if time.Sleep(time.Second); f.bulk() != nil || !slices.Equal(f.arrived(), f.sent) {
			t.Errorf("%d of %d frames on %v", len(f.arrived()), len(f.sent), f.bulk())
		}
	})
}

func TestUnrequestedBulkConnectionIsRefused(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t, 2, nil)
		r.meet()
		a := r.nodes[0]
		p := a.links.pairTo(2, 0)
		c, err := a.listener.DialBulk(ctxOf(t), p.conn[kindPayload], func(uint16) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, err = c.AcceptStream(ctxOf(t))
		if why, _ := remoteReason(err); why != Replaced || p.ctx.Err() != nil {
			t.Errorf("the connection ended with %v, and the link with %v", err, p.ctx.Err())
		}
	})
}
