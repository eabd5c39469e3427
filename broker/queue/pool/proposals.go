package pool

import (
	"sync"

	"weida/raftstore"
)

// One queue may fill a quarter of the items of a default inbox. Its bytes are limited to about four entries.
const (
	shareItems = raftstore.InboxMessagesDefault / 4
	shareBytes = 1 << 20
)

// share is what a queue has in the group's inbox.
type share struct{ proposals, items, bytes int }

// proposal is a batch that the group has not answered yet.
type proposal struct {
	from  *instance // nil for a join or a leave
	uid   uint64    // of the queue that joins or leaves
	tag   uint64    // as from has chosen it
	items int
	bytes int
}

// proposalTable leads the group's answers back to the queues. Any goroutine may call it.
type proposalTable struct {
	mu    sync.Mutex
	last  uint64              // guarded by mu
	byTag map[uint64]proposal // guarded by mu
}

// add returns the tag with which the group gets a proposal.
func (t *proposalTable) add(p proposal) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last++
	t.byTag[t.last] = p
	p.count(1)
	return t.last
}

func (t *proposalTable) take(tag uint64) proposal {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.byTag[tag]
	delete(t.byTag, tag)
	p.count(-1)
	return p
}

func (t *proposalTable) shareOf(in *instance) share {
	t.mu.Lock()
	defer t.mu.Unlock()
	return in.pending
}

// count adds the proposal to the share of its queue, or with -1 takes it away.
func (p *proposal) count(sign int) {
	if p.from != nil {
		p.from.pending.proposals += sign
		p.from.pending.items += sign * p.items
		p.from.pending.bytes += sign * p.bytes
	}
}

// propose hands a batch to the group under a tag of the pool.
func (p *Pool) propose(about proposal, b raftstore.Batch) error {
	b.Tag = p.proposals.add(about)
	err := p.group.Propose(&b)
	if err != nil {
		p.proposals.take(b.Tag)
	}
	return err
}

// memberGroup is the group as one queue sees it.
type memberGroup struct {
	raftstore.Group
	pool *Pool
	in   *instance
}

// Propose implements raftstore.Group. Only a queue with an unanswered proposal gets raftstore.ErrFull, so the answer to
// that one tells it when to try again.
func (g *memberGroup) Propose(b *raftstore.Batch) error {
	in := g.in
	in.proposing.Lock()
	defer in.proposing.Unlock()
	if in.stopped.Load() {
		return raftstore.ErrStopped
	}
	if !in.served.Load() {
		return &raftstore.NotLeaderError{Group: raftstore.GroupID(in.uid)}
	}
	about := proposal{from: in, tag: b.Tag, items: len(b.Items), bytes: b.Size()}
	has := g.pool.proposals.shareOf(in)
	if has.proposals > 0 && (has.items+about.items > shareItems || has.bytes+about.bytes > shareBytes) {
		return raftstore.ErrFull
	}
	head := command{kind: kindHead, uid: in.uid, items: uint64(len(b.Items))}
	headed := *b
	headed.Items = append(append(make([]raftstore.Item, 0, 1+len(b.Items)), raftstore.Item{Command: head.encode()}),
		b.Items...)
	headed.Urgent = has.proposals == 0
	return g.pool.propose(about, headed)
}

// Stop implements raftstore.Group. Only the queue of Options.Own stops the group.
func (g *memberGroup) Stop() {
	if g.in == g.pool.own {
		g.pool.stop()
	}
}

// Appended implements raftstore.Machine.
func (p *Pool) Appended(tag uint64, t raftstore.Term, i raftstore.Index) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if about := p.proposals.take(tag); about.from != nil {
		p.updateRoleLocked(about.from)
		about.from.machine.Appended(about.tag, t, i)
		p.awaitLocked(about.from)
	}
}

// Dropped implements raftstore.Machine.
func (p *Pool) Dropped(tag uint64, o raftstore.Outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if about := p.proposals.take(tag); about.from != nil {
		p.updateRoleLocked(about.from)
		about.from.machine.Dropped(about.tag, o)
	} else {
		p.endChange(about.uid) // the caller polls, because a new proposal would be dropped at once too
	}
}
