package pub

import (
	"context"
	"io"
	"sync"

	"weida/internal/host/wait"
)

// frameSender keeps a window of frames in flight on one stream of a QUIC probe.
type frameSender interface {
	send(ctx context.Context, w io.Writer) error // writes frames until ctx ends
	answer(frames int)                           // receives the answers to the oldest frames
}

// framedSender sends as many frames in each write as its window allows.
type framedSender struct {
	size   int
	credit chan int // grants of frames that may be sent; its capacity is the window
}

func newFramedSender(size, window int) frameSender {
	s := &framedSender{size, make(chan int, window)}
	s.credit <- window
	return s
}

func (s *framedSender) answer(frames int) { s.credit <- frames }

func (s *framedSender) send(ctx context.Context, w io.Writer) error {
	frames := make([]byte, cap(s.credit)*s.size)
	for {
		select {
		case <-ctx.Done():
			return nil
		case n := <-s.credit:
			for len(s.credit) > 0 {
				n += <-s.credit
			}
			if _, err := w.Write(frames[:n*s.size]); err != nil {
				return err
			}
		}
	}
}

// callSender has one goroutine per frame in flight. Each waits for its answer before it sends again, as a program that
// cannot batch does. Frames that are ready at the same time still share a write.
type callSender struct {
	frame   []byte
	waiting chan chan struct{} // the callers that wait for an answer, in order; its capacity is the window

	mu    sync.Mutex
	moved *sync.Cond
	buf   []byte // guarded by mu; frames to write
	ended bool   // guarded by mu; all callers have returned
}

func newCallSender(size, window int) frameSender {
	s := &callSender{frame: make([]byte, size), waiting: make(chan chan struct{}, window)}
	s.moved = sync.NewCond(&s.mu)
	return s
}

// answer passes each answer to its caller, which may already have returned.
func (s *callSender) answer(frames int) {
	for range frames {
		(<-s.waiting) <- struct{}{}
	}
}

func (s *callSender) call(ctx context.Context) {
	answer := make(chan struct{}, 1)
	for ctx.Err() == nil {
		s.mu.Lock()
		s.buf = append(s.buf, s.frame...)
		s.waiting <- answer // never blocks: the capacity is the number of callers
		s.mu.Unlock()
		s.moved.Signal()
		wait.For(ctx, answer)
	}
}

// runCallers runs the callers until ctx ends, and then ends send.
func (s *callSender) runCallers(ctx context.Context) {
	var callers sync.WaitGroup
	for range cap(s.waiting) {
		callers.Go(func() { s.call(ctx) })
	}
	callers.Wait()
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.moved.Signal()
}

func (s *callSender) send(ctx context.Context, w io.Writer) error {
	go s.runCallers(ctx)
	var out []byte
	for {
		s.mu.Lock()
		for len(s.buf) == 0 && !s.ended {
			s.moved.Wait()
		}
		out, s.buf = s.buf, out[:0]
		s.mu.Unlock()
		if len(out) == 0 {
			return nil
		}
		if _, err := w.Write(out); err != nil {
			return err
		}
	}
}
