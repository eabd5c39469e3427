package raftstore

import (
	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/wal"
)

const (
	// pullTicks is the pause after which a pull is repeated.
	pullTicks = 10
	// sourceSilentTicks is how long a source may leave pulls unanswered before another log is looked for.
	sourceSilentTicks = 5 * pullTicks
)

// logCopy makes a recovering replica's log equal to another up to a target entry. It pulls the entries and gives them
// to raft as if the source were the leader, so the gate, the requests for bodies and the install work as for any
// follower. Raft's responses are dropped.
type logCopy struct {
	source  Member
	target  wal.Mark
	leads   bool // the source is the confirmed leader of term
	term    Term
	endTerm Term // the least term in which the recovery ends

	r       *replica
	nonce   uint64
	epoch   uint64   // of the source's node
	matched Index    // the logs are equal up to here
	awaited wal.Mark // the last entry that was received and is not stored yet
	pullAt  int64    // tick
	heardAt int64    // tick
	gone    bool     // the source has lost the target or its leadership
}

func (c *logCopy) begin(r *replica, nonce uint64) {
	c.r, c.nonce, c.pullAt, c.heardAt = r, nonce, r.now, r.now
	if c.source.Replica == r.rid {
		return
	}
	c.epoch, _ = r.host.epochOf(c.source.Node)
	r.gate.resent, r.lead.hidden = c.target.Index, !c.leads
	// A report may be older than what an earlier attempt has applied since, so only a leader's shows a divergence.
	if c.leads && r.divergence.contradicts(c.target, r.last) {
		r.halt(ErrDiverged)
		return
	}
	c.follow(c.term)
}

// follow makes raft a follower of the source, in at least the given term.
func (c *logCopy) follow(t Term) {
	c.r.raft.stepCommit(c.source.Replica, c.r.rid, max(t, c.r.raft.term), 0)
	c.r.ready()
}

// failed reports whether the copy has to be given up.
func (c *logCopy) failed() bool {
	if c.source.Replica == c.r.rid || c.reached() {
		return false
	}
	epoch, _ := c.r.host.epochOf(c.source.Node)
	return c.gone || epoch != c.epoch || c.r.now-c.heardAt > sourceSilentTicks
}

// reached reports whether the log has the target, or a snapshot beyond it.
func (c *logCopy) reached() bool {
	if off.recoverByTerm {
		return c.r.log.Last().Index >= c.target.Index
	}
	return c.r.writer.storedCommit(c.r.raft.commit) >= c.target.Index || c.r.writer.stores(c.target)
}

// receive handles the response to a pull.
func (c *logCopy) receive(f *codec.Recovery) (cost int) {
	r, m := c.r, f.Append
	c.heardAt = r.now
	c.gone = c.gone || f.Kind == codec.RecoveryGone || c.leads && f.Term != c.term
	if c.gone || m == nil || r.bodies.install != nil || len(r.gate.waiting) > 0 || Index(m.GetIndex()) != c.matched {
		return 0
	}
	if c.follow(f.Term); r.halted != nil {
		return 0
	}
	m.Term = new(uint64(r.raft.term))
	before := wal.Mark{Term: Term(m.GetLogTerm()), Index: c.matched}
	if before.Index <= r.last.Index && r.divergence.contradicts(before, r.last) || r.divergence.appendDiverges(m, r.last) {
		r.halt(ErrDiverged)
		return 0
	}
	if r.tracker != nil {
		r.tracker.LeaderCommitted(Index(m.GetCommit()))
	}
	last := m.GetEntries()[len(m.GetEntries())-1]
	c.awaited = wal.Mark{Term: Term(last.GetTerm()), Index: Index(last.GetIndex())}
	return r.gate.offer(m, r.admit)
}

// step pulls what is missing, and reports whether the copy is complete and flushed.
func (c *logCopy) step() (done bool) {
	r := c.r
	if c.reached() {
		return c.flushed()
	}
	matched := max(c.matched, r.raft.commit)
	if c.awaited.Index > matched && r.writer.stores(c.awaited) {
		matched = c.awaited.Index
	}
	busy := len(r.gate.waiting) > 0 || r.bodies.install != nil || r.writer.holding()
	if !busy && matched > c.matched {
		c.matched, c.pullAt = matched, r.now
	}
	if r.now < c.pullAt {
		return false
	}
	c.pullAt = r.now + pullTicks
	pull := &codec.Recovery{Kind: codec.RecoveryPull, To: c.source.Replica, Nonce: c.nonce, Last: c.target}
	if pull.After = c.matched; busy {
		pull.After = c.target.Index // only shows that both sides are still there
	}
	r.sender.sendRecovery(c.source.Node, pull)
	return false
}

// flushed reports whether the whole log is durable, and requests a flush if it is not.
func (c *logCopy) flushed() bool {
	r := c.r
	if r.bodies.install != nil || r.writer.holding() {
		return false
	}
	if off.recoverFlush {
		return true
	}
	if r.log.Flushed().Index < r.log.Last().Index {
		if r.background.requested != r.log.Last().Index {
			r.requestFlush()
		}
		return false
	}
	return r.writer.drained()
}

// acknowledge tells the leader how far the logs are equal, by stepping an empty append of the leader's. The leader
// would otherwise continue at the match index from before the power cut, which it may have compacted.
func (c *logCopy) acknowledge() {
	r := c.r
	if r.raft.term != c.term || r.raft.leader() != c.source.Replica {
		return
	}
	m := newMessage(raftpb.MsgApp, c.source.Replica, r.rid, c.term)
	m.Index, m.LogTerm = new(uint64(c.target.Index)), new(uint64(c.target.Term))
	r.raft.step(m)
}
