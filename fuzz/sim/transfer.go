package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing/iotest"

	"weida/raftstore"
)

// transfer is a raftstore.Stream. Its receiver reads it when it is closed or cut.
type transfer struct {
	from, to    *node
	incarnation uint64 // of the receiver
	epoch       uint64
	ctx         context.Context
	stop        context.CancelFunc
	head        []byte
	b           bytes.Buffer
	limit       int // bytes after which it is cut; negative: never
}

var errLost = errors.New("the transfer is lost")

// Stream implements raftstore.Transport.
func (n *node) Stream(ctx context.Context, id raftstore.NodeID, head []byte) (raftstore.Stream, error) {
	to, w := n.node(id), n.net
	s := &transfer{
		from: n, to: to, incarnation: to.incarnation, epoch: w.link(n.id, id).epoch, head: bytes.Clone(head), limit: -1,
	}
	s.ctx, s.stop = context.WithCancel(ctx)
	if n.rng.IntN(1000) < w.transferCuts {
		n.stats.fault("transfer cut")
		s.limit = n.rng.IntN([]int{3_000, 80_000}[n.rng.IntN(2)])
	}
	if !s.open() || s.limit == 0 {
		s.stop()
		return nil, errLost
	}
	n.stats.transfers++
	w.transfers = append(w.transfers, s)
	return s, nil
}

func (s *transfer) open() bool {
	w := s.from.net
	return w.passes(s.from, s.to) && w.link(s.from.id, s.to.id).epoch == s.epoch && !s.to.paused()
}

func (s *transfer) Write(p []byte) (int, error) {
	if s.ctx.Err() != nil || !s.open() {
		s.lost()
		return 0, errLost
	}
	if s.limit >= 0 && s.b.Len()+len(p) > s.limit {
		s.b.Write(p[:max(s.limit-s.b.Len(), 0)])
		s.end()
		_ = s.receive(s.part()) // the sender gets errLost instead
		return 0, errLost
	}
	return s.b.Write(p)
}

// part returns the bytes that have arrived, followed by an error.
func (s *transfer) part() io.Reader { return io.MultiReader(&s.b, iotest.ErrReader(errLost)) }

func (s *transfer) receive(r io.Reader) error {
	err := s.to.host.ReceiveStream(s.from.id, s.head, r)
	s.to.wake()
	return err
}

// end removes the transfer from the network. It returns false if it had ended before.
func (s *transfer) end() bool {
	w := s.from.net
	i := slices.Index(w.transfers, s)
	if i < 0 {
		return false
	}
	w.transfers = slices.Delete(w.transfers, i, i+1)
	s.stop()
	return true
}

// lost ends a transfer that is cancelled or whose connection is gone. A running receiver reads the bytes that have
// arrived, and then an error.
func (s *transfer) lost() {
	if !s.end() {
		return
	}
	s.from.stats.fault("transfer lost")
	if s.to.up && s.to.incarnation == s.incarnation {
		s.to.schedule(s.to.between(50, 5*millisecond), func() { _ = s.receive(s.part()) }) // the sender is not told
	}
}

// Close implements raftstore.Stream.
func (s *transfer) Close() error {
	if s.ctx.Err() != nil || !s.open() {
		s.lost()
		return errLost
	}
	s.end()
	return s.receive(&s.b)
}

// Cancel implements raftstore.Stream.
func (s *transfer) Cancel() { s.lost() }
