package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

// readerStream fills a reader's inbox from one stream after another. One goroutine uses it.
type readerStream struct {
	c        *Client
	patience time.Duration
	inbox    *readerInbox
	// open is the first frame of the next stream. Once Resume is set, its cursor follows the last complete message.
	open     wire.OpenReader
	reading  bool // the current stream has had its READING
	complete bool // a named reader has got all its messages
	// partial is the cursor after the message of which the inbox has got only the first arrived bytes, or zero.
	partial wire.Cursor
	arrived uint64

	items    []readerItem // not yet in the inbox
	repeated uint64       // the size of the pieces that came a second time since then
}

// run serves o and its replacements, and returns why the reader has ended.
func (s *readerStream) run(ctx context.Context, o *opened) error {
	var failedSince time.Time
	for failures := 0; ; failures++ {
		cause := s.serve(ctx, o)
		if s.open.Name != "" {
			s.loseName()
		}
		if s.reading || failures == 0 {
			failures, failedSince = 0, time.Now()
		}
		switch {
		case ctx.Err() != nil || s.c.ctx.Err() != nil:
			return ErrClosed
		case s.complete:
			return io.EOF
		case !retryable(cause) || time.Since(failedSince) > s.patience:
			return cause
		case isStopping(cause):
			s.c.leave(o.link)
		case failures > 0:
			wait.Sleep(ctx, backoff(failures, s.c.o.Jitter()))
		}
		s.open.Window, s.reading = s.inbox.restart(), false
		var err error
		if o, err = s.c.reopen(ctx, s.open.Queue, s.patience, o.link, cause, new(s.open)); err != nil {
			return err
		}
	}
}

// serve reads a stream until it ends, and returns the reason. That is io.EOF if the node has sent all messages.
func (s *readerStream) serve(ctx context.Context, o *opened) error {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { abandon(o.stream) })
	var granting sync.WaitGroup
	defer o.finish()
	defer granting.Wait()
	defer cancel()
	granting.Go(func() { s.writeGrants(ctx, o) })
	for {
		f, err := o.reader.Next()
		if errors.Is(err, io.EOF) {
			err = errors.New("the broker ended the stream")
		}
		if err != nil {
			err = o.link.lost(err)
		} else {
			err = s.handle(f)
		}
		if err != nil || !o.reader.Buffered() {
			s.inbox.add(s.items, s.repeated)
			clear(s.items)
			s.items, s.repeated = s.items[:0], 0
		}
		if _, done := f.(*wire.Done); done && s.open.Name != "" { // the reader keeps its name until it is closed
			s.complete = true
			s.inbox.markComplete()
		} else if err != nil {
			return err
		}
	}
}

// loseName forgets what a named reader has fetched ahead, because another reader may get those messages now.
func (s *readerStream) loseName() {
	before, dropped := s.inbox.dropAhead()
	if dropped {
		s.open.From.Cursor, s.partial, s.complete = before, wire.Cursor{}, false
	}
}

func (s *readerStream) writeGrants(ctx context.Context, o *opened) {
	for wait.For(ctx, s.inbox.grant) {
		if _, err := o.stream.Write(wire.Append(nil, &wire.Fetch{Limit: s.inbox.granted()})); err != nil {
			return // serve sees the failure too
		}
	}
}

func (s *readerStream) handle(f wire.Frame) error {
	switch f := f.(type) {
	case *wire.Reading:
		s.begin(f)
		return nil
	case *wire.Record:
		return s.record(f)
	case *wire.Gap:
		before := s.open.From.Cursor
		if f.Reason == wire.GapCut && f.From < before.Offset { // the reader has asked for a time that is cut
			before = wire.Cursor{UID: before.UID, Offset: f.From}
		}
		s.items = append(s.items, readerItem{gap: f, before: before})
		s.open.From.Cursor, s.partial = f.Next, wire.Cursor{}
		return nil
	case *wire.Done:
		return io.EOF
	}
	return frameError(f, "on a reader's stream")
}

// begin fixes the start and the end, so that a later stream does not find them again.
func (s *readerStream) begin(f *wire.Reading) {
	open := &s.open
	s.reading = true
	s.inbox.setStart(*f)
	if !f.Waits && (!open.Resume || f.At != open.From.Cursor) {
		s.items, s.partial = append(s.items, readerItem{moved: &f.At}), wire.Cursor{}
	}
	open.From = wire.Start{Kind: wire.StartCursor, Cursor: f.At}
	if f.Waits {
		s.inbox.sendLimit() // which shows that this client is alive
		return
	}
	open.Reset, open.Resume = false, true
	if !open.Follow {
		open.End = min(cmp.Or(open.End, f.End), f.End)
	}
}

func (s *readerStream) record(f *wire.Record) error {
	at, end := &s.open.From.Cursor, f.At+uint64(len(f.Data))
	after := wire.Cursor{UID: at.UID, Offset: f.Offset + 1, Epoch: f.Epoch}
	continues := after == s.partial
	switch {
	case !s.open.Resume || f.Offset != at.Offset || end > f.Length:
		return protocolError("a reader got offset %d in place of %d, or too many bytes", f.Offset, at.Offset)
	case continues && end <= s.arrived:
		s.repeated += f.Size()
		return nil
	case continues && f.At <= s.arrived:
		s.items = append(s.items, readerItem{piece: bytes.Clone(f.Data[s.arrived-f.At:]), size: f.Size()})
	case f.At != 0:
		return protocolError("a piece of offset %d is missing", f.Offset)
	default:
		headers, err := wire.ParseHeaders(f.Headers)
		if err != nil {
			return protocolError("the headers of offset %d are invalid", f.Offset)
		}
		s.items = append(s.items, readerItem{size: f.Size(), before: *at, record: &Record{
			Offset: f.Offset, Time: time.UnixMilli(int64(f.Time)), Headers: headers, Length: int64(f.Length), Cursor: after,
			piece: bytes.Clone(f.Data), left: int64(f.Length - end),
		}})
	}
	if s.partial, s.arrived = after, end; end == f.Length {
		*at, s.partial = after, wire.Cursor{}
	}
	return nil
}
