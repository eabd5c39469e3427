package peer

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"weida/raftstore"
)

// readingMax limits the total size of the exchanges being read on one connection. Further exchanges are reset.
const readingMax = 32 << 20

// deferredMax limits the refusals of frames that were delivered after a gap timed out. They join the next response.
const deferredMax = 1 << 10

// arrivals receives the exchanges of a Raft connection and delivers their frames in order.
type arrivals struct {
	p       *pair
	reading atomic.Int64 // bytes of exchanges that are being read

	shardStreams atomic.Int64 // that the peer has opened
	refusals     refusalStream

	mu       sync.Mutex // held during delivery, to keep the order
	order    order
	ready    []raftstore.Frame // reused by take
	deferred []raftstore.Refusal
	stop     func() bool // stops the timer of the oldest gap; nil if there is none
	dead     bool
}

func (a *arrivals) open(p *pair) {
	a.p = p
	a.order = newOrder(p.link.links.o.GapWait)
}

func (a *arrivals) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.dead = true
	a.order = newOrder(0) // drops the waiting frames
	if a.stop != nil {
		a.stop()
		a.stop = nil
	}
}

func (p *pair) acceptExchanges() {
	for n := 0; ; n++ {
		s, err := p.conn[kindRaft].AcceptStream(p.ctx)
		if err != nil {
			return
		}
		p.link.links.work.Go(func() {
			defer s.ReleaseStreamCredit()
			if hook := p.link.links.o.hooks.exchange; hook != nil {
				hook(n)
			}
			if err := p.arrivals.serve(s); err != nil {
				resetStream(s)
				p.failIfMalformed(err)
			}
		})
	}
}

// serve reads one exchange, delivers the frames that are in order, and responds.
func (a *arrivals) serve(s *quic.Stream) error {
	if err := s.SetDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		return err
	}
	frames, size, err := readHead(s)
	if err != nil {
		return err
	}
	count := &a.p.link.count
	defer a.reading.Add(int64(-size))
	if a.reading.Add(int64(size)) > readingMax {
		count.busy.Add(1)
		resetStream(s)
		return nil
	}
	buf, err := grow(s, nil, size)
	if err != nil {
		return err
	}
	if err := drained(s); err != nil {
		return err
	}
	list, err := parseFrames(nil, buf, frames)
	if err != nil {
		return err
	}
	refusals := a.take(list, size)
	if len(refusals) > 0 {
		if _, err := s.Write(encodeRefusals(refusals)); err != nil {
			return err
		}
	}
	return s.Close()
}

func readHead(r io.Reader) (frames, size int, err error) {
	var head [exchangeHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, 0, cutShort(err)
	}
	f, n := be.Uint32(head[:]), be.Uint32(head[4:])
	if f == 0 || n > exchangeMax || uint64(f)*frameHead > uint64(n) {
		return 0, 0, malformed("exchange of %d frames and %d bytes", f, n)
	}
	return int(f), int(n), nil
}

// parseFrames appends the frames of an exchange to list. They alias b.
func parseFrames(list []numbered, b []byte, frames int) ([]numbered, error) {
	list = slices.Grow(list, frames)
	for range frames {
		if len(b) < frameHead {
			return nil, malformed("exchange: truncated frame")
		}
		group, number, n := raftstore.GroupID(be.Uint64(b)), be.Uint64(b[8:]), int(be.Uint32(b[16:]))
		b = b[frameHead:]
		if group == 0 || number == 0 || n > len(b) || n > RaftFrameMax {
			return nil, malformed("frame %d of group %d with %d bytes", number, group, n)
		}
		list = append(list, numbered{number, raftstore.Frame{Group: group, Data: b[:n:n]}})
		b = b[n:]
	}
	if len(b) > 0 {
		return nil, malformed("exchange with %d bytes left over", len(b))
	}
	return list, nil
}

func encodeRefusals(list []raftstore.Refusal) []byte {
	b := make([]byte, 0, len(list)*refusalLen)
	for _, f := range list {
		b = append(be.AppendUint64(b, uint64(f.Group)), byte(f.Why))
	}
	return b
}

// take delivers those frames of an exchange that are in order. It returns their refusals and any deferred ones.
func (a *arrivals) take(list []numbered, size int) []raftstore.Refusal {
	if hook := a.p.link.links.o.hooks.parsed; hook != nil {
		hook()
	}
	a.p.link.count.received.addExchange(len(list), size)
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.p.link.links.o.Clock.Now()
	ready := a.ready[:0]
	for _, f := range list {
		ready = a.order.take(ready, f, now)
	}
	refusals := append(a.deferred, a.deliver(ready)...)
	clear(ready)
	a.ready, a.deferred = ready, nil
	if len(a.order.next) > 2*groupsMax {
		a.p.link.links.work.Go(func() { a.p.fail(Renewed) })
	}
	a.arm(now)
	return refusals[:min(len(refusals), refusalsMax)]
}

// expire runs when the oldest gap may have timed out.
func (a *arrivals) expire() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stop = nil
	if a.dead {
		return
	}
	now := a.p.link.links.o.Clock.Now()
	if more := a.deliver(a.order.expire(nil, now)); len(a.deferred)+len(more) <= deferredMax {
		a.deferred = append(a.deferred, more...)
	}
	a.arm(now)
}

// arm updates the counters and starts the timer for the oldest gap. The caller holds mu.
func (a *arrivals) arm(now time.Time) {
	count := &a.p.link.count
	count.gaps.Add(a.order.lost)
	count.late.Add(a.order.late)
	a.order.lost, a.order.late = 0, 0
	d, gaps := a.order.due(now)
	if gaps && a.stop == nil && !a.dead {
		a.stop = a.p.link.links.o.Clock.AfterFunc(d, a.expire)
	}
}

// deliver passes frames to the receiver. The caller holds mu.
func (a *arrivals) deliver(frames []raftstore.Frame) []raftstore.Refusal {
	if len(frames) == 0 || !a.p.enter() {
		return nil
	}
	defer a.p.leave()
	return a.p.receiver().ReceiveRaft(a.p.link.id, frames)
}
