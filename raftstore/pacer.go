package raftstore

import (
	"cmp"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/segment"
)

// A leader sends inline bodies unrequested, so it must not send more than a follower can hold. Two limits apply to each
// follower: the group's window, which is what the follower has not acknowledged, and the backlog of the shard's payload
// stream (payloadlink.go). Proposals with inline bodies wait in the inbox while the uncommitted bodies fill a window.
//
//	follower                                     proposals    its bodies
//	within both limits                           go on        are sent
//	at a limit                                   wait
//	at a limit, and much slower than a majority  go on        are skipped; it requests them
//	more than two windows behind                 go on        are skipped; it requests them
//	down                                         go on
//
// The window protects the follower's memory, and windowBudget does so over all groups. The backlog protects the
// leader's send buffer. Bodies arrive in the order of the log, so a follower knows which ones were skipped. Once it is
// within a window again, the leader resumes sending.

const (
	// windowMax is a group's window, in the units of pacingCost. With one more entry it fits a follower's event queue,
	// staging area and gate.
	windowMax = 4<<20 - segment.MediumBatchMax
	// windowMin is the window while the node's windowBudget is used up. With one more entry it fits what a follower
	// grants to each replica regardless of its own budget.
	windowMin = segment.BatchMax
	// bodyCost is what a body costs apart from its bytes. It limits the number of bodies in a window.
	bodyCost = 640
)

// pacingCost returns what the inline bodies of a proposal take of a window. A command counts three times, because the
// gate holds only a third of a window in entries.
func pacingCost(items []Item) (cost int64) {
	for i := range items {
		if it := &items[i]; it.HasBody && it.Large == nil {
			cost += int64(len(it.Inline) + 3*len(it.Command) + bodyCost)
		}
	}
	return cost
}

// windowBudget limits what the leaders of a node have in flight together, so that they stay within a follower's
// HostOptions.RoomBytes. It is safe for concurrent use.
type windowBudget struct {
	limit int64
	used  atomic.Int64
}

// window returns the present window of a group that uses own of the budget.
func (b *windowBudget) window(own int64) int64 {
	return min(max(b.limit-b.used.Load()+own, windowMin), windowMax)
}

// pacer decides when a leader may propose inline bodies, and sends them. Only the shard uses it.
type pacer struct {
	group   GroupID
	host    *Host
	members *membership
	out     *outbox
	turn    linkWaiter

	history   costHistory
	followers []pacedFollower
	rate      commitRate
	yielding  yieldingWindow
	committed int64 // the part of history.total that rate has counted
	charged   int64 // to the host's windowBudget
	sampledAt int64 // the last tick in which admits was called
	waiting   bool  // admits returned false in this round
}

// pacedFollower is what a pacer knows of another node in the current term.
type pacedFollower struct {
	node  NodeID
	match Index
	delay delayScore // of its window
}

func (p *pacer) follower(n NodeID) *pacedFollower {
	for i := range p.followers {
		if p.followers[i].node == n {
			return &p.followers[i]
		}
	}
	p.followers = append(p.followers, pacedFollower{node: n})
	return &p.followers[len(p.followers)-1]
}

// responded takes a follower's response to the leader of a term.
func (p *pacer) responded(from NodeID, m *raftpb.Message, term Term) {
	if m.GetType() == raftpb.MsgAppResp && !m.GetReject() && Term(m.GetTerm()) == term {
		f := p.follower(from)
		f.match = max(f.match, Index(m.GetIndex()))
	}
}

// lag returns the cost that a follower has not acknowledged. It reports false if the follower is down or too far behind
// to be waited for.
func (p *pacer) lag(f *pacedFollower, link *payloadLink) (cost int64, near bool) {
	cost, known := p.history.after(f.match)
	return cost, known && link.up
}

// admitted returns the pending proposals from which the next entry may be made: all, or those before the first inline
// body. If there are none, an acknowledgement, a turn on a link or a tick brings the group's next round.
func (p *pacer) admitted(pending []proposal, commit Index) []proposal {
	first := slices.IndexFunc(pending, func(q proposal) bool { return pacingCost(q.batch.Items) > 0 })
	if first < 0 || !p.yields(pending[first].batch, commit) && p.admits(commit) {
		return pending
	}
	return pending[:first]
}

// admits reports whether one more entry with inline bodies may be made.
func (p *pacer) admits(commit Index) bool {
	now, window := p.host.clock.Load(), p.host.windows.window(p.charged)
	uncommitted, _ := p.history.after(commit)
	sample := now != p.sampledAt
	p.sampledAt, p.waiting = now, uncommitted >= window
	p.members.otherNodes(func(n NodeID) {
		f, link := p.follower(n), p.out.link(p.host, n)
		lag, near := p.lag(f, link)
		switch {
		case !near, link.slow:
		case lag >= window:
			if sample && p.majorityIdle(window, false) {
				f.delay.add(now, &p.rate)
			}
			p.waiting = p.waiting || !f.delay.exceeded(now)
		case !link.hasSpace(&p.turn):
			if sample && p.majorityIdle(window, true) {
				link.delayed(now)
			}
			p.waiting = p.waiting || !link.slow
			link.await(&p.turn)
		}
	})
	return !p.waiting
}

// majorityIdle reports whether a majority of the voters has at most a quarter of a window to do. With links, the same
// must hold for their payload streams.
func (p *pacer) majorityIdle(window int64, links bool) bool {
	voters, idle := 0, 0
	for _, m := range p.members.conf.members {
		if m.Learner {
			continue
		}
		if voters++; m.Node == p.members.node {
			idle++
			continue
		}
		link := p.out.link(p.host, m.Node)
		if lag, near := p.lag(p.follower(m.Node), link); near && lag <= window/4 && (!links || link.idle()) {
			idle++
		}
	}
	return idle > voters/2
}

// sendBodies sends the inline bodies of a written entry to every follower that can hold them. Any other follower is
// told that the last body is absent, so that it requests all of them at once.
func (p *pacer) sendBodies(index Index, list []proposal) {
	cost := int64(0)
	for _, q := range list {
		cost += pacingCost(q.batch.Items)
	}
	if cost == 0 {
		return
	}
	frames, last, size := p.out.encodeBodies(p.group, list)
	p.members.otherNodes(func(n NodeID) {
		link, to := p.out.link(p.host, n), p.out.to(n)
		if lag, known := p.history.after(p.follower(n).match); known && lag < windowMax && link.takes() {
			to.payload = append(to.payload, frames...)
			link.sent(size - omitKept(to.payload[len(to.payload)-len(frames):], list, n))
		} else {
			to.payload = append(to.payload, Frame{Group: p.group, Data: codec.EncodeAbsent([]BodyRef{last})})
		}
	})
	p.turn.granted = nil
	p.history.add(index, cost)
	p.charge(min(p.charged+cost, windowMax))
}

// beginRound counts what was committed, forgets the entries that no follower needs, and returns their share of the
// budget.
func (p *pacer) beginRound(commit Index) {
	if p.waiting = false; len(p.history.entries) == 0 {
		return
	}
	now, done := p.host.clock.Load(), commit
	inFlight, _ := p.history.after(commit)
	newly := p.history.total - inFlight - p.committed
	p.committed += newly
	p.rate.add(now, newly)
	p.members.otherNodes(func(n NodeID) {
		f, link := p.follower(n), p.out.link(p.host, n)
		if link.rate.add(now, newly); link.up {
			done = min(done, f.match)
		}
		if lag, near := p.lag(f, link); near && !link.slow && !f.delay.exceeded(now) {
			inFlight = max(inFlight, lag)
		}
	})
	p.history.trim(done, commit)
	p.charge(min(inFlight, windowMax))
}

func (p *pacer) charge(cost int64) {
	if cost != p.charged {
		p.host.windows.used.Add(cost - p.charged)
		p.charged = cost
	}
}

// reset ends a leadership.
func (p *pacer) reset() {
	p.charge(0)
	p.turn.leave()
	p.history, p.committed, p.followers, p.waiting = costHistory{}, 0, nil, false
	p.yielding = yieldingWindow{}
}

// shrink frees idle memory.
func (p *pacer) shrink() {
	if len(p.history.entries) == 0 {
		p.history.entries = nil
	}
}

// costHistory holds the cost of a leader's latest entries with inline bodies.
type costHistory struct {
	entries []entryStart // by index
	total   int64        // cost of all entries of this leadership
	trimmed Index        // the last entry that was removed
}

// entryStart is the total cost before an entry.
type entryStart struct {
	index Index
	start int64
}

func (h *costHistory) add(index Index, cost int64) {
	h.entries = append(h.entries, entryStart{index, h.total})
	h.total += cost
}

// after returns the cost of the entries after an index. It reports false if some of them were removed.
func (h *costHistory) after(index Index) (cost int64, known bool) {
	i, _ := slices.BinarySearchFunc(h.entries, index+1, func(e entryStart, i Index) int {
		return cmp.Compare(e.index, i)
	})
	if i < len(h.entries) {
		cost = h.total - h.entries[i].start
	}
	return cost, index >= h.trimmed
}

// trim removes the entries up to done, and the committed ones that lie more than two windows back.
func (h *costHistory) trim(done, commit Index) {
	n := 0
	for _, e := range h.entries {
		if e.index > commit || e.index > done && h.total-e.start <= 2*windowMax {
			break
		}
		h.trimmed = e.index
		n++
	}
	if n == len(h.entries) {
		h.entries = h.entries[:0]
	} else {
		h.entries = h.entries[n:]
	}
}
