package engine

import (
	"errors"
	"fmt"
	"io"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// clockLeadMax is how far a client's clock may be ahead of the leader's.
const clockLeadMax = 5 * time.Minute

// Seek returns where a reader begins. Unless clamp is set, a start beyond the end is refused, and the reader is told
// of a gap if the offset was cut. Seek may read an index from the disk.
func (q *Queue) Seek(from wire.Start, clamp bool) (wire.Reading, *wire.Error) {
	h, _, refused := q.History()
	if refused != nil {
		return wire.Reading{}, refused
	}
	r, offset := wire.Reading{First: h.First, End: h.End}, h.First
	switch from.Kind {
	case wire.StartFirst:
	case wire.StartLast:
		offset = max(h.End, h.First+1) - 1
	case wire.StartNext:
		offset = h.End
	case wire.StartOffset:
		if offset = from.Value; clamp {
			offset = min(max(offset, h.First), h.End)
		} else if offset > h.End {
			return r, beyondEnd(offset, h.End)
		}
	case wire.StartTime, wire.StartAgo:
		wall := q.wallOfStart(from)
		if now := q.o.WallClock(); !clamp && wall > now.Add(clockLeadMax).UnixMilli() {
			return r, &wire.Error{Code: wire.OutOfRange, Detail: "The time is in the future; the leader's clock shows " +
				now.UTC().Format(time.RFC3339)}
		}
		offset, r.Truncated = q.seekTime(wall, h.End)
		offset, r.Truncated = min(max(offset, h.First), h.End), r.Truncated || offset < h.First
	case wire.StartCursor:
		r.At = q.cursorOf(queue.Position{Offset: from.Cursor.Offset, Epoch: from.Cursor.Epoch})
		return r, nil
	}
	r.At = q.cursorAt(offset)
	return r, nil
}

// CutSince returns the gap before a start that Seek has found Truncated, or nil. It has every cut message from the
// reader's time on. It has earlier ones too, as far as their times are no longer known.
func (q *Queue) CutSince(from wire.Start, start wire.Reading) *wire.Gap {
	if !start.Truncated || start.At.Offset == 0 {
		return nil
	}
	wall := q.wallOfStart(from)
	offset, inCutBlock := q.seekTime(wall, start.End)
	if inCutBlock {
		offset = q.history.cuts.before(wall)
	}
	end := start.At.Offset
	return &wire.Gap{Reason: wire.GapCut, From: min(offset, end-1), End: end, Next: start.At}
}

// wallOfStart returns the time of a wire.StartTime or a wire.StartAgo.
func (q *Queue) wallOfStart(from wire.Start) int64 {
	if from.Kind == wire.StartAgo {
		return q.o.WallClock().UnixMilli() - int64(from.Value)
	}
	return int64(from.Value)
}

func beyondEnd(offset, end uint64) *wire.Error {
	return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
		"The offset %d is beyond the end of the history; the next message gets %d", offset, end)}
}

// seekTime returns the offset of the first message from a wall time on. If an index cannot be read, it returns the
// start of that block, so that no message is passed over. truncated says that a cut block has had such a message.
func (q *Queue) seekTime(wall int64, end uint64) (offset uint64, truncated bool) {
	var block queue.HistoryBlock
	var found bool
	q.Read(func(s *queue.State) {
		block, found = s.HistoryBlockAt(wall)
		cut := s.History().Cut
		truncated = cut != 0 && cut >= wall
	})
	if !found {
		return end, truncated
	}
	var index queue.IndexReader
	var m queue.HistoryMessage
	offset = block.First
	if q.loadIndex(&index, block) == nil {
		for index.Has(offset) && index.At(offset, &m) == nil && m.Wall < wall {
			offset++
		}
	}
	return offset, truncated
}

func (q *Queue) loadIndex(into *queue.IndexReader, block queue.HistoryBlock) (err error) {
	if block.Index == nil {
		if block.Index, err = q.readBody(block.IndexRef, nil); err != nil {
			return err
		}
	}
	into.Load(block)
	return nil
}

// readBody returns the whole of a short body.
func (q *Queue) readBody(ref queue.Ref, large *queue.Large) ([]byte, error) {
	body, err := q.OpenBody(ref, large)
	if err != nil {
		return nil, err
	}
	if whole := body.Bytes(); whole != nil {
		return whole, body.Close()
	}
	whole, err := io.ReadAll(body)
	return whole, errors.Join(err, body.Close())
}
