package memconn

import (
	"runtime"
	"sync"

	"weida/broker/endpoint/channel"
	"weida/internal/host/wait"
)

// This file implements channel.Direct. One goroutine for each end of a connection runs the receivers of all its
// streams, so the goroutines that read them stay asleep.

// scratches pools the buffers in which bytes pass to a receiver or from TryAppend, as *[]byte.
var scratches = sync.Pool{New: func() any { return new(make([]byte, largeChunk)) }}

// SetReceiver implements channel.Direct.
func (s *stream) SetReceiver(r channel.Receiver) {
	p, c := s.in, s.in.reader.conn
	c.receivers.start.Do(func() { go c.runReceivers() })
	p.mu.Lock()
	defer p.mu.Unlock()
	p.receiver = r
}

// TryAppend implements channel.Direct.
func (s *stream) TryAppend(frames func([]byte) []byte) bool {
	p := s.out
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writer.waiting || p.writer.check() != nil || p.unread.size >= p.reader.conn.window {
		return false
	}
	scratch := scratches.Get().(*[]byte)
	defer scratches.Put(scratch)
	*scratch = frames((*scratch)[:0])
	if len(*scratch) > 0 {
		p.addLocked(*scratch)
		s.announce()
	}
	return true
}

// receivers has the pipes whose new bytes are for their receiver.
type receivers struct {
	start   sync.Once
	changed signal
	mu      sync.Mutex
	due     []*pipe // guarded by mu
}

func (r *receivers) add(p *pipe) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = append(r.due, p)
	r.changed.notify()
}

// runReceivers runs until the connection ends.
func (c *Conn) runReceivers() {
	r := &c.receivers
	var due []*pipe
	for {
		if !wait.For(c.ctx, r.changed) {
			return
		}
		runtime.Gosched() // see pipe.yieldLocked
		r.mu.Lock()
		due, r.due = r.due, due[:0]
		r.mu.Unlock()
		for _, p := range due {
			p.receive()
		}
		clear(due)
	}
}

// receive passes the unread bytes to the receiver, and wakes the reader for what that leaves. A long backlog is the
// reader's, so that it delays no other stream.
func (p *pipe) receive() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.due = false
	left := p.unread.size
	if p.reader.waiting && p.reader.check() == nil && left > 0 && left <= largeChunk {
		scratch := scratches.Get().(*[]byte)
		defer scratches.Put(scratch)
		data, receiver := p.unread.appendTo((*scratch)[:0]), p.receiver
		p.receiving = true
		p.mu.Unlock()
		n, idle := receiver(data)
		p.mu.Lock()
		p.receiving = false
		p.received.Broadcast()
		p.resume = !idle
		p.unread.take(data[:n])
		p.writer.changed.notify()
		left -= n
	}
	if left > 0 || p.resume {
		p.reader.waiting = false
		p.reader.wake()
	}
}

func (p *pipe) awaitReceiverLocked() {
	for p.receiving {
		p.received.Wait()
	}
}
