package queue

import (
	"math"

	"weida/segment"
)

// With history, a queue keeps what it has stored, also after it has left the backlog. History is a list of blocks of
// consecutive messages. A block's index describes its messages, and is stored as an ordinary body. The state keeps one
// row for each block, so a message costs nothing of its own.
//
// A body has one owner, which frees it. History owns the bodies of all offsets from its first block on, and the backlog
// owns the earlier ones. A cut passes the bodies of present messages to the backlog.
//
// Every replica derives an index from the log, at about three bytes per message. The leader proposes it as a body, and
// each replica compares the digest. Checksums, scrubs, repairs, compaction and installs therefore need nothing new.
//
// Age counts in queue time, which withstands one wrong clock. Wall times serve only for seeking. The next message
// closes a block that is old, and a cut may take the open block. An idle queue therefore writes only one entry for each
// cut.

// A block is closed when it reaches one of these bounds, or a limit of the policy divided by blocksPerLimit.
const (
	blockMessagesMax = 8192
	blockBytesMax    = 16 << 20
	blockAgeMax      = 60 * 60 * 1000 // in milliseconds
	indexBytesMax    = segment.InlineMax - indexEntryMax
	blocksPerLimit   = 64
)

const (
	// rowIndexMax is the longest index that stays in the state. Storing it would save little.
	rowIndexMax = 64
	// spareDivisor bounds the refused and repeated bodies that a block owns, as a share of its messages' bytes. They
	// count for no limit, so a flood of them could otherwise fill the disk.
	spareDivisor = 16
)

// history is the part of a state that has the blocks. A state without history has none.
type history struct {
	first    uint64 // readers get the messages from this offset on; the first block may begin earlier
	bytes    uint64 // of all blocks
	messages uint64 // of all blocks
	closed   tree[block]
	unstored tree[struct{}] // the closed blocks whose index waits for a StoreIndex
	open     openBlock
	epochs   epochs // from that of the message before first on
	cutWall  int64  // the latest wall time of a message that is not kept
	// uncounted is the queue time that does not count for the age of messages; see history.assume.
	uncounted uint64
	origins   origins // empty unless the history is restored
}

// RestoredPlace is the place that a restored message has had in a history.
type RestoredPlace struct {
	Offset  uint64 // the queue skips its offsets up to this one
	Wall    int64  // of its first publish, in milliseconds since 1970
	Settled bool   // it does not enter the backlog
}

// Valid reports whether a history can have had the place.
func (r *RestoredPlace) Valid() bool {
	return r.Offset < offsetMax/2 && r.Wall >= 0 && r.Wall < timeMax
}

func (p *Policy) keepsHistory() bool { return p.Stream || p.HistoryAge|p.HistoryBytes != 0 }

// blockBound returns the bound of a block under a limit of the policy, which may be 0.
func blockBound(limit, most uint64) uint64 {
	if limit == 0 {
		return most
	}
	return min(limit/blocksPerLimit+1, most)
}

func (h *history) freeze() *history {
	if h == nil {
		return nil
	}
	frozen := *h
	frozen.closed, frozen.unstored = h.closed.freeze(), h.unstored.freeze()
	return &frozen
}

// ownsFrom returns the lowest offset whose body belongs to history. h may be nil.
func (h *history) ownsFrom() uint64 {
	if h == nil {
		return math.MaxUint64
	}
	if first, _, ok := h.oldest(); ok {
		return first
	}
	return math.MaxUint64
}

// oldest returns the first block that has messages. The row of the open block lacks its details.
func (h *history) oldest() (first uint64, b block, ok bool) {
	if first, b, ok = h.closed.first(); ok {
		return first, b, true
	}
	return h.open.first, h.open.block, h.open.count > 0
}

// blocksFrom yields the blocks that begin at an offset or later, and then the open one, which may have no messages.
func (h *history) blocksFrom(offset uint64, yield func(first uint64, b *block) bool) {
	more := true
	h.closed.from(offset, func(first uint64, b *block) bool {
		more = yield(first, b)
		return more
	})
	if more {
		yield(h.open.first, new(h.open.row()))
	}
}

// time returns the queue time without its uncounted part.
func (h *history) time(c *clock) int64 { return int64(c.now - h.uncounted) }

// add appends the message of a publish.
func (h *history) add(offset uint64, m *message, c *Command, p *Policy, clock *clock) {
	wall, at := clock.timeOfDay(), h.time(clock)
	if r := c.Restored; r != nil {
		at -= min(max(wall-r.Wall, 0), durationMax)
		wall = r.Wall
	}
	o := &h.open
	if o.count > 0 && (offset != o.first+o.count || at-o.began >= int64(blockBound(p.HistoryAge, blockAgeMax))) {
		h.closeBlock()
	}
	if h.messages == 0 {
		h.first = offset
	}
	h.epochs.add(offset, m.ref.Term, clock.timeOfDay())
	o.add(offset, m, c.historyBytes(), wall, at)
	h.bytes += c.historyBytes()
	h.messages++
	if o.count == blockMessagesMax || o.bytes >= blockBound(p.HistoryBytes, blockBytesMax) ||
		len(o.growing.index) >= indexBytesMax {
		h.closeBlock()
	}
}

// historyBytes returns what the body of a command counts against Policy.HistoryBytes.
func (c *Command) historyBytes() uint64 {
	if c.Codec != 0 {
		return uint64(c.CompressedLength) + MessageCost
	}
	return uint64(c.Length) + MessageCost
}

func (h *history) closeBlock() {
	h.putClosed(h.open.first, h.open.row())
	h.open = openBlock{}
}

func (h *history) putClosed(first uint64, b block) {
	treePut(&h.closed, first, b)
	if len(b.details().index) > rowIndexMax {
		treePut(&h.unstored, first, struct{}{})
	}
}

// discardBody disposes of a body that is no message. The open block takes it if that keeps a run of refs whole and
// wastes little. h may be nil.
func (h *history) discardBody(c *Command, out []Effect) []Effect {
	if h == nil || c.Large != nil || c.Body != h.open.run.end() ||
		h.open.spare+c.historyBytes() > max(h.open.bytes, h.bytes/uint64(h.closed.len+1))/spareDivisor {
		return append(out, Effect{Kind: Freed, Ref: c.Body, Count: 1})
	}
	h.open.spare += c.historyBytes()
	h.open.own(c.Body)
	return out
}

// storeIndex applies a StoreIndex. The body then belongs to the open block, which outlasts the block that it describes.
// h may be nil.
func (h *history) storeIndex(c *Command, out []Effect) []Effect {
	if h == nil {
		return h.discardBody(c, out)
	}
	b, _ := h.closed.get(c.Offset)
	details := b.details()
	if len(details.index) <= rowIndexMax || c.Large != nil || segment.DigestOf(details.index) != c.Digest {
		return h.discardBody(c, out)
	}
	details.index = nil
	b.index, b.more = c.Body, details.orNil()
	treePut(&h.closed, c.Offset, b)
	treeDelete(&h.unstored, c.Offset)
	h.open.own(c.Body)
	return out
}

// UnstoredIndexes yields each index that waits for a StoreIndex, with the first offset of its block, from an offset on.
// The bytes never change.
func (s *State) UnstoredIndexes(from uint64, yield func(first uint64, index []byte) bool) {
	if h := s.history; h != nil {
		h.unstored.from(from, func(first uint64, _ *struct{}) bool {
			b, _ := h.closed.get(first)
			return yield(first, b.more.index)
		})
	}
}

// History describes what readers can get.
type History struct {
	Kept       bool   // the policy keeps history; otherwise the other fields are zero
	First, End uint64 // the lowest offset, and that of the next message
	Messages   uint64
	Bytes      uint64 // as Policy.HistoryBytes counts them
	// These are wall times in milliseconds since 1970, or 0. Oldest is that of the oldest block's first message. Cut is
	// the latest of the messages that are not kept.
	Oldest, Cut int64
}

// KeepsHistory reports whether the policy keeps history.
func (s *State) KeepsHistory() bool { return s.policy.keepsHistory() }

// History describes the queue's history.
func (s *State) History() History {
	if !s.KeepsHistory() {
		return History{}
	}
	h := s.history
	about := History{Kept: true, First: h.first, End: s.backlog.next, Bytes: h.bytes, Cut: h.cutWall}
	if first, b, ok := h.oldest(); ok {
		about.Messages, about.Oldest = h.messages-min(h.first-first, h.messages), b.firstWall
	}
	return about
}

// HistoryBlock returns the block that has an offset, or else the next one. ok is false if there is none.
func (s *State) HistoryBlock(offset uint64) (_ HistoryBlock, ok bool) {
	return s.findBlock(offset, math.MinInt64)
}

// HistoryBlockAt returns the first block that has a message of a wall time or later.
func (s *State) HistoryBlockAt(wall int64) (_ HistoryBlock, ok bool) { return s.findBlock(0, wall) }

func (s *State) findBlock(offset uint64, wall int64) (found HistoryBlock, ok bool) {
	if h := s.history; h != nil {
		start, _, _ := h.closed.floor(offset)
		h.blocksFrom(start, func(first uint64, b *block) bool {
			if ok = b.count > 0 && offset < first+b.count && b.lastWall >= wall; ok {
				found = HistoryBlock{first, first + b.count, b.details().index, b.index, b.details().large, h.epochs}
			}
			return !ok
		})
	}
	return found, ok
}
