package raftstore

import (
	"errors"
	"fmt"
	"sync"

	"weida/segment"
)

// proposal is a batch that Propose has accepted.
type proposal struct {
	batch *Batch
	size  int // Batch.Size
}

// free returns the batch's buffers to the proposer.
func (p proposal) free() {
	if p.batch.Free != nil {
		p.batch.Free()
	}
}

// proposalQueue holds a group's proposals from Propose until their buffers are freed. Any goroutine may call check and
// enqueue; the shard calls the rest.
//
//	enqueue ─▶ inbox ─▶ pending ─┬─▶ accept ─▶ accepted ─▶ freed at the end of the round
//	                             └─▶ drop, which frees at once
type proposalQueue struct {
	*groupEnv
	inbox    inbox
	pending  []proposal // pending[next:] have no entry yet, oldest first
	next     int        // is 0 whenever no proposal is pending
	accepted []proposal // is empty between rounds
}

// check validates a batch on the caller's goroutine, and computes its size and the digests of its inline bodies.
func (q *proposalQueue) check(b *Batch) (p proposal, err error) {
	p.batch = b
	medium := 0 // bytes of medium bodies
	for i := range b.Items {
		it := &b.Items[i]
		switch {
		case !it.HasBody:
			if it.Large != nil || len(it.Inline) != 0 {
				panic("bug: raftstore: an item without HasBody carries a body")
			}
		case it.Large != nil:
			if w, ok := it.Large.(*bodyWriter); !ok || w.group != q.groupEnv {
				return p, groupError(q.id, ErrBody)
			}
		case it.Medium && segment.IsMedium(int64(len(it.Inline))):
			medium += len(it.Inline)
		case len(it.Inline) > segment.InlineMax:
			return p, groupError(q.id, fmt.Errorf("inline body of %d bytes: %w", len(it.Inline), ErrTooLarge))
		}
		p.size += it.Size()
	}
	if p.size-medium > MaxBatchBytes || medium > segment.MediumMax {
		return p, groupError(q.id, fmt.Errorf("batch of %d bytes: %w", p.size, ErrTooLarge))
	}
	for i := range b.Items {
		it := &b.Items[i]
		if it.HasBody && it.Large == nil {
			it.Body = segment.Commit{Length: int64(len(it.Inline)), Digest: segment.DigestOf(it.Inline)}
		}
	}
	return p, nil
}

// enqueue puts a checked proposal into the inbox and wakes the shard.
func (q *proposalQueue) enqueue(p proposal) error {
	if err := claimBodies(p.batch.Items); err != nil {
		return groupError(q.id, err)
	}
	if err := q.inbox.put(p, q.host.o.InboxMessages, q.host.o.InboxBytes); err != nil {
		freeBodies(p.batch.Items)
		return err
	}
	q.handle.enqueueFor(workProposals)
	return nil
}

// take makes the proposals in the inbox pending.
func (q *proposalQueue) take() { q.pending = q.inbox.take(q.pending) }

func (q *proposalQueue) any() bool { return q.next < len(q.pending) }

// unanswered returns the pending proposals, oldest first.
func (q *proposalQueue) unanswered() []proposal { return q.pending[q.next:] }

// pop removes the n oldest pending proposals. The result is valid until the inbox is read again. The caller clears it
// after use, so that no batch stays referenced.
func (q *proposalQueue) pop(n int) []proposal {
	list := q.pending[q.next : q.next+n]
	if q.next += n; !q.any() {
		q.pending, q.next = q.pending[:0], 0
	}
	return list
}

// accept answers a proposal whose entry is in the log.
func (q *proposalQueue) accept(p proposal, t Term, i Index) {
	q.inbox.answered(p)
	q.machine.Appended(p.batch.Tag, t, i)
	q.accepted = append(q.accepted, p)
}

// drop answers proposals that got no entry, frees their buffers and clears the list.
func (q *proposalQueue) drop(list []proposal, out Outcome) {
	for _, p := range list {
		q.inbox.answered(p)
		if out.Kind == Refused {
			freeBodies(p.batch.Items)
		}
		q.machine.Dropped(p.batch.Tag, out)
		p.free()
	}
	clear(list)
}

// refuse refuses the n oldest pending proposals.
func (q *proposalQueue) refuse(n int, why error) { q.drop(q.pop(n), Outcome{Kind: Refused, Err: why}) }

// refuseAll refuses every proposal that waits, including those in the inbox.
func (q *proposalQueue) refuseAll(why error) {
	q.take()
	q.refuse(len(q.unanswered()), why)
}

// freeAccepted frees the buffers of the proposals that were accepted in this round.
func (q *proposalQueue) freeAccepted() {
	for _, p := range q.accepted {
		p.free()
	}
	clear(q.accepted)
	q.accepted = q.accepted[:0]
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
	full := in.messages > 0 && in.messages+n > maxMessages || in.bytes > 0 && in.bytes+int64(p.size) > maxBytes
	if full && !p.batch.Urgent {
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
