package amqp

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/wire/amqp/frame"
	"weida/internal/host/memory"
)

const (
	// deliveryBacklog is the unwritten output, in bytes, from which deliveries wait.
	deliveryBacklog = 256 << 10
	// replyBacklog is the unwritten output other than deliveries from which the connection is not read. Deliveries do
	// not count, because a client may have to send acks before it reads on.
	replyBacklog = 1 << 20
	// copiedBodyMax is the largest body that is copied when it is sent. A larger one is framed while it is written.
	copiedBodyMax = 64 << 10
	// chunkSize is the size at which a chunk takes no further frames.
	chunkSize = 64 << 10
)

// content is a method with a message: basic.deliver, basic.get-ok or basic.return.
type content struct {
	method     frame.Method
	properties []byte // encoded; with frame.HeaderOverhead, they must fit into connection.frameMax
	body       []byte // must not change until the message is written
	// stream replaces body if it is not nil. The writer reads size bytes from it. An error ends the connection.
	stream io.Reader
	size   int64
	cost   int64 // what the sender of a large body has taken of writer.memory
	// written, if not nil, is called once the socket has taken the message, or with the error that prevented it. It runs
	// on the writer's goroutine and must not block. It is not called if sendContent returns false.
	written func(error)
}

// chunk is output that is written together: frames, and then perhaps one large body.
type chunk struct {
	frames  []byte
	large   content // only its body, stream, size and cost are set
	outlet  *outlet // of the large body
	framed  int64   // the bytes of the large body that are written or in frames
	err     error   // why the chunk is dropped; see writer.resume
	bytes   int64   // with the large body
	replies int64   // those of the bytes that are no deliveries
	written []func(error)
	lastAck lastAck
}

var chunks = sync.Pool{New: func() any { return new(chunk) }}

// writer is the output of a connection. It has a goroutine and buffers only while there is something to write.
type writer struct {
	socket   net.Conn
	frameMax int
	broken   func()         // is called after a failed write
	ending   func() bool    // reports whether the connection has begun to close
	writes   atomic.Uint64  // counts the beginnings and the ends of writes; see isWriting
	memory   *memory.Holder // counts the unwritten frames; the sender of a large body counts that
	pool     *memory.Pool   // of memory

	mu      monitor      // is notified when a chunk is done
	queue   []*chunk     // guarded by mu
	running bool         // guarded by mu; a goroutine writes the queue
	closed  bool         // guarded by mu; only sendLast may add frames
	bytes   atomic.Int64 // changed under mu; the sum over the unwritten chunks
	replies atomic.Int64 // likewise

	streaming map[uint16]*streamingChannel // guarded by mu
	pauses    atomic.Int32                 // changed under mu; how many of those are paused
}

// outlet is a channel's access to the writer.
type outlet struct {
	number uint16
	closed bool        // guarded by writer.mu
	paused atomic.Bool // changed under writer.mu; see writer.pause
}

// send queues a method, unless the outlet or the writer is closed. With last, it also closes the outlet.
func (w *writer) send(o *outlet, m frame.Method, last bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || o.closed {
		return false
	}
	o.closed = last
	w.add(o.number, func(b []byte) []byte { return frame.AppendMethod(b, o.number, m) })
	return true
}

// sendLast closes the writer, and queues a method of the connection even if it was closed before.
func (w *writer) sendLast(m frame.Method) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.add(0, func(b []byte) []byte { return frame.AppendMethod(b, 0, m) })
}

// sendHeartbeat queues a heartbeat, unless other output is under way.
func (w *writer) sendHeartbeat() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.closed && !w.running {
		w.add(0, frame.AppendHeartbeat)
	}
}

// sendContent queues a message, unless the outlet or the writer is closed.
func (w *writer) sendContent(o *outlet, m content) bool {
	if m.stream == nil {
		m.size = int64(len(m.body))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || o.closed {
		return false
	}
	var k *chunk
	if m.stream == nil {
		k = w.tail(o.number)
	} else { // no other message shares a chunk that may pause
		k = chunks.Get().(*chunk)
		k.large.stream = m.stream
		w.push(o.number, k)
	}
	before, large := len(k.frames), int64(0)
	k.frames = frame.AppendMethod(k.frames, o.number, m.method)
	k.frames = frame.AppendHeader(k.frames, o.number, uint64(m.size), m.properties)
	if m.stream == nil && m.size <= copiedBodyMax {
		k.frames = frame.AppendBody(k.frames, o.number, m.body, w.frameMax)
	} else {
		k.large, k.outlet, large = content{body: m.body, stream: m.stream, size: m.size, cost: m.cost}, o, m.size
	}
	if m.written != nil {
		k.written = append(k.written, m.written)
	}
	_, delivery := m.method.(*frame.BasicDeliver)
	w.count(k, int64(len(k.frames)-before), !delivery)
	w.countBacklog(k, large, !delivery)
	if delivery && o.paused.Load() { // it has found room before the pause
		w.setAside(w.streaming[o.number], int64(len(k.frames)-before)+large, 0)
	}
	return true
}

// close refuses further frames of one outlet.
func (w *writer) close(o *outlet) {
	w.mu.Lock()
	defer w.mu.Unlock()
	o.closed = true
}

// add queues the frames that appendTo adds. The caller holds mu.
func (w *writer) add(channel uint16, appendTo func([]byte) []byte) {
	k := w.tail(channel)
	before := len(k.frames)
	k.frames = appendTo(k.frames)
	w.count(k, int64(len(k.frames)-before), true)
}

// tail returns the chunk that takes a channel's next frames. The caller holds mu.
func (w *writer) tail(channel uint16) *chunk {
	list := w.queue
	if s := w.streaming[channel]; s != nil {
		list = s.behind
	}
	if n := len(list); n > 0 && list[n-1].large.size == 0 && len(list[n-1].frames) < chunkSize {
		return list[n-1]
	}
	k := chunks.Get().(*chunk)
	w.push(channel, k)
	return k
}

// enqueue makes sure that a chunk will be written. The caller holds mu.
func (w *writer) enqueue(k *chunk) {
	w.queue = append(w.queue, k)
	if !w.running {
		w.running = true
		go w.run()
	}
}

// count counts n bytes of frames that were added to a chunk.
func (w *writer) count(k *chunk, n int64, reply bool) {
	w.memory.Add(n)
	w.countBacklog(k, n, reply)
}

func (w *writer) countBacklog(k *chunk, n int64, reply bool) {
	k.bytes += n
	w.bytes.Add(n)
	if reply {
		k.replies += n
		w.replies.Add(n)
	}
}

// run writes chunks until the queue is empty.
func (w *writer) run() {
	var err error
	for k := w.next(nil); k != nil; k = w.next(k) {
		if err == nil && k.err == nil {
			if err = w.writeChunk(k); errors.Is(err, errPaused) {
				return
			}
			if err != nil {
				w.broken()
			}
		}
		for _, written := range k.written {
			written(cmp.Or(k.err, err))
		}
	}
}

// next releases a chunk that is done, if there is one, and takes the next from the queue.
func (w *writer) next(done *chunk) *chunk {
	w.mu.Lock()
	defer w.mu.Unlock()
	if done != nil {
		if done.large.stream != nil {
			w.endStreaming(done.outlet.number, done.err)
		}
		w.bytes.Add(-done.bytes)
		w.memory.Release(done.bytes - done.large.size)
		w.replies.Add(-done.replies)
		clear(done.written)
		*done = chunk{frames: done.frames[:0], written: done.written[:0]}
		chunks.Put(done)
	}
	w.mu.notify()
	if len(w.queue) == 0 {
		w.queue, w.running = nil, false
		return nil
	}
	k := w.queue[0]
	w.queue[0] = nil
	w.queue = w.queue[1:]
	return k
}

func (w *writer) writeChunk(k *chunk) error {
	if err := w.write(k.frames); err != nil {
		return err
	}
	var buffer []byte
	if k.large.stream != nil {
		buffer = make([]byte, min(k.large.size, copiedBodyMax))
	}
	for k.framed < k.large.size {
		at := k.framed
		k.framed = min(at+copiedBodyMax, k.large.size)
		if k.large.stream == nil {
			k.frames = frame.AppendBody(k.frames[:0], k.outlet.number, k.large.body[at:k.framed], w.frameMax)
		} else if err := w.readPiece(k, buffer[:k.framed-at]); err != nil {
			return err
		}
		if err := w.write(k.frames); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) write(b []byte) error {
	w.writes.Add(1)
	_, err := w.socket.Write(b)
	w.writes.Add(1)
	return err
}

func (w *writer) completedWrites() uint64 { return w.writes.Load() / 2 }

// isWriting reports whether a value of writer.writes was read during a write.
func isWriting(writes uint64) bool { return writes%2 == 1 }

// hasRoom reports whether a delivery may be sent now.
func (w *writer) hasRoom(o *outlet) bool {
	return w.isBelow(w.bytes.Load(), deliveryBacklog) && !o.paused.Load()
}

// takesReplies reports whether a request may be read now.
func (w *writer) takesReplies() bool { return w.isBelow(w.replies.Load(), replyBacklog) }

// isBelow reports whether a backlog may grow. A connection that has its share of the node's memory gets only a short
// one.
func (w *writer) isBelow(backlog, limit int64) bool {
	return backlog < memory.OwnBytes || backlog < limit && w.memory.Room() >= 0
}

// awaitRoom waits until a delivery may be sent.
func (w *writer) awaitRoom(ctx context.Context, o *outlet) error {
	if w.hasRoom(o) {
		return nil
	}
	return w.mu.until(ctx, func() bool { return w.hasRoom(o) })
}

// awaitReplies waits until the client has read enough replies to send more requests. It fails if the client reads
// nothing for StallTimeout.
func (w *writer) awaitReplies(ctx context.Context) error {
	for !w.takesReplies() {
		before := w.completedWrites()
		limited, cancel := context.WithDeadline(ctx, time.Now().Add(StallTimeout))
		err := w.mu.until(limited, w.takesReplies)
		cancel()
		if err != nil && (ctx.Err() != nil || w.completedWrites() == before) {
			return err
		}
	}
	return nil
}

// flush waits until everything is written or has failed.
func (w *writer) flush() {
	isIdle := func() bool { return !w.running && len(w.streaming) == 0 }
	_ = w.mu.until(context.Background(), isIdle) // that context never ends
}

// isClosed reports whether an outlet is closed.
func (w *writer) isClosed(o *outlet) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return o.closed
}
