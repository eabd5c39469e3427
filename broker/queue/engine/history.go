package engine

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// historyKeeper is the shard's part of a queue's history. It tells readers how far they may read, and makes the leader
// store the indexes of closed blocks.
type historyKeeper struct {
	kept      bool         // the state kept history after the last entry
	pending   []appliedEnd // of the entries that are not durable yet
	first     uint64       // of the history after the last entry
	indexFrom uint64       // this leader has proposed the indexes of the blocks below this offset
}

// appliedEnd is the queue's next offset after an entry.
type appliedEnd struct {
	index raftstore.Index
	end   uint64
}

// applied is called after each entry.
func (k *historyKeeper) applied(i raftstore.Index, q *Queue) {
	s := q.state
	if !k.kept && !s.KeepsHistory() {
		return
	}
	h := s.History()
	if k.kept && h.First > k.first {
		noteCut(q, k.first, &h)
	}
	k.kept, k.first = h.Kept, h.First
	k.pending = append(k.pending, appliedEnd{i, s.Next()})
}

// noteCut is called when the messages from an offset up to h.First have been cut.
func noteCut(q *Queue, from uint64, h *queue.History) {
	mark := cutMark{h.First, h.Cut}
	if oldest, found := q.state.HistoryBlock(0); found { // h.Cut covers only whole blocks
		mark.offset = oldest.First
	}
	if mark.wall != 0 {
		q.history.cuts.add(mark)
	}
	if q.Leadership().Local != nil {
		q.countOvertaken(from, h.First)
	}
}

// reveal lets readers get the messages of the durable entries.
func (k *historyKeeper) reveal(durable raftstore.Index, to *readableHistory) {
	n := 0
	for n < len(k.pending) && k.pending[n].index <= durable {
		n++
	}
	if n == 0 {
		return
	}
	to.set(k.pending[n-1].end, !k.kept)
	if k.pending = slices.Delete(k.pending, 0, n); len(k.pending) == 0 && cap(k.pending) > reusedMax {
		k.pending = nil
	}
}

// storeIndexes proposes the indexes that wait. One that the log does not take is proposed again after the next entry.
func (k *historyKeeper) storeIndexes(s *queue.State, r *proposer) {
	s.UnstoredIndexes(k.indexFrom, func(first uint64, index []byte) bool {
		again := func(error) { k.indexFrom = min(k.indexFrom, first) }
		c := queue.Command{Kind: queue.StoreIndex, Offset: first}
		p := &proposal{need: tickNever, dropped: again}
		if r.submit(p, []raftstore.Item{memoryItem(c.Append(nil), index)}) != nil {
			return false
		}
		k.indexFrom = first + 1
		return true
	})
}

// readableHistory is what the readers of a queue share.
type readableHistory struct {
	connected atomic.Int64
	missed    atomic.Uint64
	missedAt  atomic.Pointer[time.Time] // when missed last rose
	lostAt    atomic.Pointer[time.Time] // when this replica applied its latest data-loss event
	readers   connectedReaders
	cuts      cutTimes

	mu         sync.Mutex
	end        uint64                 // guarded by mu; the messages below it are as durable as the queue is
	changed    signal                 // guarded by mu
	unreadable map[uint64]failedReads // guarded by mu; by offset
}

// failedReads are the first and the last failure to read a message.
type failedReads struct{ first, last time.Time }

// set wakes the readers if the end has changed, or if the history has ended.
func (h *readableHistory) set(end uint64, ended bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if end != h.end || ended {
		h.end = end
		h.changed.fire()
	}
}

func (h *readableHistory) get() (end uint64, changed <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.end, h.changed.next()
}

// repairWait is how long readers wait for the repair of a body, before they are told that it is lost.
const repairWait = time.Minute

// overdue notes a failure to read the message at an offset, and reports whether such failures have lasted for
// repairWait. The time goes on across leader terms, because a leader with a damaged body hands over.
func (h *readableHistory) overdue(offset uint64, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unreadable == nil || len(h.unreadable) > reusedMax {
		h.unreadable = make(map[uint64]failedReads)
	}
	f, known := h.unreadable[offset]
	if !known || now.Sub(f.last) > 2*repairWait {
		f.first = now
	}
	h.unreadable[offset] = failedReads{f.first, now}
	return now.Sub(f.first) >= repairWait
}

// History describes what readers can get now. changed is closed when there is more. The error is wire.NoHistory.
func (q *Queue) History() (_ wire.HistoryInfo, changed <-chan struct{}, _ *wire.Error) {
	end, changed := q.history.get()
	h := read(q, (*queue.State).History)
	if !h.Kept {
		return wire.HistoryInfo{}, changed, &wire.Error{Code: wire.NoHistory}
	}
	end = min(max(end, h.First), h.End)
	return wire.HistoryInfo{
		UID: uint64(q.o.ID), First: h.First, End: end, Messages: h.Messages - min(h.End-end, h.Messages), Bytes: h.Bytes,
		Oldest: uint64(max(h.Oldest, 0)), Connected: uint64(q.history.connected.Load()), Missed: q.history.missed.Load(),
	}, changed, nil
}

// graceReaders gives the readers of an earlier leader ReattachGrace to return. Unlike consumers, they are not in the
// log. A new queue has no history yet, and gets no grace.
func (q *Queue) graceReaders() {
	if read(q, (*queue.State).KeepsHistory) {
		q.readersDue.Store(new(q.o.Clock.Now().Add(ReattachGrace)))
	}
}

// ReadersMayReturn reports whether the queue may have readers that have not reached this leader yet.
func (q *Queue) ReadersMayReturn() bool {
	due := q.readersDue.Load()
	return due != nil && q.o.Clock.Now().Before(*due)
}

// KeepsHistory reports whether the spec has history.
func (q *Queue) KeepsHistory() bool { return q.spec.Load().KeepsHistory() }

// CheckRestored refuses a reader or a producer while a restore loads the history. The position of a reader is not known
// yet, and a new message would take the offset of a restored one. It would also overtake restored messages that are
// scheduled, so the refusal lasts until those have arrived.
func (q *Queue) CheckRestored() *wire.Error {
	if q.spec.Load().Restoring || q.arriving.Load() {
		return &wire.Error{Code: wire.NotReady, Detail: "The queue is being restored from a backup; if `weida restore` " +
			"was interrupted, run it again"}
	}
	return nil
}

// CheckBacklog refuses a request for the backlog of a stream.
func (q *Queue) CheckBacklog() *wire.Error {
	if q.spec.Load().Stream {
		return &wire.Error{Code: wire.IsStream}
	}
	return nil
}

func (q *Queue) cursorOf(p queue.Position) wire.Cursor {
	return wire.Cursor{UID: uint64(q.o.ID), Offset: p.Offset, Epoch: p.Epoch}
}

func (q *Queue) cursorAt(offset uint64) wire.Cursor {
	return q.cursorOf(read(q, func(s *queue.State) queue.Position { return s.PositionAt(offset) }))
}

// OwnCursor converts the cursor of an earlier queue of this name, so that Replaced reports what the two queues do not
// share. It returns any other cursor as it is. A queue of another cluster may have had a higher uid, or the same.
func (q *Queue) OwnCursor(c wire.Cursor) wire.Cursor {
	if c.UID == 0 {
		return c
	}
	return read(q, func(s *queue.State) wire.Cursor {
		if c.UID == uint64(q.o.ID) && !hasUnknownEpoch(s, c) {
			return c
		}
		p, restored := s.PositionFrom(c.UID, queue.Position{Offset: c.Offset, Epoch: c.Epoch})
		if restored || c.UID < uint64(q.o.ID) {
			return q.cursorOf(p)
		}
		return c
	})
}

// RestoredCursor is OwnCursor for a position that is to be stored. It converts only the cursor of a queue from which
// the history is restored. Those queues are not known before the restore ends.
func (q *Queue) RestoredCursor(c wire.Cursor) (wire.Cursor, *wire.Error) {
	if c.UID == 0 || c.UID == uint64(q.o.ID) {
		return c, nil
	}
	if err := q.CheckRestored(); err != nil {
		return c, err
	}
	return read(q, func(s *queue.State) wire.Cursor {
		p, restored := s.PositionFrom(c.UID, queue.Position{Offset: c.Offset, Epoch: c.Epoch})
		if restored {
			return q.cursorOf(p)
		}
		return c
	}), nil
}

// hasUnknownEpoch reports whether a cursor follows a replaced message, and no message of that epoch is left.
func hasUnknownEpoch(s *queue.State, c wire.Cursor) bool {
	until := s.ValidUntil(queue.Position{Offset: c.Offset, Epoch: c.Epoch})
	return c.Epoch >= queue.EpochsPerTerm && until < c.Offset && s.PositionAt(until).Epoch != c.Epoch
}

// Replaced returns the messages before a cursor that the queue no longer has, or nil. On a node that has lost its
// leadership unawares, these may be messages of the next leader.
func (q *Queue) Replaced(c wire.Cursor) *wire.Gap {
	until := read(q, func(s *queue.State) uint64 { return s.ValidUntil(queue.Position{Offset: c.Offset, Epoch: c.Epoch}) })
	if until == c.Offset {
		return nil
	}
	return &wire.Gap{Reason: wire.GapReplaced, From: until, End: c.Offset, Next: q.cursorAt(until)}
}
