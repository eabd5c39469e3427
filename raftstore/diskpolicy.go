package raftstore

import (
	"fmt"
	"sync/atomic"

	"weida/raftstore/internal/base"
)

const (
	// transferRetryTimeouts is after how many election timeouts a leader repeats a transfer. Raft gives up after one.
	transferRetryTimeouts = 2
	// hungTimeouts is after how many election timeouts an unfinished flush counts as worse than a slow disk.
	hungTimeouts = 5
)

// OverdueTicks is how long an entry waits at a leader whose voters are out of space before Machine.Overdue is told.
// Space is usually freed within that time.
const OverdueTicks = 50

// diskPolicy decides what a leader does about full and slow disks. The leader transfers its leadership to a voter with
// a better disk, and refuses messages that too few voters could store.
type diskPolicy struct {
	*groupEnv
	state    *groupState
	marks    *Marks
	raft     *raftNode
	writer   *logWriter
	peers    *peers
	lead     *leadership
	quiescer *quiescer
	// acquireSlot reports whether a transfer may begin now. Otherwise the group gets a round when it may.
	acquireSlot func() bool

	transferAt int64 // tick at which the last transfer began; 0 if another may begin
	// noSpaceErr is why the leader refuses messages, or nil. Any goroutine may read it.
	noSpaceErr atomic.Pointer[error]
	// watched is the last index that was written and not committed at the tick watchedAt; 0 for none.
	watched   Index
	watchedAt int64
}

// spaceCount counts a group's voters.
type spaceCount struct {
	voters int
	self   int // 1 if this replica votes
	free   int // others that are up and have free space
	full   int // others that have none
}

// check returns an error if full disks leave no majority that could store a message.
func (c spaceCount) check() error {
	if c.full == 0 || c.free+c.self > c.voters/2 {
		return nil
	}
	return fmt.Errorf("%d of %d voters have no free space, and the others are too few: %w", c.full, c.voters, ErrDiskFull)
}

// leaderDisk describes the leader's own disk.
type leaderDisk struct {
	state     DiskState
	exhausted bool // it has refused a write, so not even commands fit
	stalled   bool // a flush has taken longer than an election timeout
	hung      bool // a flush has taken hungTimeouts longer than two of the node's other flushes
}

// mayTransfer reports whether the pause after the last transfer is over. Losing the leadership ends the pause, because
// a successor that does not know of this node's disk yet may give the leadership back.
func (p *diskPolicy) mayTransfer(leader bool, now, election int64) bool {
	if !leader || now-p.transferAt >= transferRetryTimeouts*election {
		p.transferAt = 0
	}
	return leader && p.transferAt == 0
}

// choose returns the voter that is to take over, or 0. best is the best voter that the leader replicates to. ahead is
// the best of those that hold entries which the leader does not.
//
// The leader stays unless best has a better disk, or the leader's node is stopping and best's is not.
// A full leader that can still write commands also stays if the other voters with free space are no majority, because
// the next leader could not take messages either.
//
// A leader whose flush has stalled applies nothing, while its heartbeats prevent an election, so it transfers to ahead.
// If that disk is slow too, the flush must be hung: otherwise slow nodes would pass the leadership on at every flush.
func (p *diskPolicy) choose(own leaderDisk, space spaceCount, best, ahead transferee, now int64) (to ReplicaID) {
	helps := best.disk&DiskSlow < own.state&DiskSlow || own.exhausted || space.free > space.voters/2 ||
		off.fullLeaderStays
	switch {
	case best.id != 0 && best.disk < own.state && (helps || best.disk < own.state&base.NodeStopping):
		to = best.id
	case own.stalled && ahead.disk <= max(own.state, DiskSlow) && (ahead.disk&DiskSlow == 0 || own.hung):
		to = ahead.id
	}
	if to != 0 {
		p.transferAt = max(now, 1)
	}
	return to
}

// refusal returns why the leader refuses messages, or nil. Any goroutine may call it.
func (p *diskPolicy) refusal() error {
	if why := p.noSpaceErr.Load(); why != nil {
		return *why
	}
	return nil
}

// setRefusal begins or ends the refusal of messages. The first reason stays until it ends.
func (p *diskPolicy) setRefusal(g GroupID, why error) {
	switch refusing := p.refusal() != nil; {
	case why != nil && !refusing:
		p.noSpaceErr.Store(new(groupError(g, why)))
	case why == nil && refusing:
		p.noSpaceErr.Store(nil)
	}
}

// overdue returns the last index that has been uncommitted for OverdueTicks while messages were refused, or 0.
func (p *diskPolicy) overdue(commit, written Index, now int64) (last Index) {
	if p.refusal() == nil || commit >= written {
		p.watched = 0
		return 0
	}
	if p.watched > commit {
		if now-p.watchedAt < OverdueTicks || off.overdue {
			return 0
		}
		last = p.watched
	}
	p.watched, p.watchedAt = written, now
	return last
}

// concerned reports whether a disk is degraded, or a refusal or a transfer has yet to end.
func (p *diskPolicy) concerned() bool {
	return p.host.anyDiskDegraded() || p.state.noSpaceErr != nil || p.transferAt != 0
}

// flushed is called for a response that has waited some ticks for its flush.
func (p *diskPolicy) flushed(ticks int64) {
	if ticks > p.peers.election/2 {
		p.host.monitor.addSlowFlush(min(ticks, hungTimeouts*p.peers.election), p.host.clock.Load())
	}
}

// acknowledged is called when a follower on node n has acknowledged an append that was sent some ticks ago.
func (p *diskPolicy) acknowledged(n NodeID, ticks, now int64) {
	long := p.peers.election / 2
	if ticks > long && p.writer.responses.stalled(now-long) {
		p.host.monitor.addSlowPeer(n, p.host.clock.Load())
	}
}

// transferIfDegraded transfers the leadership if this node's disk is degraded and choose finds a transferee.
func (p *diskPolicy) transferIfDegraded(now int64) {
	election, responses := p.peers.election, &p.writer.responses
	if responses.stalled(now - election*2/3) {
		p.host.monitor.late.Store(true)
	}
	if !p.mayTransfer(p.raft.isLeader(), now, election) || p.state.halted() {
		return
	}
	own := leaderDisk{
		state:   p.host.DiskOf(p.host.o.Node),
		stalled: p.lead.active() && responses.stalled(now-election) && !off.stallTransfer,
	}
	if !own.stalled && (own.state == 0 || off.degradedTransfer) || p.raft.transferring() {
		return
	}
	own.exhausted = p.host.disk.isExhausted()
	own.hung = own.stalled && responses.stalled(now-hungTimeouts*election-2*p.host.monitor.slowFlush(p.host.clock.Load()))
	best := p.peers.bestTransferee(now, replicating)
	ahead := p.peers.bestTransferee(now, func(pr memberProgress) bool {
		return replicating(pr) && pr.match > p.writer.heldIndex(p.marks)
	})
	switch to := p.choose(own, p.peers.countSpace(), best, ahead, now); {
	case to == 0:
	case !p.acquireSlot():
		p.transferAt = 0
	default:
		p.quiescer.wake()
		p.raft.transferLeadership(to)
	}
}

// checkFreeSpace decides whether the leader takes messages, and tells the machine of entries that are overdue.
func (p *diskPolicy) checkFreeSpace(now int64) {
	var why error
	if p.raft.isLeader() && !off.noSpace && p.host.anyDiskDegraded() {
		why = p.peers.countSpace().check()
		if p.host.disk.isLow() {
			// The disk may have turned low since this round called transferIfDegraded.
			if p.transferIfDegraded(now); !p.raft.transferring() {
				why = ErrDiskFull
			}
		}
	}
	p.setRefusal(p.id, why)
	p.state.noSpaceErr = p.refusal()
	last := p.overdue(p.raft.commit, p.log.Last().Index, now)
	if last == 0 {
		return
	}
	c := p.peers.countSpace()
	if p.host.disk.isLow() {
		c.full++
	}
	// These entries are written and may still be committed, so the error must not wrap ErrDiskFull.
	p.machine.Overdue(last, groupError(p.id, fmt.Errorf("%d of %d voters have no free space: %w", c.full, c.voters,
		ErrUncommitted)))
}
