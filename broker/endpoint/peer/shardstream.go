package peer

import (
	"errors"
	"io"
	"sync"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/raftstore"
)

// A shard stream is a long-lived unidirectional stream that carries the exchanges of one shard. Such an exchange needs
// no new stream, no goroutine and no response. Its refusals return on a refusal stream.

// shardStreamsMax limits the shard streams of a connection; further shards share them. Unread shard streams and the
// exchanges in flight together stay below three quarters of the connection's window, which quic-go then still renews.
const shardStreamsMax = 8

// lazyStream is a unidirectional stream of the Raft connection that opens at its first write. It is not safe for
// concurrent use.
type lazyStream struct {
	stream *quic.SendStream
	begun  bool // the first byte is written
}

// tryWrite queues all of b, or nothing if flow control does not allow that now. It never blocks.
func (l *lazyStream) tryWrite(p *pair, kind byte, b []byte) bool {
	if l.stream == nil {
		s, err := p.conn[kindRaft].OpenUniStream()
		if err != nil {
			return false
		}
		s.SetPriority(urgentShard, true)
		l.stream = s
	}
	l.begun = l.begun || l.stream.TryWriteAll([]byte{kind}) == nil
	return l.begun && l.stream.TryWriteAll(b) == nil
}

// readsShardStreams reports whether the sender of a hello accepts shard streams. A node that applies a client's limits
// has too small a window for them.
func (h *hello) readsShardStreams() bool {
	return h.features&featureShardStreams != 0 && h.window >= endpoint.PeerWindow
}

// sendOnShardStream sends a batch on its shard's stream, if that is possible at once. It declines while exchanges wait
// or are in flight on streams of their own, because the batch would overtake them. The caller holds mu.
func (e *exchanges) sendOnShardStream(shard int, b *batch) bool {
	if len(e.shards) == 0 || e.inFlight > 0 || len(e.queue) > 0 {
		return false
	}
	e.number(b)
	b.putHead(len(b.frames), b.size())
	if !e.shards[shard%len(e.shards)].tryWrite(e.p, uniShard, b.buf) {
		for _, at := range b.frames {
			e.numbers[b.group(at)]--
		}
		return false
	}
	e.p.link.count.sent.addExchange(len(b.frames), b.size())
	return true
}

// serveShard reads the exchanges of a shard stream until the connection ends.
func (a *arrivals) serveShard(r io.Reader) error {
	nth := int(a.shardStreams.Add(1))
	if nth > shardStreamsMax {
		return malformed("more than %d shard streams", shardStreamsMax)
	}
	if hook := a.p.link.links.o.hooks.shardStream; hook != nil {
		hook(nth - 1)
	}
	var list []numbered
	for {
		frames, size, err := readHead(r)
		if err != nil {
			return err
		}
		if size > endpoint.PeerStreamWindow {
			return malformed("exchange of %d bytes on a shard stream", size)
		}
		buf, err := grow(r, nil, size)
		if err != nil {
			return err
		}
		if list, err = parseFrames(list[:0], buf, frames); err != nil {
			return err
		}
		a.refusals.send(a.p, a.take(list, size))
		clear(list)
	}
}

// refusalStream sends the refusals of frames that arrived on shard streams.
type refusalStream struct {
	mu     sync.Mutex
	stream lazyStream // guarded by mu
}

// send drops the refusals if the peer does not read them. Raft then repeats the frames, which are refused again.
func (r *refusalStream) send(p *pair, list []raftstore.Refusal) {
	if len(list) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stream.tryWrite(p, uniRefusals, encodeRefusals(list))
}

// serveRefusals reads a refusal stream until the connection ends.
func (p *pair) serveRefusals(r io.Reader) error {
	for {
		f, err := readRefusal(r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		p.deliverRefusals([]raftstore.Refusal{f})
	}
}

func (p *pair) deliverRefusals(list []raftstore.Refusal) {
	if len(list) > 0 && p.enter() {
		defer p.leave()
		p.receiver().ReceiveRefusals(p.link.id, list)
	}
}

// serveRaftUni reads a unidirectional stream of the Raft connection.
func (p *pair) serveRaftUni(s *quic.ReceiveStream) error {
	var kind [1]byte
	if _, err := io.ReadFull(s, kind[:]); err != nil {
		return cutShort(err)
	}
	switch kind[0] {
	case uniBeats:
		return p.serveBeats(s)
	case uniShard:
		return p.arrivals.serveShard(s)
	case uniRefusals:
		return p.serveRefusals(s)
	}
	return malformed("stream of kind %d", kind[0])
}
