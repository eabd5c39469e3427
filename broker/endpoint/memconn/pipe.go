package memconn

import (
	"context"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"

	"github.com/quic-go/quic-go"
)

// pipe is one direction of a stream.
type pipe struct {
	id     quic.StreamID
	ctx    context.Context // ends when nothing more can be written
	cancel context.CancelCauseFunc

	mu             sync.Mutex
	unread         buffer // guarded by mu; only TryAppend exceeds the window of the reader's connection
	closed         bool   // guarded by mu; the stream ends after unread
	reader, writer side   // guarded by mu

	receiver    channel.Receiver // guarded by mu; may be nil
	due         bool             // guarded by mu; the pipe is in receivers.due
	receiving   bool             // guarded by mu; receiver runs, so read must not return
	received    sync.Cond        // on mu: receiving has ended
	resume      bool             // guarded by mu; read is to return channel.ErrResume
	nonblocking bool             // guarded by mu
}

// side is the state of a pipe's reader or writer.
type side struct {
	conn     *Conn
	changed  signal
	deadline time.Time // zero for none
	err      error     // the result of every further call
	waiting  bool      // a call waits, or after is set
	after    func()    // of the reader: the argument of AfterReadable, or nil
}

func newPipe(id quic.StreamID, from, to *Conn) *pipe {
	p := &pipe{id: id, writer: side{conn: from, changed: newSignal()}, reader: side{conn: to, changed: newSignal()}}
	p.ctx, p.cancel = context.WithCancelCause(from.ctx)
	p.received.L = &p.mu
	return p
}

// check returns why a call cannot go on, or nil.
func (s *side) check() error {
	switch {
	case s.err != nil:
		return s.err
	case s.conn.ctx.Err() != nil:
		return s.conn.err()
	case !s.deadline.IsZero() && time.Until(s.deadline) <= 0:
		return os.ErrDeadlineExceeded
	}
	return nil
}

// wake ends the wait of a call or of after.
func (s *side) wake() {
	if s.after == nil {
		s.changed.notify()
		return
	}
	go s.after()
	s.after = nil
	s.waiting = false
}

// fail sets the result of every further call, unless one is set.
func (s *side) fail(err error) {
	if s.err == nil && s.conn.ctx.Err() == nil {
		s.err = err
		s.wake()
	}
}

// waitLocked releases mu until s has changed, its deadline has passed or the connection has ended.
func (p *pipe) waitLocked(s *side) {
	var expired <-chan time.Time
	if !s.deadline.IsZero() {
		timer := time.NewTimer(time.Until(s.deadline))
		defer timer.Stop()
		expired = timer.C
	}
	s.waiting = true
	p.mu.Unlock()
	select {
	case <-s.changed:
	case <-expired:
	case <-s.conn.ctx.Done():
	}
	p.mu.Lock()
	s.waiting = false
}

// yieldLocked lets the other ready goroutines run. The scheduler runs a woken reader next, so each small write would
// otherwise be read, proposed and forwarded alone.
func (p *pipe) yieldLocked() {
	p.mu.Unlock()
	defer p.mu.Lock()
	runtime.Gosched()
}

func (p *pipe) setDeadline(s *side, t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.deadline = t
	s.wake()
}

func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		p.awaitReceiverLocked()
		if p.resume {
			p.resume = false
			return 0, channel.ErrResume
		}
		if err := p.reader.check(); err != nil {
			return 0, err
		}
		n := p.unread.take(b)
		if p.closed && p.unread.size == 0 {
			p.reader.err = io.EOF
			return n, io.EOF
		}
		if n > 0 || len(b) == 0 {
			p.writer.changed.notify()
			return n, nil
		}
		if p.nonblocking && p.reader.deadline.IsZero() {
			return 0, bodystream.ErrWouldBlock
		}
		p.waitLocked(&p.reader)
		p.yieldLocked()
	}
}

// write waits while the window is full. It calls added after each part that it has added.
func (p *pipe) write(b []byte, added func()) (n int, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		if err := p.writer.check(); err != nil {
			return n, err
		}
		if part := min(len(b)-n, p.reader.conn.window-p.unread.size); part > 0 {
			p.addLocked(b[n : n+part])
			n += part
			added()
		}
		if n == len(b) {
			return n, nil
		}
		p.waitLocked(&p.writer)
	}
}

// addLocked adds bytes for the receiver, or else for the reader.
func (p *pipe) addLocked(b []byte) {
	p.unread.add(b)
	if p.receiver == nil || !p.reader.waiting {
		p.reader.wake()
	} else if !p.due {
		p.due = true
		p.reader.conn.receivers.add(p)
	}
}

// close ends the stream after what was written. It fails if the stream was reset or stopped before.
func (p *pipe) close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	if p.writer.err != nil {
		return p.writer.err
	}
	p.closed = true
	p.writer.fail(quic.ErrStreamClosed)
	p.reader.wake()
	p.cancel(quic.ErrStreamClosed)
	return nil
}

// reset is the writer's abort, like RESET_STREAM.
func (p *pipe) reset(code quic.StreamErrorCode) { p.abort(code, true) }

// stop is the reader's abort, like STOP_SENDING.
func (p *pipe) stop(code quic.StreamErrorCode) { p.abort(code, false) }

// abort discards what is unread, and fails both sides with the code.
func (p *pipe) abort(code quic.StreamErrorCode, byWriter bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unread.discard()
	p.reader.fail(&quic.StreamError{StreamID: p.id, ErrorCode: code, Remote: byWriter})
	p.writer.fail(&quic.StreamError{StreamID: p.id, ErrorCode: code, Remote: !byWriter})
	if p.writer.err != nil { // otherwise the connection has ended, and ctx ends with its cause
		p.cancel(p.writer.err)
	}
}
