package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// TestWrittenHistory is TestReplicaHistory and TestBodyHistory with written entries among the flushed ones. Any number
// of nodes is killed, but only a minority is without power or recovering at a time. Nothing that was applied is lost,
// there is no data-loss event, and a replica that was only killed needs no recovery.
func TestWrittenHistory(t *testing.T) {
	tier.Search(t)
	histories(t, 3, func(t *testing.T, seed uint64) { runWritten(t, seed, false) })
}

// TestBlackoutHistory is TestWrittenHistory in which any nodes lose power, also all at once. Every lost entry is a
// written one and follows a data-loss event, and the group continues once all nodes are back.
func TestBlackoutHistory(t *testing.T) {
	tier.Search(t)
	histories(t, 3, func(t *testing.T, seed uint64) { runWritten(t, seed, true) })
}

func runWritten(t *testing.T, seed uint64, blackouts bool) {
	n, long := 3+2*int(seed%2), seed%5 == 2
	o := HostOptions{
		Shards: 1 + int(seed%3), SnapshotBytes: 64 << 10 << (seed % 4),
		ParkTicks: []int{2, 10, 40}[seed/2%3], FlushTicks: []int{100, 3, 10}[seed/6%3],
	}
	acts := 1000
	if long {
		o.SnapshotBytes, o.TransferBytes, o.RoomBytes, acts = 150_000, 2<<20, 1<<20, 500
	}
	h := newHistory(newClusterWith(t, n, seed, o), n)
	h.written, h.power.mixed = true, true
	if !blackouts {
		h.power.minority = 1 + int(seed%4/3) // two of five in every other history of five
	}
	if long {
		h.harmBodies(false)
	}
	h.serveAll()
	for range acts + h.rng.IntN(acts) {
		if h.act(); h.rng.IntN(150) == 0 {
			h.crashMany()
		}
		if t.Failed() {
			return
		}
	}
	h.drop, h.cutStream = nil, nil
	h.heal()
	p := &h.power
	t.Logf("%d entries, %d proofs, %d recoveries, %d events, %d entries lost, %d replicas replaced", len(h.entries),
		h.proofs, p.recoveries, len(p.losses), p.lost, p.replaced)
}

// powerRecord is what a history knows of written entries and power cuts.
type powerRecord struct {
	mixed    bool // some proposals are not written ones
	minority int  // if not 0, the most nodes that are cut or recovering at a time

	writtenLines map[string]bool // the commands that were proposed as written
	written      map[Index]bool  // the applied entries that are written ones
	cut          map[*node]bool  // it lost power, and has not been seen to take part since
	losses       []loss

	cuts, recoveries, lost, replaced int
}

// gone reports whether a data-loss event has given up an entry.
func (p *powerRecord) gone(entry wal.Mark) bool {
	return slices.ContainsFunc(p.losses, func(l loss) bool { return l.covers(entry) })
}

// allWritten reports whether the commands are those of a written entry.
func (p *powerRecord) allWritten(lines []string) bool {
	return len(lines) > 0 && !slices.ContainsFunc(lines, func(line string) bool { return !p.writtenLines[line] })
}

// propose proposes items, and notes whether they may be lost in a blackout.
func (h *history) propose(m *kv, items ...Item) (uint64, error) {
	if h.power.mixed {
		m.written = h.rng.IntN(6) > 0
	}
	for _, it := range items {
		h.power.writtenLines[string(it.Command)] = m.written
	}
	return m.propose(items...)
}

func (c *cluster) recovering(nd *node) bool { return c.replication(nd).Recovering != nil }

// opened checks a replica that has just been opened, and watches its data-loss events.
func (h *history) opened(nd *node, m *kv) {
	if h.recovering(nd) {
		if h.power.recoveries++; !h.power.cut[nd] {
			h.t.Errorf("node %d is recovering, and has not lost power", nd.id)
		}
	}
	for _, l := range m.losses {
		h.noteLoss(l)
	}
	m.onLost = h.noteLoss
}

// noteLoss forgets the entries that a new data-loss event gives up. They must all be written ones.
func (h *history) noteLoss(l loss) {
	p := &h.power
	if slices.Contains(p.losses, l) {
		return
	}
	if p.losses = append(p.losses, l); p.minority > 0 || len(p.losses) > p.cuts {
		h.t.Errorf("the data-loss events %v after %d power cuts, of at most %d nodes", p.losses, p.cuts, p.minority)
	}
	for i, entry := range h.entries {
		if i <= l.After.Index {
			continue
		}
		if p.lost++; !p.written[i] {
			h.t.Errorf("the event %v gives up entry %d, which had to be flushed: %s", l, i, entry)
		}
		delete(h.entries, i)
	}
	for i, lines := range h.confirmed {
		if i <= l.After.Index {
			continue
		}
		if !p.allWritten(lines) {
			h.t.Errorf("the event %v gives up entry %d, which was confirmed as flushed: %v", l, i, lines)
		}
		delete(h.confirmed, i)
	}
}

// down kills a node or cuts its power.
func (h *history) down(nd *node, cutPower bool, keep memfs.Keep) {
	h.noteRecovered()
	if cutPower {
		h.power.cut[nd] = true
		h.power.cuts++
	}
	h.crash(nd, cutPower, keep)
}

// noteRecovered forgets the power cuts of the nodes that take part again.
func (h *history) noteRecovered() {
	for nd := range h.power.cut {
		if nd.up && nd.kvs[h.g].halted == nil && !h.recovering(nd) {
			delete(h.power.cut, nd)
		}
	}
}

// mayCut reports whether a node may lose power. A node whose flushes fail counts as one that will.
func (h *history) mayCut(nd *node) bool {
	h.noteRecovered()
	others := 0
	for _, o := range h.rest(nd) {
		if h.power.cut[o] || h.faulty[o] {
			others++
		}
	}
	return h.power.minority == 0 || others < h.power.minority
}

// crashMany takes most or all nodes down at once, directly after some proposals, and starts them again. As many of them
// as may lose power.
func (h *history) crashMany() {
	for range 1 + h.rng.IntN(4) {
		h.proposeSome()
		h.bit()
	}
	var list []*node
	for _, i := range h.rng.Perm(h.n)[h.rng.IntN(h.n/2+1):] {
		if nd := h.nodes[i]; nd.up {
			nd.disk.SetCapacity(0)
			keep := []memfs.Keep{memfs.KeepNone, memfs.KeepNone, memfs.KeepRandom, memfs.KeepAll}[h.rng.IntN(4)]
			h.down(nd, h.mayCut(nd) || h.faulty[nd], keep)
			delete(h.faulty, nd)
			list = append(list, nd)
		}
	}
	for _, nd := range list {
		h.start(nd)
		h.serve(nd)
		h.bit()
	}
}

// replaceDiverged does what a broker does with a learner that has applied lost entries: once that replica has halted,
// it adds an empty one under a new ID.
func (h *history) replaceDiverged() {
	h.t.Helper()
	h.until("a leader has applied its log", func() bool {
		lead := h.leads(h.g)
		return lead != nil && !h.replication(lead).changing()
	})
	for _, nd := range h.nodes {
		diverged := func() bool { return errors.Is(nd.kvs[h.g].halted, ErrDiverged) }
		ahead := func() bool { return h.power.gone(h.group(nd, h.g).last) }
		h.until(fmt.Sprint("node ", nd.id, " halts or gets a snapshot"), func() bool { return !ahead() || diverged() })
		if !ahead() {
			continue
		}
		list := slices.Clone(h.replication(h.leader(h.g)).Current)
		i := slices.IndexFunc(list, func(m Member) bool { return m.Node == nd.id })
		if !list[i].Learner {
			h.t.Fatalf("the voter on node %d has applied entries that its group gave up", nd.id)
		}
		h.crash(nd, false, 0)
		nd.disk, nd.self = memfs.New(), nd.self+100
		h.start(nd)
		h.serve(nd)
		h.power.replaced++
		list[i].Replica = nd.self
		h.until("the new learner is a member", func() bool {
			lead := h.leader(h.g)
			if rep := h.replication(lead); !rep.changing() && slices.Contains(rep.Current, list[i]) {
				return true
			}
			_ = lead.kvs[h.g].group.Reconfigure(Change{Members: list}) // it is refused while it is in progress
			return false
		})
	}
}

// cacheHolds is diskHolds after the end of the process, which keeps the page cache. It trusts a node whose flushes
// fail, because that store does not open without a reboot.
func (c *cluster) cacheHolds(nd *node, m wal.Mark) bool {
	if c.faulty[nd] {
		return true
	}
	disk := nd.disk.Clone()
	disk.Kill()
	return c.copyHolds(nd, disk, 1, m)
}

// lastFlushedKind returns the last entry up to i that is not a written one, or zero if the log no longer has one.
func (c *cluster) lastFlushedKind(nd *node, i Index) wal.Mark {
	log := c.group(nd, 1).log
	for ; i >= log.First(); i-- {
		list, err := log.Entries(i, i+1, 1<<20)
		if err != nil {
			if !nd.fs.Dead() {
				c.t.Errorf("node %d, entry %d: %v", nd.id, i, err)
			}
			break
		}
		if e := list[0]; e.Type != segment.EntryNormal || !codec.IsWritten(e.Data) {
			return wal.Mark{Term: e.Term, Index: i}
		}
	}
	return wal.Mark{}
}
