package raftstore

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/staging"
	"weida/segment"
	"weida/wal"
)

const (
	// gateAppendsMax and gateBytesMax bound the appends that wait, and gateTicksMax how long they wait without
	// progress.
	gateAppendsMax = 2 * inflightMessages
	gateBytesMax   = 2 * inflightBytes  // it fits what a leader sends ahead, with the heads of the entries
	gateTicksMax   = 5 * ticksPerSecond // a leader under load needs seconds to answer a request for bodies
	// gatesBytesMax is the budget of all gates of a node. Each gate may hold about a megabyte regardless.
	gatesBytesMax = 32 << 20
	// gateClaimBytes bounds the entries whose bodies are claimed at a time, by entryCost.
	gateClaimBytes = 2 << 20
)

// gate keeps from raft the appends that a follower cannot store yet. An append is stepped only when every body that its
// entries name has arrived and disk space is reserved for it. Until then it waits for a bounded time, and is then
// dropped as if the network had lost it. All other messages pass: to hold back heartbeats, votes or responses would
// block the group.
type gate struct {
	staged  *staging.Area
	budget  *staging.Budget // counts bytes
	waiting []gatedAppend   // in order of arrival
	bytes   int             // of the entries in waiting
	now     int             // ticks
	movedAt int             // tick at which a waiting entry was last admitted
	claimed gateClaim
	through uint64 // the last entry whose bodies were claimed in this tick
	resent  Index  // a recovering replica gets the entries up to here without their bodies
}

// gateClaim is the state of a gate at the last claim of the waiting entries' bodies.
type gateClaim struct {
	tick, appends int
	first         uint64 // index before the first waiting entry
}

type gatedAppend struct {
	m     *raftpb.Message
	since int // tick
}

// admitFunc steps as much of an append as can be stored. It returns the cost in bytes, and the rest or nil.
type admitFunc func(*raftpb.Message) (cost int, rest *raftpb.Message)

// offer admits an append, unless earlier ones wait, and queues what is left of it.
func (g *gate) offer(m *raftpb.Message, admit admitFunc) (cost int) {
	if len(g.waiting) > 0 && g.waiting[0].m.GetTerm() <= m.GetTerm() && senderOf(g.waiting[0].m) != senderOf(m) {
		g.drop()
	}
	if len(g.waiting) == 0 {
		cost, m = admit(m)
	}
	size := messageSize(m)
	fits := g.bytes+size <= gateBytesMax && g.budget.Fits(int64(g.bytes), int64(size))
	if m != nil && len(g.waiting) < gateAppendsMax && (g.bytes == 0 || fits) {
		g.waiting = append(g.waiting, gatedAppend{m, g.now})
		g.count(size)
	}
	return cost
}

// retry admits the waiting appends in order, and drops those that have waited too long.
func (g *gate) retry(admit admitFunc) (cost int) {
	for len(g.waiting) > 0 {
		n, rest := admit(g.waiting[0].m)
		if cost += n; len(g.waiting) == 0 { // admit halted the replica, which cleared the gate
			return cost
		}
		if n > 0 {
			g.movedAt = g.now
		}
		if rest != nil {
			g.count(messageSize(rest) - messageSize(g.waiting[0].m))
			g.waiting[0].m = rest
			break
		}
		g.shift()
	}
	for len(g.waiting) > 0 && g.now-max(g.waiting[0].since, g.movedAt) > gateTicksMax {
		g.shift()
	}
	return cost
}

// claimAhead claims the bodies of the waiting entries, so that those that are missing are requested together. It
// reports whether the follower is behind, and so must request bodies without waiting for a tick.
func (g *gate) claimAhead(log *wal.Log) (behind bool) {
	if len(g.waiting) == 0 {
		return false
	}
	behind = g.staged.Behind()
	state := gateClaim{tick: g.now, appends: len(g.waiting), first: g.waiting[0].m.GetIndex()}
	if state == g.claimed || !behind && state.tick == g.claimed.tick {
		return behind
	}
	if state.tick != g.claimed.tick {
		g.through = 0 // a claim must be repeated
	}
	g.claimed = state
	size := int64(0)
	for _, a := range g.waiting {
		for _, e := range a.m.GetEntries() {
			if hasEntry(log, e) {
				continue
			}
			if e.GetIndex() > g.through {
				g.hasBodies(e, Index(a.m.GetCommit()))
				if g.staged.Full() {
					return behind // the next call goes on with this entry
				}
				g.through = e.GetIndex()
			}
			if size += entryCost(e); size >= gateClaimBytes {
				return behind
			}
		}
	}
	return behind
}

// storable returns how many entries of m have all their bodies and fit into one write, and the size of that write.
// It claims the bodies of the first entry that lacks some.
func (g *gate) storable(log *wal.Log, m *raftpb.Message) (n int, size int64) {
	size = segment.BatchOverhead + segment.SizeOf(8)
	for _, e := range m.GetEntries() {
		one := int64(0)
		if !hasEntry(log, e) {
			if !g.hasBodies(e, Index(m.GetCommit())) {
				break
			}
			one = entryCost(e)
		}
		if n > 0 && size+one > segment.BatchMax {
			break
		}
		n++
		size += one
	}
	return n, size
}

// hasBodies reports whether every body that an entry names has arrived, and claims them. An entry that was committed
// when it was sent is a repetition, which comes without its bodies.
func (g *gate) hasBodies(e *raftpb.Entry, commit Index) bool {
	s := fromRaftEntry(e)
	g.staged.Resent(max(commit, g.resent))
	return off.gate || g.staged.Ready(&s)
}

func (g *gate) shift() {
	g.count(-messageSize(g.waiting[0].m))
	g.waiting[0] = gatedAppend{}
	if g.waiting = g.waiting[1:]; len(g.waiting) == 0 {
		g.waiting = nil
	}
}

func (g *gate) drop() {
	g.count(-g.bytes)
	g.waiting, g.through = nil, 0
}

// count notes that more bytes wait, or fewer.
func (g *gate) count(bytes int) {
	g.bytes += bytes
	g.budget.Add(int64(bytes))
}

// entries counts the entries that wait.
func (g *gate) entries() (n int) {
	for _, a := range g.waiting {
		n += len(a.m.GetEntries())
	}
	return n
}

// hasEntry reports whether the log holds an entry, or has compacted its index.
func hasEntry(log *wal.Log, e *raftpb.Entry) bool {
	i := Index(e.GetIndex())
	if i <= log.First()-1 {
		return true
	}
	if i > log.Last().Index {
		return false
	}
	t, err := log.Term(i)
	return err == nil && uint64(t) == e.GetTerm()
}

// entryCost is an upper bound on the bytes that an entry and its inline bodies take in the log.
func entryCost(e *raftpb.Entry) int64 {
	n := segment.SizeOf(24 + len(e.GetData()))
	if e.GetType() != raftpb.EntryNormal {
		return n
	}
	err := segment.EachCommit(e.GetData(), func(c segment.Commit) error {
		if !c.Large {
			n += segment.SizeOf(16 + int(c.Length))
		}
		return nil
	})
	if err != nil {
		panic(fmt.Sprintf("bug: raftstore: decode validated entry %d: %v", e.GetIndex(), err))
	}
	return n
}

// split cuts an append after its first n entries.
func split(m *raftpb.Message, n int) (head, tail *raftpb.Message) {
	list := m.GetEntries()
	if n == len(list) {
		return m, nil
	}
	last := list[n-1]
	head = cutAppend(m, m.GetIndex(), m.GetLogTerm(), list[:n:n])
	return head, cutAppend(m, last.GetIndex(), last.GetTerm(), list[n:])
}

// cutAppend returns a copy of an append with other entries, which follow the given index and term.
func cutAppend(m *raftpb.Message, index, term uint64, entries []*raftpb.Entry) *raftpb.Message {
	return &raftpb.Message{
		Type: m.Type, To: m.To, From: m.From, Term: m.Term, Commit: m.Commit,
		Index: new(index), LogTerm: new(term), Entries: entries,
	}
}

func messageSize(m *raftpb.Message) (n int) {
	for _, e := range m.GetEntries() {
		n += len(e.GetData()) + entryOverhead
	}
	return n
}
