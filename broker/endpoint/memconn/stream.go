package memconn

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"time"

	"weida/broker/endpoint/bodystream"
	"weida/broker/endpoint/channel"

	"github.com/quic-go/quic-go"
)

// The reasons for which an accepted stream keeps its slot. The slot is free once none is left.
const (
	holdRead   uint32 = 1 << iota // the acceptor has neither read to the end nor cancelled its reading
	holdWrite                     // the acceptor has not ended its writing
	holdCredit                    // the node has not called ReleaseStreamCredit
)

// stream is one side of a stream. It implements transport.Stream. One goroutine at a time may read, and one may write.
type stream struct {
	id      quic.StreamID
	queue   *streamQueue
	in, out *pipe // one is nil if the stream is unidirectional

	unused atomic.Bool   // this is the opener's side, and the acceptor may not know of the stream
	holds  atomic.Uint32 // 0 on the opener's side
}

func (s *stream) hold(reason uint32) { s.holds.Or(reason) }

func (s *stream) release(reason uint32) {
	if s.holds.And(^reason) == reason {
		<-s.queue.slots
	}
}

func (s *stream) announce() {
	if s.unused.Load() && s.unused.Swap(false) {
		s.queue.announce(s.id)
	}
}

func (s *stream) StreamID() quic.StreamID { return s.id }

func (s *stream) Context() context.Context { return s.out.ctx }

func (s *stream) Read(p []byte) (int, error) {
	n, err := s.in.read(p)
	goesOn := err == nil || errors.Is(err, bodystream.ErrWouldBlock) || errors.Is(err, channel.ErrResume) ||
		errors.Is(err, os.ErrDeadlineExceeded)
	if !goesOn {
		s.release(holdRead)
	}
	return n, err
}

func (s *stream) Write(p []byte) (int, error) {
	n, err := s.out.write(p, s.announce)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		s.release(holdWrite)
	}
	return n, err
}

func (s *stream) Close() error {
	err := s.out.close()
	s.announce()
	s.release(holdWrite)
	return err
}

func (s *stream) CancelWrite(code quic.StreamErrorCode) {
	s.out.reset(code)
	s.announce()
	s.release(holdWrite)
}

func (s *stream) CancelRead(code quic.StreamErrorCode) {
	s.in.stop(code)
	s.announce()
	s.release(holdRead)
}

func (s *stream) ReleaseStreamCredit() { s.release(holdCredit) }

func (s *stream) SetReadDeadline(t time.Time) error {
	s.in.setDeadline(&s.in.reader, t)
	return nil
}

func (s *stream) SetWriteDeadline(t time.Time) error {
	s.out.setDeadline(&s.out.writer, t)
	return nil
}

func (s *stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}
