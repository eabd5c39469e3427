package engine

import (
	"cmp"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/queue"
	"weida/broker/queue/traffic"
	"weida/broker/wire"
)

// This file finds how far the readers of a queue are behind, and counts what cuts take from them.

// unnamedSettling is how long a reader without a name must be connected before it can be at risk. Each one that begins
// at the oldest message is close to the cut for a moment.
const unnamedSettling = 5 * time.Second

// replayMark matches the names under which `weida replay` keeps the start of its range. Their positions never move.
var replayMark = regexp.MustCompile(`^replay-[0-9a-f]{12}-\d+-[A-Z2-7]{10}$`)

// readerProgress is what other goroutines see of a Reader.
type readerProgress struct {
	client  ReaderClient
	named   bool
	since   time.Time
	end     uint64        // the offset before which the reader ends
	next    atomic.Uint64 // as Reader.Next after the last Read
	counted uint64        // guarded by connectedReaders.mu; the cut messages below it are counted as missed
}

// connectedReaders has the open Readers of a queue.
type connectedReaders struct {
	mu   sync.Mutex
	list []*readerProgress // guarded by mu; the oldest first
}

func (c *connectedReaders) add(p *readerProgress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = append(c.list, p)
}

func (c *connectedReaders) remove(p *readerProgress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = slices.DeleteFunc(c.list, func(other *readerProgress) bool { return other == p })
}

func (c *connectedReaders) all() []*readerProgress {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.list)
}

// newlyCut returns how many of the cut offsets from one up to another were not counted for a reader yet, and counts
// them. A named reader has none, because its stored position counts.
func (c *connectedReaders) newlyCut(p *readerProgress, from, end uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	from, end = max(from, p.counted), min(end, p.end)
	if p.named || from >= end {
		return 0
	}
	p.counted = end
	return end - from
}

// countOvertaken counts what the readers miss because the first offset of the history has moved from one to another.
func (q *Queue) countOvertaken(from, first uint64) {
	var missed uint64
	q.Read(func(s *queue.State) {
		for _, r := range s.Readers() {
			if next := s.ValidUntil(r.Position); next < first && !replayMark.MatchString(r.Name) {
				missed += first - max(next, from)
			}
		}
	})
	for _, p := range q.history.readers.all() {
		missed += q.history.readers.newlyCut(p, p.next.Load(), first)
	}
	q.countMissed(missed)
}

func (q *Queue) countMissed(n uint64) {
	if n > 0 {
		q.history.missed.Add(n)
		q.history.missedAt.Store(new(q.o.Clock.Now()))
	}
}

// MissedRecently reports whether readers have missed messages on this node in the last ten minutes.
func (q *Queue) MissedRecently() bool {
	last := q.history.missedAt.Load()
	return last != nil && q.o.Clock.Now().Sub(*last) < traffic.Recent
}

// countedUntil returns the offset up to which countOvertaken has counted for a reader that begins at an offset. A
// named reader that uses HTTP reads without its name, so only its offset identifies it.
func (q *Queue) countedUntil(offset uint64) uint64 {
	isThere := func(r queue.NamedReader) bool { return r.Offset == offset && !replayMark.MatchString(r.Name) }
	return read(q, func(s *queue.State) uint64 {
		if first := s.History().First; offset < first && slices.ContainsFunc(s.Readers(), isThere) {
			return first
		}
		return 0
	})
}

// ReaderLag describes a named reader, or a connected one without a name. The cursor of the latter follows the messages
// that it was sent.
type ReaderLag struct {
	wire.ReaderInfo
	Client ReaderClient  // if Held
	Next   uint64        // the offset of its next message, which is before the cursor if messages were replaced
	Age    time.Duration // of that message; 0 at the end
	AtRisk bool          // that message is cut, or has used four fifths of a limit
}

// ReaderLags describes the named readers in order of name, and then the others. With exact, it reads indexes from the
// disk. Otherwise the age of a message in a stored block is an estimate.
func (q *Queue) ReaderLags(exact bool) (list []ReaderLag) {
	t, connected, now := q.Leadership().Local, q.history.readers.all(), q.o.WallClock().UnixMilli()
	var soon uint64
	q.Read(func(s *queue.State) {
		if len(s.Readers())+len(connected) > 0 {
			soon = max(s.CutSoon(now), s.History().First)
		}
		for _, r := range s.Readers() {
			next := s.ValidUntil(r.Position)
			list = append(list, ReaderLag{
				ReaderInfo: wire.ReaderInfo{Name: r.Name, Cursor: q.cursorOf(r.Position)}, Next: next,
				AtRisk: next < soon && !replayMark.MatchString(r.Name),
			})
		}
	})
	for i := 0; t != nil && i < len(list); i++ {
		if h := t.readerNames.holder(list[i].Name); h != nil {
			list[i].Held, list[i].Client = true, h.Client
		}
	}
	end, _ := q.history.get()
	for _, p := range connected {
		next, settled := p.next.Load(), q.o.Clock.Now().Sub(p.since) >= unnamedSettling
		polls := !settled && next >= end // as each request of a named HTTP reader does
		if !p.named && !polls && next < p.end {
			list = append(list, ReaderLag{
				ReaderInfo: wire.ReaderInfo{Cursor: q.cursorAt(next), Held: true}, Client: p.client, Next: next,
				AtRisk: next < soon && settled,
			})
		}
	}
	q.setAges(list, now, exact)
	return list
}

// setAges takes the readers in order of offset, so that it decodes each index once.
func (q *Queue) setAges(list []ReaderLag, now int64, exact bool) {
	end, _ := q.history.get()
	var behind []*ReaderLag
	for i := range list {
		if list[i].Next < end {
			behind = append(behind, &list[i])
		}
	}
	slices.SortFunc(behind, func(a, b *ReaderLag) int { return cmp.Compare(a.Next, b.Next) })
	var index queue.IndexReader
	for _, r := range behind {
		if wall := q.wallOf(r.Next, &index, exact); wall > 0 {
			r.Age = time.Duration(max(now-wall, 0)) * time.Millisecond
		}
	}
}

// wallOf returns the wall time of the message at an offset, or an estimate if its index is not at hand.
func (q *Queue) wallOf(offset uint64, index *queue.IndexReader, fromDisk bool) int64 {
	var block queue.HistoryBlock
	var found bool
	var m queue.HistoryMessage
	q.Read(func(s *queue.State) {
		block, found = s.HistoryBlock(offset)
		m.Wall = s.WallNear(offset)
	})
	if found && offset >= block.First && !index.Has(offset) && (fromDisk || block.Index != nil) {
		_ = q.loadIndex(index, block) // after an error, the estimate stays
	}
	if index.Has(offset) {
		_ = index.At(offset, &m) // likewise
	}
	return m.Wall
}
