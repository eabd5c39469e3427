package raftstore

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
	"weida/wal"
)

// A replica whose log may have lost acknowledged entries is recovering. To the others it is down: it sends no Raft
// message and steps none. It first finds a log that has every entry which it may have acknowledged, and copies that.
//
//	ask ─▶ reports ─┬─ a leader, confirmed after the ask ──┬─▶ pull ─▶ entries, bodies, snapshot ─▶ flush ─▶ end
//	  ▲             └─ all voters: the best of their logs ─┘     │
//	  └──────────────── the source is gone, or a reporter has restarted
//
// docs/internals/design.md has the argument.

const (
	// askTicksMax is the longest pause between two asks. The pause doubles from askTicksMin.
	askTicksMin = 2
	askTicksMax = 10
	// leaderWaitTimeouts is for how many election timeouts a replica waits for a leader, if the others can elect one.
	leaderWaitTimeouts = 3
)

// recoveryEnv is what a recovery and its logCopy work with. Only the shard goroutine uses it. A parameter named now is
// the replica's tick count.
type recoveryEnv struct {
	*groupEnv
	state      *groupState
	flushes    *flushTracker
	applied    *wal.Mark
	raft       *raftNode
	writer     *logWriter
	sender     *sender
	members    *membership
	lead       *leadership
	gate       *gate
	bodies     *bodyReplicator
	divergence *divergenceCheck
	ready      func() // handles raft's Readys
}

// recovering is the state of a recovering replica.
type recovering struct {
	*recoveryEnv

	// of the current attempt
	nonce    uint64     // is never 0
	since    int64      // tick at which the attempt began
	reports  logReports // is never empty
	askAt    int64      // tick of the next ask
	askPause int64      // is between askTicksMin and askTicksMax
	waiting  []NodeID   // Recovering.WaitingFor; is nil once a log is chosen
	copy     *logCopy   // is nil until a log is chosen
	stored   bool       // the copy is flushed, and the hard state without the flag is being written

	// leader is the last replica that has sent appends or heartbeats. No known configuration may name it.
	leader     Member
	leaderTerm Term
}

// beginRecovering makes a replica recovering. It is called before raft has sent anything.
func beginRecovering(e *recoveryEnv) *recovering {
	e.writer.hard.flag.beginRecovering()
	c := &recovering{recoveryEnv: e}
	c.restart(0)
	c.report(Event{Kind: RecoveryBegan})
	return c
}

// restart begins an attempt. What was copied stays in the log.
func (c *recovering) restart(now int64) {
	c.nonce, c.since = randomID(), now
	c.reports, c.copy = logReports{{node: c.members.node}}, nil
	c.askAt, c.askPause = now, askTicksMin
	c.gate.drop()
	c.gate.resent = 0
	c.lead.hidden = true
}

// due reports whether the recovery needs a round at this tick. c may be nil.
func (c *recovering) due(now int64) bool { return c != nil && (c.copy != nil || now >= c.askAt) }

// copying reports whether a log has been chosen. c may be nil.
func (c *recovering) copying() bool { return c != nil && c.copy != nil }

// askBy makes the next ask due at a tick, unless it is due earlier.
func (c *recovering) askBy(tick int64) { c.askAt, c.askPause = min(c.askAt, tick), askTicksMin }

// asked notes that another recovering replica is running, which may have missed the last ask.
func (c *recovering) asked(by ReplicaID, now int64) {
	if c.reports[1:].of(by) == nil {
		c.askBy(now + 1)
	}
}

// observe takes what a recovering replica can use of a Raft message, a notice or a refusal. It reports whether the
// sender is a candidate that must be told which configuration is applied here.
func (c *recovering) observe(in *inboundMessage, now int64) (tellKnown bool) {
	switch m, q := in.m, in.notice; {
	case c.stored:
	case in.refused != 0:
		if c.copy != nil && c.copy.source.Node == in.from {
			c.restart(now)
		}
	case m == nil:
		known := wal.Mark{Term: q.Term, Index: q.Commit}
		if q.Known && c.copy != nil && q.From == c.copy.source.Replica && c.members.checkAddress(q.To, q.From, in.from) &&
			c.divergence.knownDiverges(q.From, known, *c.applied) {
			c.state.halt(ErrDiverged)
		}
	case m.GetType() == raftpb.MsgPreVote, m.GetType() == raftpb.MsgVote:
		// A former voter recovers only from a leader. A candidate that has missed the end of the change would wait for
		// its vote for ever.
		return !c.members.conf.votes(c.members.self) && c.members.checkMessage(m, in.from)
	case m.GetType() != raftpb.MsgApp && m.GetType() != raftpb.MsgHeartbeat, Term(m.GetTerm()) <= c.leaderTerm:
	case c.members.checkMessage(m, in.from):
		c.leader, c.leaderTerm = Member{Replica: ReplicaID(m.GetFrom()), Node: in.from}, Term(m.GetTerm())
		c.askBy(now)
	}
	return false
}

// receiveResponse handles the response to an ask or a pull of the current attempt. It returns the append that
// the replica must offer to its gate, or nil. c may be nil.
func (c *recovering) receiveResponse(in *inboundMessage, now int64) *raftpb.Message {
	if c == nil {
		return nil
	}
	f, state := in.recovering, c.host.stateOf(in.from)
	switch {
	case f.Nonce != c.nonce, c.stored, state.epoch != in.epoch && !off.recoverFence:
	case c.copy != nil:
		if f.Kind != codec.RecoveryReport && f.From == c.copy.source.Replica {
			return c.copy.receive(f, now)
		}
	case f.Kind != codec.RecoveryReport:
	case f.Confirmed && (f.Term >= c.raft.term || off.recoverConfirm):
		c.reports = append(c.reports[:1], logReport{f, in.from, state.incarnation})
		c.beginCopy(&logCopy{source: Member{Replica: f.From, Node: in.from}, target: f.Last, term: f.Term, leads: true}, now)
	default:
		report := logReport{f, in.from, state.incarnation}
		if old := c.reports[1:].of(f.From); old != nil {
			*old = report
		} else {
			c.reports = append(c.reports, report)
		}
	}
	return nil
}

// takesSnapshot reports whether a received snapshot may be installed, and if so prepares raft for it. A recovering
// replica takes only those of its source. c may be nil.
func (c *recovering) takesSnapshot(s *transfer.Snapshot) bool {
	if c == nil {
		return true
	}
	if c.copy == nil || c.stored || c.copy.source != (Member{Replica: s.Sender, Node: s.Node}) {
		return false
	}
	c.copy.follow(s.Term)
	s.Term = c.raft.term // the source is not stale, whatever its term
	return true
}

// step advances the recovery as far as this round can, and reports whether its end is durable.
func (c *recovering) step(now int64) (done bool) {
	if c.stored {
		return c.writer.hard.durable() && !c.writer.hard.flag.stale
	}
	if c.dropRestarted() && c.copy != nil || c.copy != nil && c.copy.failed(now) {
		c.restart(now)
	}
	if c.copy == nil {
		c.choose(now)
	}
	if c.copy != nil && !c.state.halted() && c.copy.step(now) {
		c.store()
	}
	return false
}

// dropRestarted forgets the reports of nodes that have restarted since, and reports whether there were any.
func (c *recovering) dropRestarted() bool {
	kept := slices.DeleteFunc(c.reports[1:], func(p logReport) bool {
		return c.host.stateOf(p.node).incarnation != p.incarnation && !off.recoverFence
	})
	dropped := 1+len(kept) < len(c.reports)
	c.reports = c.reports[:1+len(kept)]
	return dropped
}

// choose begins to copy the best log if that is known and no leader is to be expected. Otherwise it asks when due.
func (c *recovering) choose(now int64) {
	c.reports[0].Recovery = c.sender.logReport(true)
	s := c.reports.survey()
	c.waiting = nil
	for _, m := range s.missing {
		c.waiting = append(c.waiting, m.Node)
	}
	slices.Sort(c.waiting)
	leaderExpected := !s.leaderless && now-c.since < leaderWaitTimeouts*int64(c.host.o.ElectionTicks)
	if !s.complete || !s.votes(c.members.self) || leaderExpected || c.writer.holding() {
		c.ask(s.voters, now)
		return
	}
	best := &logCopy{source: Member{Replica: s.best.From, Node: s.best.node}, target: s.best.Last, term: s.term}
	if s.mayHaveLost && !off.lossJump {
		best.endTerm = s.best.Last.Term + LossTerms
	}
	c.beginCopy(best, now)
}

// ask asks the voters and the last known leader for their reports, if the pause is over.
func (c *recovering) ask(voters []Member, now int64) {
	if now < c.askAt {
		return
	}
	c.askAt, c.askPause = now+c.askPause, min(2*c.askPause, askTicksMax)
	f := &codec.Recovery{Kind: codec.RecoveryAsk, Nonce: c.nonce}
	for _, m := range voters[:min(len(voters), codec.RecoveryNodesMax)] {
		f.Nodes = append(f.Nodes, codec.NodeIncarnation{Node: m.Node})
	}
	if c.leader.Replica != 0 && !slices.Contains(voters, c.leader) {
		voters = append(slices.Clip(voters), c.leader)
	}
	for _, m := range voters {
		if _, up := c.host.epochOf(m.Node); up {
			f.To = m.Replica
			c.sender.sendRecovery(m.Node, f)
		}
	}
}

func (c *recovering) beginCopy(from *logCopy, now int64) {
	c.copy, c.waiting = from, nil
	from.begin(c.recoveryEnv, c.nonce, now)
}

// store has the new term and the cleared flag stored, in one write.
func (c *recovering) store() {
	from := c.copy
	c.gate.drop()
	if !from.leads {
		self := c.members.self
		c.raft.step(newMessage(raftpb.MsgForgetLeader, self, self, max(c.raft.term, from.term, from.endTerm)))
	}
	c.ready()
	c.writer.hard.flag.endRecovery()
	c.stored = true
}

// end makes the replica take part again.
func (c *recovering) end() {
	c.gate.resent = 0
	c.lead.hidden = false
	event := Event{Kind: RecoveredFromBestLog, Index: c.copy.target.Index, Node: c.copy.source.Node}
	if c.copy.leads {
		event.Kind = RecoveredFromLeader
		c.copy.acknowledge()
	}
	c.report(event)
}

// status returns Replication.Recovering. c may be nil.
func (c *recovering) status(now int64) *Recovering {
	if c == nil {
		return nil
	}
	s := &Recovering{WaitingFor: c.waiting, Ticks: now}
	if c.copy != nil {
		s.Source = c.copy.source.Node
	}
	return s
}
