package raftstore

import (
	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/base"
)

// A node with many groups links to its peers before it has opened them all. It announces that with a bit beside the
// state of its disk. Idle groups treat such a node as down: they neither campaign with it nor stay awake for it. Only
// groups that are in use therefore send it messages, and it opens those first.
//
// The node also reports that it is not ready, so that a rolling restart does not stop the next node too early.

// openingChanged is announced in place of a peer that has begun or ended opening its groups. If the peer itself were
// announced, the followers of its leaders would forget them.
const openingChanged NodeID = 0

// BeginOpening says that this node has groups left to open. Until end is called, the host calls wanted with each group
// that is not open and for which a peer sends a message. wanted must not block, and may be nil.
func (h *Host) BeginOpening(wanted func(GroupID)) (end func()) {
	h.setOpening(&wanted)
	return func() { h.setOpening(nil) }
}

func (h *Host) setOpening(wanted *func(GroupID)) {
	h.wanted.Store(wanted)
	h.announceChange(h.o.Node)
	h.announceState()
}

// announceState tells all peers this node's state now.
func (h *Host) announceState() {
	h.disk.mu.Lock()
	h.disk.changed = true
	h.disk.mu.Unlock()
	h.sendBeats(false)
}

// want reports a message for a group that is not open. It returns true if HostOptions.Wanted does.
func (h *Host) want(g GroupID) bool {
	if wanted := h.wanted.Load(); wanted != nil && *wanted != nil {
		(*wanted)(g)
	}
	return h.o.Wanted != nil && h.o.Wanted(g)
}

// keepCampaign keeps a frame for a group that is about to open, if it is a pre-vote or a request to campaign. The
// sender would repeat it only after a tick or two, and a client may be waiting.
func (h *Host) keepCampaign(from NodeID, epoch uint64, f Frame) {
	in := inboundMessage{from: from, epoch: epoch}
	if in.parse(f.Data) != nil || in.m == nil || (in.m.GetType() != raftpb.MsgPreVote && !isCampaignRequest(in.m)) {
		return
	}
	h.mu.Lock()
	h.campaigns[f.Group] = in
	h.mu.Unlock()
	h.passCampaign(f.Group) // the group may have opened meanwhile
}

// passCampaign gives an open replica the message that was kept for it.
func (h *Host) passCampaign(g GroupID) {
	h.mu.Lock()
	in, kept := h.campaigns[g]
	r, open := h.groups[g].(*replica)
	if open {
		delete(h.campaigns, g)
	}
	h.mu.Unlock()
	if kept && open && r.received.put(in) {
		r.handle.enqueueFor(workMessages)
	}
}

// opening implements nodeView.
func (h *Host) opening(n NodeID) bool {
	if n == h.o.Node {
		return h.wanted.Load() != nil
	}
	return h.stateOf(n).openingUntil != 0
}

// receiveOpening records whether a node announces that it is opening its groups.
func (h *Host) receiveOpening(n NodeID, state DiskState) {
	opening := state&base.NodeOpening != 0
	if !opening && !h.opening(n) {
		return
	}
	now := h.clock.Load()
	h.nodes.mu.Lock()
	s := h.nodes.list[n]
	changed := s != nil && s.up && opening != (s.openingUntil != 0)
	switch {
	case s == nil || !s.up:
	case opening:
		s.openingUntil = now + diskExpireTicks
	default:
		s.openingUntil, s.electingUntil = 0, now+int64(h.o.ElectionTicks)
	}
	h.nodes.mu.Unlock()
	if !changed {
		return
	}
	h.announceChange(openingChanged)
	if !opening {
		h.o.Event(Event{Kind: NodeOpened, Node: n})
	}
}

// expireOpening ends the announcements that were not repeated, because the last one may have been lost.
func (h *Host) expireOpening() {
	for _, n := range h.nodesUp() {
		if until := h.stateOf(n).openingUntil; until != 0 && until < h.clock.Load() {
			h.receiveOpening(n, 0)
		}
	}
}

// yieldCheckpoint postpones a checkpoint that is due while other groups wait to open, to elect or to catch up. They
// need the same workers and flush rounds. The checkpoint yields only until it is paid off.
func (t *taskRunner) yieldCheckpoint(now int64) {
	c, h := &t.checkpoint, t.host
	if c.reached(now) && now < c.paidOff && (h.opening(h.o.Node) || h.elections.exhausted() || h.catchUps.exhausted()) {
		c.due = t.shard.checkpoints.next(now)
	}
}
