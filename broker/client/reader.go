package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"time"

	"weida/broker/wire"
)

// ReadOptions configure a Reader. The zero value reads all that the history has now.
type ReadOptions struct {
	From   wire.Start // see ParseStart
	End    uint64     // the offset before which the reader ends; 0 for none
	Follow bool       // wait for new messages
	// Clamp moves an offset outside the history to its nearest end. Otherwise one that was cut gives a gap, and one
	// beyond the end is refused, as is a time in the future.
	Clamp bool
	// Name, if not empty, has at most 64 bytes. The reader begins at the position that is stored under it, and From
	// counts only for a new name or with Reset. While another reader has the name, Next waits.
	Name  string
	Reset bool
	// Window is about how many bytes the reader fetches ahead. The default is 1 MiB.
	Window uint32
	// Patience is how long the reader tries to reach the queue's leader, each time. The default is 30 s.
	Patience time.Duration
}

const readWindow = 1 << 20

// Reader gets the messages of a queue's history in order of offset, and removes nothing. It goes on through a change of
// leader or a lost connection, without a repeat or a gap. Only a named reader may move: if another has had the name
// meanwhile, it goes on at the stored position. It drops what it has fetched ahead whenever it may have lost its name.
//
// One goroutine at a time may use Next, Cursor and the bodies. Any may use the other methods.
type Reader struct {
	c           *Client
	queue, name string
	token       uint64
	inbox       *readerInbox
	lifetime    context.Context
	cancel      context.CancelCauseFunc
	ended       chan struct{}

	cursor  wire.Cursor
	current *Record // the last one that Next has returned
}

// Read opens a reader, which the caller closes. It needs the consume permission. When Read returns, the start is fixed,
// unless the reader waits for its name. The errors are those of Peek, wire.NoHistory and wire.OutOfRange.
//
// The first call of Next reports a gap if the start is a time that is cut, or a cursor after messages that only an
// earlier queue of this name has had.
func (c *Client) Read(ctx context.Context, queue string, o ReadOptions) (*Reader, error) {
	at := o.From.Cursor
	if err := checkReader(queue, o.Name, o.From.Value, o.End, at.UID, at.Offset, at.Epoch); err != nil {
		return nil, err
	}
	if o.From.Kind > wire.StartCursor {
		return nil, outOfRange("The kind of start %d is unknown", o.From.Kind)
	}
	open := wire.OpenReader{
		Queue: queue, From: o.From, End: o.End, Window: uint64(cmp.Or(o.Window, readWindow)), Follow: o.Follow,
		Clamp: o.Clamp, Name: o.Name, Token: rand.Uint64N(wire.InstanceMax) + 1, Reset: o.Reset,
	}
	first, err := c.begin(ctx, queue, openTimeout(o.Patience), &open)
	if err != nil {
		return nil, err
	}
	lifetime, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	r := &Reader{
		c: c, queue: queue, name: o.Name, token: open.Token, inbox: newReaderInbox(open.Window), cancel: cancel,
		lifetime: lifetime, ended: make(chan struct{}),
	}
	go func() {
		defer close(r.ended)
		s := readerStream{c: c, open: open, patience: openTimeout(o.Patience), inbox: r.inbox}
		cause := s.run(lifetime, first)
		r.inbox.end(cause)
		cancel(cause)
	}()
	if err := r.inbox.awaitStart(ctx); err != nil {
		r.Close()
		return nil, err
	}
	r.cursor = r.Start().At
	return r, nil
}

// Start returns where the reader has begun, and what the history had then. While its Waits is set, another reader has
// the name, and At is not final.
func (r *Reader) Start() wire.Reading { return r.inbox.started() }

// Next returns the next message. The body of the previous one can then no longer be read, if it is longer than
// wire.InlineMax.
//
// The error is io.EOF at the end. A *wire.Gap reports missed messages, and the next call goes on after it. The reader
// also stays usable after ctx's error. Any other error is final.
func (r *Reader) Next(ctx context.Context) (*Record, error) {
	r.current = nil
	for {
		item, err := r.inbox.take(ctx, false)
		switch {
		case err != nil:
			return nil, err
		case item.record != nil:
			r.current, r.cursor = item.record, item.record.Cursor
			r.current.reader, r.current.ctx = r, ctx
			return r.current, nil
		case item.gap != nil:
			r.cursor = item.gap.Next
			return nil, item.gap
		case item.moved != nil:
			r.cursor = *item.moved
		}
	}
}

// AwaitName waits until the reader has its name. It returns the error of ctx, or the one that has ended the reader.
func (r *Reader) AwaitName(ctx context.Context) error { return r.inbox.awaitActive(ctx) }

// NameLost returns a channel that gets a value when the reader has connected again, and another has its name. The
// reader then waits for the name. The channel holds one value, and is never closed.
func (r *Reader) NameLost() <-chan struct{} { return r.inbox.lost }

// Context returns a context that ends when the reader fetches no more. Its cause is the final error of Next, such as
// wire.Unsubscribed after an operator has closed the reader.
func (r *Reader) Context() context.Context { return r.lifetime }

// Ready reports whether Next would return without waiting.
func (r *Reader) Ready() bool { return r.inbox.ready() }

// Cursor returns the place after the last message or gap that Next has returned.
func (r *Reader) Cursor() wire.Cursor { return r.cursor }

// Store stores a cursor under the reader's name, as durably as the queue stores messages. Store a record's Cursor after
// it and all earlier ones are handled. The error is wire.ReaderConflict if another reader has had the name since.
func (r *Reader) Store(ctx context.Context, cursor wire.Cursor) error {
	if r.name == "" {
		return errors.New("client: a reader without ReadOptions.Name cannot store its position")
	}
	return r.c.ChangeReader(ctx, wire.ChangeReader{
		Queue: r.queue, Name: r.name, Action: wire.ReaderAdvance, Cursor: cursor, Condition: r.token,
	})
}

// Close ends the reader and gives up its name. It stores nothing.
func (r *Reader) Close() {
	r.inbox.close()
	r.cancel(ErrClosed)
	<-r.ended
}

// Record is a message of a history. It reads its body, under the context that Next was given.
type Record struct {
	Offset  uint64
	Time    time.Time // of its publish, by the clock of the queue's leader
	Headers wire.Headers
	Length  int64       // of the body, in bytes
	Cursor  wire.Cursor // the place after this message

	reader *Reader
	ctx    context.Context
	piece  []byte // has arrived and is not read
	left   int64  // the bytes after piece
}

// ErrRecordBroken says that the rest of a record's body will not come. The next call of Reader.Next reports the gap, or
// returns the message that has taken the record's place. Do not store the record's cursor.
var ErrRecordBroken = errors.New("client: the message has left the history while its body was being read")

// Read implements io.Reader.
func (m *Record) Read(p []byte) (int, error) {
	if len(m.piece) == 0 {
		if m.left == 0 {
			return 0, io.EOF
		}
		if m.reader.current != m {
			return 0, ErrBodyGone
		}
		item, err := m.reader.inbox.take(m.ctx, true)
		if errors.Is(err, io.EOF) {
			return 0, ErrRecordBroken
		} else if err != nil {
			return 0, err
		}
		m.piece, m.left = item.piece, m.left-int64(len(item.piece))
	}
	n := copy(p, m.piece)
	m.piece = m.piece[n:]
	return n, nil
}

// Bytes returns the part of the body that has not been read. The caller may keep it.
func (m *Record) Bytes() ([]byte, error) {
	if m.left == 0 {
		return m.piece, nil
	}
	whole, err := io.ReadAll(m)
	m.piece = whole
	if err != nil {
		return nil, err
	}
	return whole, nil
}
