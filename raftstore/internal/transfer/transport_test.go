package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"weida/raftstore/internal/base"
)

// streamNet is a Transport that delivers a stream when it is closed, on the caller's goroutine. It can cut, refuse,
// alter and stall streams.
type streamNet struct {
	t       testing.TB
	to      map[base.NodeID]func(from base.NodeID, head []byte, r io.Reader) error
	from    base.NodeID
	payload func(to base.NodeID, frames []base.Frame)

	cutAt   int64 // a stream fails once it has carried that many bytes; 0 for never
	change  func([]byte)
	refuse  error // of Stream
	opened  atomic.Int64
	written atomic.Int64
	stalled map[base.NodeID]bool // Write waits for Cancel
	slow    map[base.NodeID]chan struct{}
	took    atomic.Int64 // streams that were taken
}

func (n *streamNet) Raft(base.NodeID, int, []base.Frame) {}
func (n *streamNet) PayloadBacklog(base.NodeID, int) int { return 0 }
func (n *streamNet) Beat(base.NodeID, []byte)            {}

func (n *streamNet) Payload(to base.NodeID, _ int, frames []base.Frame) {
	if n.payload != nil {
		n.payload(to, frames)
	}
}

func (n *streamNet) Stream(ctx context.Context, to base.NodeID, head []byte) (base.Stream, error) {
	if n.refuse != nil {
		return nil, n.refuse
	}
	n.opened.Add(1)
	ctx, stop := context.WithCancel(ctx)
	return &netStream{net: n, ctx: ctx, stop: stop, to: to, head: slices.Clone(head)}, nil
}

type netStream struct {
	net   *streamNet
	ctx   context.Context
	stop  context.CancelFunc
	to    base.NodeID
	head  []byte
	b     bytes.Buffer
	ended bool
}

var errNet = errors.New("the network is gone")

func (s *netStream) Write(p []byte) (int, error) {
	if s.net.stalled[s.to] {
		<-s.ctx.Done()
	}
	if c := s.net.slow[s.to]; c != nil { // Write waits for its turn
		select {
		case <-c:
		case <-s.ctx.Done():
		}
	}
	if s.ctx.Err() != nil {
		return 0, s.ctx.Err()
	}
	if at := s.net.cutAt; at > 0 && int64(s.b.Len()+len(p)) > at {
		n, _ := s.b.Write(p[:at-int64(s.b.Len())])
		s.net.written.Add(int64(n))
		return n, errors.Join(errNet, s.deliver(errNet))
	}
	s.net.written.Add(int64(len(p)))
	return s.b.Write(p)
}

// deliver lets the receiver read what was written, and then the end, or an error.
func (s *netStream) deliver(end error) error {
	s.ended = true
	if s.net.change != nil {
		s.net.change(s.b.Bytes())
	}
	var r io.Reader = bytes.NewReader(s.b.Bytes())
	if end != nil {
		r = io.MultiReader(r, iotest.ErrReader(end))
	}
	receive := s.net.to[s.to]
	if receive == nil {
		return errNet
	}
	return receive(s.net.from, s.head, r)
}

func (s *netStream) Close() error {
	if s.ctx.Err() != nil {
		return s.ctx.Err()
	}
	err := s.deliver(nil)
	if err == nil {
		s.net.took.Add(1)
	}
	return err
}

func (s *netStream) Cancel() { s.stop() }

// spawnPool runs a pool's jobs on goroutines until the test ends; unblock makes those end that wait.
func spawnPool(t *testing.T, p *base.Pool, unblock func()) {
	var wg sync.WaitGroup
	p.Spawn(&wg)
	t.Cleanup(func() {
		unblock()
		wg.Wait()
	})
}
