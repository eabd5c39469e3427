package peer

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/raftstore"
)

// payloadHead is the size of the group and the length that precede a payload frame's data.
const payloadHead = 8 + 4

// These limit how many buffered frames are delivered in one call.
const (
	payloadFrames = 64
	payloadBytes  = 256 << 10
)

// Frames of fewer than smallWriteBytes in all are written by their sender, without a goroutine.
const smallWriteBytes = 16 << 10

// payloadReadAhead is small, so that most of a medium body is read directly into its own buffer.
const payloadReadAhead = 16 << 10

// shardQueue sends the payload frames of one shard in order, on a stream of its own. A host paces itself by the
// backlog. If the queue is full nevertheless, it drops frames, and the receiver requests the missing bodies.
type shardQueue struct {
	p *pair

	mu      sync.Mutex
	dead    bool            // guarded by mu
	running bool            // guarded by mu; the writer goroutine is running
	chunks  []*payloadChunk // guarded by mu; frames that wait, oldest first
	bytes   int             // guarded by mu; of chunks, and of the chunk that is being written

	stream *quic.SendStream // owned by the writer goroutine while it runs, and otherwise guarded by mu
}

// payloadChunk holds whole frames for one write. Chunks are pooled, so that a queue neither copies its frames when it
// grows nor keeps memory when it is idle.
type payloadChunk struct {
	data   []byte
	frames uint64
}

const payloadChunkBytes = 2 * (payloadHead + raftstore.PayloadFrameMax)

var payloadChunks = sync.Pool{New: func() any { return &payloadChunk{data: make([]byte, 0, payloadChunkBytes)} }}

// payloadStreams returns how many payload streams the peer allows. A peer that does not know this node's address
// applies a client's limits, which shows in the smaller window of its hello.
func payloadStreams(h *hello) int {
	if h.window < endpoint.PeerWindow {
		return endpoint.BodyStreamsMax
	}
	return endpoint.PeerUniStreamsMax
}

// shard returns the queue of a shard, creating it on first use. Shards share queues if they outnumber the streams.
func (p *pair) shard(n int) *shardQueue {
	if n < 0 {
		panic(fmt.Sprintf("bug: peer: shard %d", n))
	}
	n %= p.shardsMax
	p.shardsMu.Lock()
	defer p.shardsMu.Unlock()
	for len(p.shards) <= n {
		p.shards = append(p.shards, &shardQueue{p: p, dead: p.shut})
	}
	return p.shards[n]
}

func (q *shardQueue) send(frames []raftstore.Frame) {
	count := &q.p.link.count
	limit := q.p.link.links.o.PayloadBytes
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dead {
		count.down.Add(uint64(len(frames)))
		return
	}
	for _, f := range frames {
		switch {
		case len(f.Data) > raftstore.MediumFrameMax || f.Group == 0:
			count.tooLarge.Add(1)
		case q.bytes+payloadHead+len(f.Data) > limit:
			count.payload.Add(1)
		default:
			q.add(f)
		}
	}
	if q.running || len(q.chunks) == 0 {
		return
	}
	// A few bytes need no writer, so they do not leave after their entry. The stream's window bounds them.
	small := q.bytes < smallWriteBytes && q.stream != nil
	if small && q.stream.TryWriteAll(q.chunks[0].data) == nil {
		q.sent(q.chunks[0])
		q.chunks, q.bytes = slices.Delete(q.chunks, 0, 1), 0
		return
	}
	q.running = true
	q.p.link.links.work.Go(q.run)
}

// sent counts a chunk that was written, and frees it.
func (q *shardQueue) sent(c *payloadChunk) {
	q.p.link.count.sent.payloadFrames.Add(c.frames)
	q.p.link.count.sent.payloadBytes.Add(uint64(len(c.data)))
	c.data, c.frames = c.data[:0], 0
	payloadChunks.Put(c)
}

// add queues one frame. The caller holds mu.
func (q *shardQueue) add(f raftstore.Frame) {
	size := payloadHead + len(f.Data)
	if n := len(q.chunks); n == 0 || len(q.chunks[n-1].data)+size > cap(q.chunks[n-1].data) {
		q.chunks = append(q.chunks, payloadChunks.Get().(*payloadChunk))
	}
	c := q.chunks[len(q.chunks)-1]
	c.data = slices.Grow(c.data, size) // only a medium body exceeds a new chunk
	c.data = be.AppendUint64(c.data, uint64(f.Group))
	c.data = be.AppendUint32(c.data, uint32(len(f.Data)))
	c.data = append(c.data, f.Data...)
	c.frames++
	q.bytes += size
}

// backlog returns the bytes that count against the queue's limit.
func (q *shardQueue) backlog() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

func (q *shardQueue) run() {
	for written := 0; ; {
		c := q.next(written)
		if c == nil {
			return
		}
		if err := q.write(c.data); err != nil {
			q.p.link.count.failed.Add(c.frames)
			q.p.fail(Stopping) // the connection has ended, or the peer has stopped reading
			q.end()
			continue
		}
		written = len(c.data)
		q.sent(c)
	}
}

// next takes the written bytes off the backlog and returns the oldest chunk. With nil, the writer goroutine must exit.
func (q *shardQueue) next(written int) *payloadChunk {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.chunks) == 0 {
		q.running, q.bytes = false, 0
		return nil
	}
	c := q.chunks[0]
	q.chunks, q.bytes = slices.Delete(q.chunks, 0, 1), q.bytes-written
	return c
}

func (q *shardQueue) write(buf []byte) (err error) {
	if q.stream == nil {
		q.stream, err = openUni(q.p, kindPayload, uniPayload)
		if err != nil {
			return err
		}
	}
	_, err = q.stream.Write(buf)
	return err
}

func (q *shardQueue) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dead = true
	q.chunks = nil
}

// servePayload reads the payload stream of a shard until the connection ends.
func (p *pair) servePayload(s *quic.ReceiveStream) error {
	if err := beginUni(s, uniPayload); err != nil {
		return err
	}
	r := bufio.NewReaderSize(s, payloadReadAhead)
	for {
		list, err := readPayload(r)
		if err != nil {
			return betweenFrames(err)
		}
		size := 0
		for _, f := range list {
			size += payloadHead + len(f.Data)
		}
		p.link.count.received.payloadFrames.Add(uint64(len(list)))
		p.link.count.received.payloadBytes.Add(uint64(size))
		if !p.enter() {
			return nil
		}
		if host, ok := p.receiver().(*raftstore.Host); ok { // any other receiver may keep the frames
			host.ReceivePooledPayload(p.link.id, list)
		} else {
			p.receiver().ReceivePayload(p.link.id, list)
		}
		p.leave()
	}
}

// readPayload blocks for one frame, and adds those that are already buffered. It returns io.EOF at a frame boundary.
func readPayload(r *bufio.Reader) (list []raftstore.Frame, err error) {
	var head [payloadHead]byte // escapes to the heap
	size := 0
	for len(list) < payloadFrames && size < payloadBytes {
		if len(list) > 0 && !frameBuffered(r) {
			return list, nil
		}
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return nil, err
		}
		f := raftstore.Frame{Group: raftstore.GroupID(be.Uint64(head[:]))}
		n := be.Uint32(head[8:])
		if f.Group == 0 || n > raftstore.MediumFrameMax {
			return nil, malformed("payload frame of group %d with %d bytes", f.Group, n)
		}
		if f.Data, err = readFrameData(r, int(n)); err != nil {
			return nil, err
		}
		list = append(list, f)
		size += payloadHead + len(f.Data)
	}
	return list, nil
}

// readFrameData reads the n bytes of a frame. It allocates more than chunkMax only after some of them have arrived.
func readFrameData(r *bufio.Reader, n int) ([]byte, error) {
	if n > chunkMax {
		if _, err := r.Peek(min(r.Size(), chunkMax)); err != nil {
			return nil, cutShort(err)
		}
	}
	data := raftstore.NewPayloadBuffer(n)
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, cutShort(err)
	}
	return data, nil
}

// frameBuffered reports whether a whole frame can be read without blocking.
func frameBuffered(r *bufio.Reader) bool {
	if r.Buffered() < payloadHead {
		return false
	}
	head, err := r.Peek(payloadHead)
	return err == nil && int64(r.Buffered()) >= payloadHead+int64(be.Uint32(head[8:]))
}
