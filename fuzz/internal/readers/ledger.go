package readers

import (
	"fmt"
	"sync"
	"sync/atomic"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/segment"
)

// ledger judges what the producer and the readers of one history are told. Each error is a violation.
type ledger struct {
	written bool // a power cut may take messages and positions, and their offsets are then used again

	messages, gaps atomic.Int64

	mu     sync.Mutex
	bodies map[[2]uint64]segment.Digest // guarded by mu; by offset and term
	end    uint64                       // guarded by mu; above all offsets in bodies
}

// position is the progress of one reader.
type position struct {
	name            string
	cursor          wire.Cursor
	stored, offered uint64 // the offsets whose storing was confirmed, and tried
}

// see checks that a position has one body.
func (l *ledger) see(offset, term uint64, body []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.written {
		term = 0
	}
	key, digest := [2]uint64{offset, term}, segment.DigestOf(body)
	if earlier, known := l.bodies[key]; known && earlier != digest {
		return fmt.Errorf("offset %d has two bodies", offset)
	}
	l.bodies[key], l.end = digest, max(l.end, offset+1)
	return nil
}

// begin checks where a reader begins.
func (l *ledger) begin(at *position, start wire.Cursor) error {
	least, most := at.stored, at.offered
	if at.name == "" {
		least, most = at.cursor.Offset, at.cursor.Offset
	}
	if at.cursor = start; (at.name == "" || !l.written) && (start.Offset < least || start.Offset > most) {
		return fmt.Errorf("the reader %q begins at offset %d, and not from %d to %d", at.name, start.Offset, least, most)
	}
	return nil
}

// continues reports whether a reader may get an offset next. A power cut can undo the claim of a name, whose reader
// then returns to the stored position.
func (l *ledger) continues(at *position, offset uint64) bool {
	return offset == at.cursor.Offset || l.written && at.name != "" && offset < at.cursor.Offset
}

func (l *ledger) read(at *position, after wire.Cursor, body []byte) error {
	l.messages.Add(1)
	defer func() { at.cursor = after }()
	if !l.continues(at, after.Offset-1) {
		return fmt.Errorf("a reader at offset %d gets %d without a gap", at.cursor.Offset, after.Offset-1)
	}
	return l.see(after.Offset-1, after.Epoch/queue.EpochsPerTerm, body)
}

func (l *ledger) gap(at *position, gap *wire.Gap) error {
	l.gaps.Add(1)
	defer func() { at.cursor = gap.Next }()
	if gap.Reason == wire.GapCut && l.continues(at, gap.From) || gap.Reason == wire.GapReplaced && l.written {
		return nil
	}
	return fmt.Errorf("a reader at offset %d is told: %w", at.cursor.Offset, gap)
}

// checkEnd checks that the history has the last message that was confirmed or read.
func (l *ledger) checkEnd(end uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if end < l.end && !l.written {
		return fmt.Errorf("the history ends at offset %d, and %d was confirmed or read", end, l.end-1)
	}
	return nil
}
