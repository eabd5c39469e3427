package memconn

import "context"

// SetNonblocking implements bodystream.Pollable.
func (s *stream) SetNonblocking() {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	s.in.nonblocking = true
}

// AfterReadable implements bodystream.Pollable.
func (s *stream) AfterReadable(read func()) {
	p := s.in
	p.mu.Lock()
	defer p.mu.Unlock()
	unwatch := context.AfterFunc(p.reader.conn.ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reader.wake()
	})
	p.reader.waiting = true
	p.reader.after = func() {
		unwatch()
		p.mu.Lock()
		p.awaitReceiverLocked() // the receiver may use the state of read
		p.mu.Unlock()
		read()
	}
	if p.unread.size > 0 || p.closed || p.reader.err != nil || !p.reader.deadline.IsZero() {
		p.reader.wake()
	}
}
