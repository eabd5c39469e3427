package archive

import (
	"errors"
	"io"
	"iter"

	"weida/broker/wire"
)

// Message is a message of a backup. Its records are verified again as they are read.
type Message struct {
	Offset uint64 // in the queue that it was taken from
	Length int64
	Properties
	Place *wire.RestoredPlace // nil unless the queue has a History
	// Bytes is a body of up to PieceSize bytes. It is valid until the next message is requested.
	Bytes []byte
	// Body reads a longer body, and is otherwise nil. It stays valid, and can seek to its start.
	Body io.ReadSeeker
}

// Settled reports whether the message is only in the history.
func (m *Message) Settled() bool { return m.Place != nil && m.Place.Settled }

// All yields the messages that a restore loads, in order. An error ends the iteration.
func (q *Queue) All() iter.Seq2[Message, error] {
	if q.History != nil {
		return q.withHistory
	}
	return q.backlog
}

func (q *Queue) backlog(yield func(Message, error) bool) {
	c := &cursor{file: q.file, at: q.first}
	for kept := q.kept; len(kept) > 0; {
		m, err := c.message()
		if err != nil {
			yield(Message{}, err)
			return
		}
		if m.Offset < kept[0].First {
			continue
		}
		if !yield(m, nil) {
			return
		}
		if m.Offset+1 == kept[0].End {
			kept = kept[1:]
		}
	}
}

// message reads the next message, and moves past its body.
func (c *cursor) message() (m Message, err error) {
	r, err := c.next()
	if err != nil {
		return m, err
	}
	if m, err = r.message(); err != nil || m.Length <= PieceSize {
		return m, err
	}
	m.Bytes, m.Body = nil, &body{cursor: cursor{file: c.file}, first: r.at, length: m.Length}
	return m, c.skipPieces(m.Length - PieceSize)
}

// body reads a body of several pieces.
type body struct {
	cursor cursor
	first  position // of the message's record
	length int64
	read   int64
	piece  []byte // the unread part of the current piece
}

func (b *body) Read(p []byte) (n int, err error) {
	switch {
	case b.read == b.length:
		return 0, io.EOF
	case len(b.piece) > 0:
	case b.read == 0:
		b.piece, err = b.firstPiece()
	default:
		b.piece, err = b.cursor.piece(b.length - b.read)
	}
	n = copy(p, b.piece)
	b.piece, b.read = b.piece[n:], b.read+int64(n)
	return n, err
}

func (b *body) firstPiece() ([]byte, error) {
	b.cursor.at = b.first
	r, err := b.cursor.next()
	if err != nil {
		return nil, err
	}
	m, err := r.message()
	return m.Bytes, err
}

// Seek reports the position, or returns to the start.
func (b *body) Seek(offset int64, whence int) (int64, error) {
	if offset != 0 || whence == io.SeekEnd {
		return b.read, errors.New("backup: a body can only seek to its start")
	}
	if whence == io.SeekStart {
		b.read, b.piece = 0, nil
	}
	return b.read, nil
}

// LeaveOut removes some messages from the backlog that a restore loads.
func (q *Queue) LeaveOut(unwanted func(*Message) bool) error {
	var kept Ranges
	for m, err := range q.backlog {
		if err != nil {
			return err
		}
		if !unwanted(&m) {
			kept.Add(Range{First: m.Offset, End: m.Offset + 1})
		}
	}
	q.kept = kept
	return q.recount()
}
