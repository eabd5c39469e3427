package peer

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/raftstore"
)

// An exchange is a batch of frames, on a shard stream or on a stream of its own. Its head has the number of frames and
// their total size. Each frame has a group, the group's sequence number on this connection, a length and the data. The
// response lists refusals, each a group and a reason.
const (
	exchangeHead = 4 + 4
	frameHead    = 8 + 8 + 4
	refusalLen   = 8 + 1

	// exchangeBytes is the size at which an exchange is split. A single frame may be larger.
	exchangeBytes = 256 << 10
	// exchangeMax limits the bytes of an exchange after its head.
	exchangeMax = exchangeBytes + frameHead + RaftFrameMax
	// refusalsMax limits the refusals in one response.
	refusalsMax = 64 << 10
	// exchangeTimeout is the deadline for an exchange and its response.
	exchangeTimeout = 5 * time.Second
	// groupsMax limits the groups that have a sequence number. Beyond it the link reconnects, which resets the numbers.
	groupsMax = 1 << 19
	// batchKept is the capacity of the largest buffer that is reused.
	batchKept = 512 << 10
)

// batch is encoded frames, after space for an exchange's head. Sequence numbers are filled in only when the batch is
// sent, so a dropped batch leaves no gap.
type batch struct {
	buf    []byte
	frames []int // offsets in buf
}

var batches = sync.Pool{New: func() any { return new(batch) }}

func newBatch() *batch {
	b, ok := batches.Get().(*batch)
	if !ok {
		panic("bug: peer: a batch of another type")
	}
	b.buf, b.frames = append(b.buf[:0], make([]byte, exchangeHead)...), b.frames[:0]
	return b
}

func (b *batch) free() {
	if cap(b.buf) <= batchKept {
		batches.Put(b)
	}
}

func (b *batch) add(f raftstore.Frame) {
	b.frames = append(b.frames, len(b.buf))
	b.buf = be.AppendUint64(b.buf, uint64(f.Group))
	b.buf = be.AppendUint64(b.buf, 0)
	b.buf = be.AppendUint32(b.buf, uint32(len(f.Data)))
	b.buf = append(b.buf, f.Data...)
}

func (b *batch) size() int { return len(b.buf) - exchangeHead }

// group returns the group of the frame at an offset.
func (b *batch) group(at int) raftstore.GroupID { return raftstore.GroupID(be.Uint64(b.buf[at:])) }

func (b *batch) putHead(frames, size int) {
	be.PutUint32(b.buf, uint32(frames))
	be.PutUint32(b.buf[4:], uint32(size))
}

// exchanges sends Raft frames to one node. A send uses its shard's stream if it can. Otherwise it starts an exchange on
// a new stream, unless one is about to start or the limit is reached. The frames then join the next exchange.
type exchanges struct {
	p        *pair
	budget   int // limit of inFlight
	bytesMax int // limit of bytes
	groups   int // limit of len(numbers)

	mu       sync.Mutex
	dead     bool                         // guarded by mu
	queue    []*batch                     // guarded by mu
	queued   int                          // guarded by mu; bytes in queue
	inFlight int                          // guarded by mu; exchanges
	next     bool                         // guarded by mu; an exchange is opening its stream and will take the queue
	bytes    int                          // guarded by mu; the flow-control window that exchanges in flight may use
	numbers  map[raftstore.GroupID]uint64 // guarded by mu; each group's last sequence number
	shards   []lazyStream                 // guarded by mu; empty if the peer reads no shard streams
}

func (e *exchanges) open(p *pair, h *hello) {
	e.p = p
	e.budget = min(p.link.links.o.RaftStreams, int(h.streams))
	e.bytesMax = int(h.window / 3)
	e.groups = groupsMax
	if n := p.link.links.o.hooks.groups; n > 0 {
		e.groups = n
	}
	e.numbers = make(map[raftstore.GroupID]uint64)
	if h.readsShardStreams() {
		e.shards = make([]lazyStream, shardStreamsMax)
	}
}

// send queues the frames of one Links.Raft call.
func (e *exchanges) send(shard int, frames []raftstore.Frame) {
	count := &e.p.link.count
	b := newBatch()
	for _, f := range frames {
		if len(f.Data) > RaftFrameMax || f.Group == 0 {
			count.tooLarge.Add(1)
			continue
		}
		if len(b.frames) > 0 && b.size()+len(f.Data) > exchangeBytes {
			e.push(shard, b)
			b = newBatch()
		}
		b.add(f)
	}
	if len(b.frames) == 0 {
		b.free()
		return
	}
	e.push(shard, b)
}

func (e *exchanges) push(shard int, b *batch) {
	count := &e.p.link.count
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.dead {
		count.down.Add(uint64(len(b.frames)))
		b.free()
		return
	}
	if e.sendOnShardStream(shard, b) {
		b.free()
		return
	}
	e.queue = append(e.queue, b)
	e.queued += b.size()
	for e.queued > e.p.link.links.o.PendingBytes && len(e.queue) > 1 {
		count.full.Add(uint64(len(e.queue[0].frames)))
		e.pop().free()
	}
	if !e.begin() {
		count.saturated.Add(1)
	}
}

func (e *exchanges) pop() *batch {
	b := e.queue[0]
	e.queue[0] = nil
	e.queue = e.queue[1:]
	e.queued -= b.size()
	return b
}

// begin ensures that an exchange will take the queue. It returns false at the limit; the next exchange to finish then
// takes the queue. The caller holds mu.
func (e *exchanges) begin() bool {
	if e.next || len(e.queue) == 0 {
		return true
	}
	if e.inFlight >= e.budget || e.bytes >= e.bytesMax {
		return false
	}
	e.inFlight++
	e.next = true
	e.p.link.links.work.Go(e.run)
	return true
}

// run sends exchanges one after another while frames are queued. It counts as one exchange in flight.
func (e *exchanges) run() {
	for {
		s, err := e.p.conn[kindRaft].OpenStreamSync(e.p.ctx)
		e.mu.Lock()
		e.next = false
		if err != nil || e.dead {
			e.inFlight--
			e.mu.Unlock()
			if err == nil {
				resetStream(s)
			}
			return
		}
		list, size := e.take()
		e.begin()
		e.mu.Unlock()
		e.exchange(s, list, size)
		e.mu.Lock()
		e.bytes -= min(size, endpoint.PeerStreamWindow)
		if e.dead || e.next || len(e.queue) == 0 || e.bytes >= e.bytesMax {
			e.inFlight--
			e.mu.Unlock()
			return
		}
		e.next = true
		e.mu.Unlock()
	}
}

// take dequeues the batches of one exchange and numbers their frames. The caller holds mu.
func (e *exchanges) take() (list []*batch, size int) {
	frames := 0
	if len(e.queue) == 0 {
		panic("bug: peer: empty exchange")
	}
	for len(e.queue) > 0 && (size == 0 || size+e.queue[0].size() <= exchangeBytes) {
		b := e.pop()
		e.number(b)
		list = append(list, b)
		size += b.size()
		frames += len(b.frames)
	}
	list[0].putHead(frames, size)
	e.bytes += min(size, endpoint.PeerStreamWindow)
	return list, size
}

// number gives each frame the next sequence number of its group. The caller holds mu.
func (e *exchanges) number(b *batch) {
	for _, at := range b.frames {
		group := b.group(at)
		n := e.numbers[group] + 1
		e.numbers[group] = n
		be.PutUint64(b.buf[at+8:], n)
	}
	if len(e.numbers) > e.groups {
		e.p.link.links.work.Go(func() { e.p.fail(Renewed) })
	}
}

// exchange sends the batches, delivers the refusals and frees the batches.
func (e *exchanges) exchange(s *quic.Stream, list []*batch, size int) {
	count := &e.p.link.count
	frames := 0
	for _, b := range list {
		frames += len(b.frames)
	}
	refusals, err := e.roundTrip(s, list)
	for _, b := range list {
		b.free()
	}
	if err != nil {
		resetStream(s)
		count.failed.Add(uint64(frames))
		e.p.failIfMalformed(err)
		return
	}
	count.sent.addExchange(frames, size)
	e.p.deliverRefusals(refusals)
}

func (e *exchanges) roundTrip(s *quic.Stream, list []*batch) ([]raftstore.Refusal, error) {
	// Send streams one at a time, in the order of opening. Interleaved, they would all finish late and cause gaps.
	s.SetPriority(urgentNext, false)
	if err := s.SetDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		return nil, err
	}
	for i, b := range list {
		from := exchangeHead
		if i == 0 {
			from = 0
		}
		if _, err := s.Write(b.buf[from:]); err != nil {
			return nil, err
		}
	}
	if err := s.Close(); err != nil {
		return nil, err
	}
	return readRefusals(s)
}

func readRefusals(r io.Reader) (list []raftstore.Refusal, err error) {
	for {
		f, err := readRefusal(r)
		switch {
		case errors.Is(err, io.EOF):
			return list, nil
		case err != nil:
			return nil, err
		case len(list) == refusalsMax:
			return nil, malformed("answer of more than %d refusals", refusalsMax)
		}
		list = append(list, f)
	}
}

// readRefusal returns io.EOF if the stream ends before the refusal.
func readRefusal(r io.Reader) (f raftstore.Refusal, err error) {
	var b [refusalLen]byte
	switch _, err := io.ReadFull(r, b[:]); {
	case errors.Is(err, io.EOF):
		return f, err
	case err != nil:
		return f, cutShort(err)
	}
	f = raftstore.Refusal{Group: raftstore.GroupID(be.Uint64(b[:])), Why: raftstore.RefusalKind(b[8])}
	if f.Group == 0 || f.Why != raftstore.UnknownGroup && f.Why != raftstore.RetiredGroup {
		return f, malformed("refusal of group %d: %v", f.Group, f.Why)
	}
	return f, nil
}

// cutShort turns an early end of a stream into a protocol violation.
func cutShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return malformed("stream: truncated")
	}
	return err
}

func resetStream(s *quic.Stream) {
	s.CancelRead(0)
	s.CancelWrite(0)
}

// load returns the exchanges in flight and the queued bytes.
func (e *exchanges) load() (inFlight, pending int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.inFlight, e.queued
}

func (e *exchanges) end() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.dead = true
	for len(e.queue) > 0 {
		b := e.pop()
		e.p.link.count.down.Add(uint64(len(b.frames)))
		b.free()
	}
}
