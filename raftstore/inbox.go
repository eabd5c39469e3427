package raftstore

import (
	"errors"
	"sync"
)

// proposal is a batch that Propose has accepted.
type proposal struct {
	batch *Batch
	size  int // Batch.Size
}

// inbox holds the proposals of one group until the shard takes them. A proposal counts against the limits until it is
// answered, so they also cover those that the shard has taken but cannot write yet.
type inbox struct {
	mu sync.Mutex
	// guarded by mu
	closed    error // returned by put, if not nil
	arrived   []proposal
	proposals int // accepted and not yet answered
	messages  int
	bytes     int64
}

// put accepts a whole proposal, or returns why not. An empty inbox accepts a batch that exceeds the limits by itself.
func (in *inbox) put(p proposal, maxMessages int, maxBytes int64) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed != nil {
		return in.closed
	}
	n := len(p.batch.Items)
	if in.messages > 0 && in.messages+n > maxMessages || in.bytes > 0 && in.bytes+int64(p.size) > maxBytes {
		return ErrFull
	}
	in.proposals++
	in.messages += n
	in.bytes += int64(p.size)
	in.arrived = append(in.arrived, p)
	return nil
}

// take appends the new proposals to pending and returns it. If pending is empty, it swaps the slices instead.
func (in *inbox) take(pending []proposal) []proposal {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(pending) == 0 {
		in.arrived, pending = pending, in.arrived
		return pending
	}
	pending = append(pending, in.arrived...)
	clear(in.arrived)
	in.arrived = in.arrived[:0]
	return pending
}

// answered stops counting a proposal against the limits.
func (in *inbox) answered(p proposal) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.proposals--
	in.messages -= len(p.batch.Items)
	in.bytes -= int64(p.size)
	if in.proposals < 0 || in.messages < 0 || in.bytes < 0 {
		panic("bug: raftstore: a proposal was answered twice")
	}
}

// close refuses all further proposals. The first reason is kept, unless it is errOpening.
func (in *inbox) close(why error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed == nil || errors.Is(in.closed, errOpening) {
		in.closed = why
	}
}

// open starts to accept proposals, unless the group was stopped while it was being opened.
func (in *inbox) open() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if errors.Is(in.closed, errOpening) {
		in.closed = nil
	}
}

// waiting counts the proposals not yet answered.
func (in *inbox) waiting() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.proposals
}

// shrink frees idle memory.
func (in *inbox) shrink() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.arrived) == 0 {
		in.arrived = nil
	}
}

// refusal returns the reason why the inbox is closed, or nil.
func (in *inbox) refusal() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.closed
}
