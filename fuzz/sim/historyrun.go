package main

import (
	"bytes"
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/raftstore"
)

// historyOptions turns the options of a seed into those of a history run. It is a plain, a work or a written run whose
// queues keep history.
//
// Limits and an admin cut the history. Each queue has a reader that keeps up, and one that the cuts overtake.
func historyOptions(o *options) {
	switch o.seed % 5 {
	case 1:
		workOptions(o)
	case 2, 3:
		writtenOptions(o)
	}
	o.history = true
	o.heldEvery, o.proveEvery = 0, 8
	o.snapshotBytes /= 4
}

// drawLimits returns small limits, which cut often, or larger ones, whose blocks have their indexes stored.
func (c *cluster) drawLimits() control.HistoryLimits {
	age := func(d micros) control.Duration { return control.Duration(d.duration()) }
	return pick(c.loop, []control.HistoryLimits{
		{Bytes: 30_000}, {Bytes: 900_000}, {Age: age(3 * second)}, {Age: age(70 * second), Bytes: 1 << 30},
	})
}

// startHistory gives each queue a history and readers, and adds a stream.
func (c *cluster) startHistory() {
	spec := pinned(control.QueueSpec{Stream: true, History: c.drawLimits()}, c.shuffled()[:pick(c.loop, []int{1, 3})]...)
	if c.o.written {
		spec.Durability = control.Written
	}
	stream := c.addQueue(spec)
	c.startProducer(stream, "p")
	if c.o.moves {
		c.after(c.between(second, 4*second), func() { c.operate(stream) })
	}
	for _, g := range c.groups {
		l := c.check.ledger(g.id)
		if l.limits = spec.History; g != stream {
			l.limits = c.drawLimits()
			c.after(c.between(0, second), func() { c.registry.change(g, func(s *control.QueueSpec) { s.History = l.limits }) })
		}
		for _, pace := range []micros{5 * millisecond, 2 * second} {
			r := &reader{cluster: c, g: g, pace: pace, seen: map[uint64]readMessage{}}
			c.readers = append(c.readers, r)
			c.after(0, r.run)
		}
		c.after(c.between(second, 2*faultTime), func() { c.cutHistory(g) })
	}
}

func (c *cluster) cutHistory(g *group) {
	if before := c.rng.Uint64N(c.check.ledger(g.id).state.Next() + 1); !c.calm {
		c.onLeader(g, func(t *task) {
			cut := queue.Command{Kind: queue.CutHistory, Offset: before}
			if before%2 == 1 { // as a restore does
				cut.Origin = &queue.HistoryOrigin{UID: 1, End: before}
			}
			_, _ = t.Ask(t.ctx, cut)
		})
	}
}

// reader follows the history of a queue, as broker/client and broker/session do. It stays with a leader until
// that one knows of its end.
type reader struct {
	*cluster
	g    *group
	pace micros

	at     wire.Cursor // zero until it has begun
	seen   map[uint64]readMessage
	body   []byte // of the message that it is reading, after its headers
	on     *replica
	term   *engine.LeaderTerm
	source *engine.Reader // nil unless it is connected
}

// readMessage is a message that a reader has got.
type readMessage struct {
	term uint64
	body []byte
}

func (r *reader) String() string { return fmt.Sprintf("the reader of g%d at %v", r.g.id, r.at) }

func (r *reader) run() {
	if r.check.ledger(r.g.id).deleted {
		return
	}
	if r.calm {
		r.pace = 20 * millisecond
	}
	r.after(r.between(1, 2*r.pace), r.run)
	if r.source != nil && (r.on.n.replicas[r.g.id] != r.on || r.on.ends(r.term) || r.chance(50)) {
		r.source.Close()
		r.source = nil
	}
	if r.source == nil && !r.open() {
		return
	}
	h, _, _ := r.on.queue.History()
	for n := 0; n < 8 && r.source.Next() < h.End && !r.on.n.fs.Dead(); n++ {
		gap, err := r.source.Read(h.End, func(f *wire.Record) bool {
			r.record(f)
			return !r.chance(20)
		})
		if err != nil && !r.on.n.fs.Dead() {
			r.fail("S4 %v cannot read from %v: %v", r, r.on, err)
		}
		if gap != nil && r.o.bug != "silentCut" {
			r.gap(gap)
		}
	}
}

// open connects to the leader, once that could prove that its state is the latest.
func (r *reader) open() bool {
	if r.on = r.leader(r.g); r.on == nil || !r.check.isLatest(r.on) {
		return false
	}
	q := r.on.queue
	start, refused := q.Seek(wire.Start{}, false)
	if refused != nil {
		return false
	}
	if r.at.UID == 0 {
		r.at = start.At
	}
	if gap := q.Replaced(r.at); gap != nil && r.o.bug != "ignoreReplaced" {
		r.gap(gap)
	}
	if last, ok := r.seen[r.at.Offset-1]; ok && r.at.Offset > start.First && !r.isStored(r.at.Offset-1, last) {
		r.fail("S2 %v is not told that its last message was replaced", r)
	}
	r.term, r.source = q.Leadership().Local, q.NewReader(r.at.Offset)
	if store, refused := q.ReaderCommand(queue.ReaderReset, r.pace.String(), r.at, 1); refused == nil && !r.calm {
		r.on.startTask(func(t *task) { _, _ = t.Ask(t.ctx, store) })
	}
	return true
}

func (r *reader) isStored(offset uint64, m readMessage) bool {
	s := r.check.ledger(r.g.id).stored[offset]
	return s != nil && uint64(s.entry.Term) == m.term && bytes.Equal(s.m.storedBody(), m.body)
}

func (r *reader) record(f *wire.Record) {
	if f.At == 0 {
		r.body = slices.Clone(f.Headers)
	}
	if r.body = append(r.body, f.Data...); f.At+uint64(len(f.Data)) < f.Length {
		return
	}
	m := readMessage{f.Epoch / queue.EpochsPerTerm, r.body}
	if earlier, ok := r.seen[f.Offset-1]; ok && r.o.bug == "readPrevious" {
		m.body = earlier.body
	}
	switch {
	case f.Offset != r.at.Offset:
		r.fail("S2 %v gets offset %d without a gap", r, f.Offset)
	case r.check.outdated(r.on):
	case !r.isStored(f.Offset, m):
		r.fail("S1 %v gets %.40q of term %d from %v", r, m.body, m.term, r.on)
	case !r.o.written && r.registry.queue(r.g).Spec.Durability == control.Flushed:
		r.check.ledger(r.g.id).stored[f.Offset].flushed = true // Q2 fails if a power cut takes it
	}
	r.seen[f.Offset], r.at.Offset, r.at.Epoch = m, f.Offset+1, f.Epoch
	r.stats.rule(messageRead)
}

func (r *reader) gap(gap *wire.Gap) {
	r.note("%v is told of %+v", r, *gap)
	switch first, got := r.seen[gap.From]; {
	case gap.Reason == wire.GapLost:
		r.fail("S4 %v is told that %v has lost the offsets up to %d", r, r.on, gap.End)
	case gap.Reason == wire.GapReplaced:
		if r.stats.rule(readReplaced); got && r.isStored(gap.From, first) {
			r.fail("S2 %v is sent back to offset %d, which it has got", r, gap.From)
		}
	case gap.From != r.at.Offset || !r.check.outdated(r.on) && gap.End > r.check.ledger(r.g.id).state.History().First:
		r.fail("S2 %v is told of a cut from %d to %d", r, gap.From, gap.End)
	default:
		r.stats.rule(readerOvertaken)
	}
	for offset := gap.From; offset < gap.End; offset++ {
		delete(r.seen, offset)
	}
	r.at = gap.Next
}

// behind reports whether the reader has yet to get a message.
func (r *reader) behind() bool { return r.at.Offset != r.check.ledger(r.g.id).state.Next() }

// readAll checks that a replica can read its whole history.
func (c *cluster) readAll(g *group, on *replica) {
	start, _ := on.queue.Seek(wire.Start{}, false)
	r := &reader{cluster: c, g: g, on: on, at: start.At, seen: map[uint64]readMessage{}}
	source := on.queue.NewReader(start.First)
	defer source.Close()
	for source.Next() < start.End && len(c.problems) == 0 {
		gap, err := source.Read(start.End, func(f *wire.Record) bool {
			r.record(f)
			return true
		})
		if gap != nil || err != nil {
			c.fail("S4 %v cannot read its history at offset %d: %v", on, r.at.Offset, err)
		}
	}
}

// withoutRuns is a snapshot that names none of its inline bodies.
type withoutRuns struct{ raftstore.BodySource }

func (withoutRuns) Bodies(func(raftstore.BodyRef, uint64) bool) {}
