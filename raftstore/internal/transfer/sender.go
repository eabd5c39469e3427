package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/segment"
)

// sender streams snapshots and requested large bodies to peers in the background. It limits the number of running
// transfers and their bytes per tick, so that a node that is catching up leaves disk and network capacity for messages.
// A worker advances a transfer until the tick's bytes are used up, and blocks on no other transfer.
type sender struct {
	transport  base.Transport
	submit     func(func()) // to Service.Pool
	concurrent int
	perTick    int64
	ctx        context.Context
	cancelAll  context.CancelFunc

	mu sync.Mutex
	// guarded by mu
	credit int64 // of the streams
	// looseCredit is that of the responses for other nodes' snapshots. A response may overdraw it.
	looseCredit int64
	looseSent   bool // in this tick
	waiting     []*job
	active      []*job
	closed      bool
}

// sendQueueMax limits the waiting transfers. A refused transfer is requested again by its receiver.
const sendQueueMax = 1024

// sendStallTicks is how long a transfer may make no progress before it is canceled.
const sendStallTicks = 100

// job is the transfer of one body or snapshot to one node.
type job struct {
	key jobKey
	// open returns the stream's head and content. A worker calls it once.
	open func() (*codec.StreamHead, io.ReadCloser, error)
	// done is called once, on any goroutine, with nil if the receiver acknowledged the whole content.
	done func(error)

	// owned by the worker
	stream  base.Stream
	content io.ReadCloser
	digest  segment.Hasher
	left    int64
	chunk   []byte

	// guarded by sender.mu
	running   bool
	idleTicks int         // ticks without progress while a worker runs it
	canceled  error       // why it was canceled
	cancels   base.Stream // the stream, for canceling a blocked worker
	stop      context.CancelFunc
}

// jobKey identifies a transfer. Only one per key runs at a time.
type jobKey struct {
	group segment.GroupID
	to    base.NodeID
	ref   segment.BodyRef // zero for a snapshot
}

var (
	errStalled   = errors.New("raftstore: transfer stalled")
	errCanceled  = errors.New("raftstore: transfer canceled")
	errQueueFull = errors.New("raftstore: transfer queue is full")
	errDuplicate = errors.New("raftstore: the same transfer is already running")
	errLength    = errors.New("raftstore: content length differs from the stream head")
)

func newSender(t base.Transport, submit func(func()), concurrent int, perTick int64) *sender {
	s := &sender{
		transport: t, submit: submit, concurrent: concurrent, perTick: perTick, credit: perTick, looseCredit: perTick,
	}
	s.ctx, s.cancelAll = context.WithCancel(context.Background())
	return s
}

// send queues a transfer. If it returns an error, done is not called.
func (s *sender) send(j *job) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errCanceled
	}
	for _, list := range [][]*job{s.active, s.waiting} {
		for _, o := range list {
			if o.key == j.key && o.canceled == nil {
				return errDuplicate
			}
		}
	}
	if len(s.waiting) >= sendQueueMax {
		return errQueueFull
	}
	s.waiting = append(s.waiting, j)
	s.scheduleLocked()
	return nil
}

// tick grants the next tick's bytes. Unused bytes do not accumulate. Streams and loose bodies get half each
// while both are sent.
func (s *sender) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	share := s.perTick
	if s.looseSent && len(s.active) > 0 {
		share /= 2
	}
	s.credit, s.looseCredit, s.looseSent = share, min(s.looseCredit, 0)+share, false
	for _, j := range s.active {
		if !j.running {
			j.idleTicks = 0
		} else if j.idleTicks++; j.idleTicks > sendStallTicks {
			j.cancel(errStalled)
		}
	}
	s.scheduleLocked()
}

// cancel makes the transfer's worker return, even if it is blocked on the stream. sender.mu is held.
func (j *job) cancel(why error) {
	if j.canceled != nil {
		return
	}
	j.canceled = why
	if j.cancels != nil {
		j.cancels.Cancel()
	}
	if j.stop != nil {
		j.stop()
	}
}

// scheduleLocked starts waiting transfers, and resumes the active ones if there are bytes left in this tick.
func (s *sender) scheduleLocked() {
	for len(s.active) < s.concurrent && len(s.waiting) > 0 {
		s.active = append(s.active, s.waiting[0])
		s.waiting[0] = nil
		s.waiting = s.waiting[1:]
	}
	for _, j := range s.active {
		if !j.running && (s.credit > 0 || j.canceled != nil) {
			j.running = true
			s.submit(func() { s.work(j) })
		}
	}
}

// cancel ends the transfers that match.
func (s *sender) cancel(match func(jobKey) bool) {
	var ended []*job
	s.mu.Lock()
	kept := s.waiting[:0]
	for _, j := range s.waiting {
		if match(j.key) {
			ended = append(ended, j)
		} else {
			kept = append(kept, j)
		}
	}
	clear(s.waiting[len(kept):])
	s.waiting = kept
	for _, j := range s.active {
		if match(j.key) {
			j.cancel(errCanceled)
		}
	}
	s.scheduleLocked()
	s.mu.Unlock()
	for _, j := range ended {
		j.done(errCanceled)
	}
}

// close cancels all transfers and refuses new ones.
func (s *sender) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancelAll()
	s.cancel(func(jobKey) bool { return true })
}

// work advances a transfer on a worker, and cleans up if it has ended.
func (s *sender) work(j *job) {
	done, err := s.copy(j)
	if !done && err == nil {
		s.mu.Lock()
		j.running = false
		s.scheduleLocked()
		s.mu.Unlock()
		return
	}
	if j.content != nil {
		err = errors.Join(err, j.content.Close())
	}
	if err != nil && j.stream != nil {
		j.stream.Cancel()
	}
	s.mu.Lock()
	if j.canceled != nil && err != nil {
		err = j.canceled
	}
	if j.stop != nil {
		j.stop()
	}
	s.active = slices.DeleteFunc(s.active, func(o *job) bool { return o == j })
	s.scheduleLocked()
	s.mu.Unlock()
	j.done(err)
}

// copy sends as much as this tick allows. done means that all content was sent.
func (s *sender) copy(j *job) (done bool, err error) {
	if j.stream == nil {
		if err := s.begin(j); err != nil {
			return false, err
		}
	}
	for j.left > 0 {
		n, err := s.allowance(j)
		if n == 0 || err != nil {
			return false, err
		}
		p := j.chunk[:min(n, j.left)]
		if _, err := io.ReadFull(j.content, p); err != nil {
			return false, fmt.Errorf("%w: %w", errLength, err)
		}
		if _, err := j.stream.Write(p); err != nil {
			return false, err
		}
		j.digest.Write(p)
		j.left -= int64(len(p))
	}
	if n, err := io.ReadFull(j.content, j.chunk[:1]); n != 0 || !errors.Is(err, io.EOF) {
		return false, errors.Join(errLength, err)
	}
	sum := j.digest.Sum()
	if _, err := j.stream.Write(sum[:]); err != nil {
		return false, err
	}
	return true, j.stream.Close()
}

// begin opens the content and the stream.
func (s *sender) begin(j *job) (err error) {
	h, content, err := j.open()
	if err != nil {
		return err
	}
	j.content, j.left, j.chunk = content, h.Length, make([]byte, chunkBytes)
	s.mu.Lock()
	ctx, stop := context.WithCancel(s.ctx)
	j.stop = stop
	if j.canceled != nil {
		stop()
	}
	s.mu.Unlock()
	stream, err := s.transport.Stream(ctx, j.key.to, h.Encode())
	if err != nil {
		return err
	}
	j.stream = stream
	s.mu.Lock()
	defer s.mu.Unlock()
	j.cancels = stream
	return j.canceled
}

// allowance takes the bytes for the next chunk from the tick's credit.
func (s *sender) allowance(j *job) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j.canceled != nil {
		return 0, j.canceled
	}
	n := min(s.credit, chunkBytes)
	s.credit -= n
	j.idleTicks = 0
	return n, nil
}
