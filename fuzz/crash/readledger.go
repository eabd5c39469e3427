package main

import (
	"fmt"
	"sync"
	"sync/atomic"

	"weida/broker/wire"
	"weida/segment"
)

// readLedger judges what the producer and the readers of one history are told. Each error is a violation.
type readLedger struct {
	queue   string
	written bool // a power cut may take messages and positions, and their offsets are then used again

	messages, gaps atomic.Int64

	mu     sync.Mutex
	bodies map[[2]uint64]segment.Digest // guarded by mu; by offset and term
	end    uint64                       // guarded by mu; above all offsets in bodies
}

// readPosition is the progress of one reader.
type readPosition struct {
	name            string
	cursor          wire.Cursor
	stored, offered uint64 // the offsets whose storing was confirmed, and tried
}

func newReadLedger(queue string, written bool) *readLedger {
	return &readLedger{queue: queue, written: written, bodies: make(map[[2]uint64]segment.Digest)}
}

// see checks that a position has one body.
func (l *readLedger) see(offset, term uint64, body []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.written {
		term = 0
	}
	position, digest := [2]uint64{offset, term}, segment.DigestOf(body)
	if earlier, known := l.bodies[position]; known && earlier != digest {
		return fmt.Errorf("offset %d has two bodies", offset)
	}
	l.bodies[position], l.end = digest, max(l.end, offset+1)
	return nil
}

// begin checks where a reader begins.
func (l *readLedger) begin(at *readPosition, start wire.Cursor) error {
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
func (l *readLedger) continues(at *readPosition, offset uint64) bool {
	return offset == at.cursor.Offset || l.written && at.name != "" && offset < at.cursor.Offset
}

func (l *readLedger) read(at *readPosition, after wire.Cursor, body []byte) error {
	l.messages.Add(1)
	defer func() { at.cursor = after }()
	if !l.continues(at, after.Offset-1) {
		return fmt.Errorf("a reader at offset %d gets %d without a gap", at.cursor.Offset, after.Offset-1)
	}
	return l.see(after.Offset-1, after.Term, body)
}

func (l *readLedger) gap(at *readPosition, gap *wire.Gap) error {
	l.gaps.Add(1)
	defer func() { at.cursor = gap.Next }()
	if gap.Reason == wire.GapCut && l.continues(at, gap.From) || gap.Reason == wire.GapReplaced && l.written {
		return nil
	}
	return fmt.Errorf("a reader at offset %d is told: %w", at.cursor.Offset, gap)
}

// checkEnd checks that the history has the last message that was confirmed or read.
func (l *readLedger) checkEnd(end uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if end < l.end && !l.written {
		return fmt.Errorf("the history ends at offset %d, and %d was confirmed or read", end, l.end-1)
	}
	return nil
}
