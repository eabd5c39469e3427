package peer

import (
	"sync/atomic"
	"time"

	"weida/raftstore"
)

// Traffic counts one direction of a link since the link was created.
type Traffic struct {
	Exchanges  uint64 // on the raft connection
	RaftFrames uint64
	RaftBytes  uint64 // of exchanges
	Beats      uint64
	BeatBytes  uint64

	PayloadFrames uint64
	PayloadBytes  uint64 // of payload frames
	Streams       uint64 // transfers that were started
	StreamBytes   uint64
}

// Drops counts frames that were not delivered, by reason.
type Drops struct {
	Down     uint64 // there was no connection
	Full     uint64 // the Raft queue was full; the oldest frames are dropped
	Payload  uint64 // a shard's payload queue was full; the newest frames are dropped
	TooLarge uint64 // above the size limit of a frame
	Failed   uint64 // their exchange timed out, or the connection ended
	Late     uint64 // they arrived after their gap had timed out
	Busy     uint64 // incoming exchanges, transfers and calls that exceeded a limit
}

// Stats is the current state of one link.
type Stats struct {
	Node        raftstore.NodeID
	Up          bool
	Incarnation uint64        // the peer's last linked incarnation
	RTT         time.Duration // of the raft connection; 0 if it is down
	Sent        Traffic
	Received    Traffic
	Drops       Drops
	Gaps        uint64 // frames that were skipped as lost
	Replaced    uint64 // heartbeat frames replaced by a newer one
	Saturated   uint64 // sends that hit the limit of exchanges and joined a later one
	Flying      int    // exchanges in flight
	Pending     int    // bytes that wait for an exchange
	Dials       uint64 // dial attempts
	Refused     uint64 // refusals, other than transient ones
	// RaftWire and PayloadWire count the bytes of both directions, including QUIC's packet overhead.
	RaftWire, PayloadWire uint64
	// PacketsSent and PacketsLost count on both connections since the link last came up.
	PacketsSent, PacketsLost uint64
}

// traffic counts one direction.
type traffic struct {
	exchanges, raftFrames, raftBytes, beats, beatBytes atomic.Uint64
	payloadFrames, payloadBytes, streams, streamBytes  atomic.Uint64
}

func (t *traffic) addExchange(frames, size int) {
	t.exchanges.Add(1)
	t.raftFrames.Add(uint64(frames))
	t.raftBytes.Add(uint64(size))
}

func (t *traffic) read() Traffic {
	return Traffic{
		Exchanges: t.exchanges.Load(), RaftFrames: t.raftFrames.Load(), RaftBytes: t.raftBytes.Load(),
		Beats: t.beats.Load(), BeatBytes: t.beatBytes.Load(),
		PayloadFrames: t.payloadFrames.Load(), PayloadBytes: t.payloadBytes.Load(),
		Streams: t.streams.Load(), StreamBytes: t.streamBytes.Load(),
	}
}

// counters belong to a link and outlive its connections.
type counters struct {
	sent, received traffic

	down, full, payload, tooLarge, failed, late, busy atomic.Uint64
	gaps, replaced, saturated, dials, refused         atomic.Uint64
	wire                                              [kinds]atomic.Uint64 // of connections that have ended
}

// Stats returns the state of every link, sorted by node ID.
func (l *Links) Stats() []Stats {
	links := l.all()
	list := make([]Stats, 0, len(links))
	for _, k := range links {
		list = append(list, k.stats())
	}
	return list
}

func (k *link) stats() Stats {
	c := &k.count
	s := Stats{
		Node: k.id, Sent: c.sent.read(), Received: c.received.read(),
		Drops: Drops{
			Down: c.down.Load(), Full: c.full.Load(), Payload: c.payload.Load(), TooLarge: c.tooLarge.Load(),
			Failed: c.failed.Load(), Late: c.late.Load(), Busy: c.busy.Load(),
		},
		Gaps: c.gaps.Load(), Replaced: c.replaced.Load(), Saturated: c.saturated.Load(),
		Dials: c.dials.Load(), Refused: c.refused.Load(),
		RaftWire: c.wire[kindRaft].Load(), PayloadWire: c.wire[kindPayload].Load(),
	}
	k.mu.Lock()
	s.Incarnation = k.seen.incarnation
	k.mu.Unlock()
	p := k.pair.Load()
	if p == nil {
		return s
	}
	s.Up = true
	raft := p.conn[kindRaft].ConnectionStats()
	body := p.conn[kindPayload].ConnectionStats()
	s.RTT = raft.SmoothedRTT
	s.PacketsSent, s.PacketsLost = raft.PacketsSent+body.PacketsSent, raft.PacketsLost+body.PacketsLost
	s.RaftWire += raft.BytesSent + raft.BytesReceived
	s.PayloadWire += body.BytesSent + body.BytesReceived
	s.Flying, s.Pending = p.exchanges.load()
	return s
}
