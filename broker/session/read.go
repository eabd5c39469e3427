package session

import (
	"cmp"
	"context"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

const (
	// waitingShareDivisor gives the part of its share of memory that a reader may keep while it waits for a FETCH.
	waitingShareDivisor = 4
	// rereadPause is how long a reader waits after a body could not be read.
	rereadPause = 200 * time.Millisecond
)

// reader is one stream that reads a queue's history.
type reader struct {
	session *session
	queue   *engine.Queue
	open    wire.OpenReader
	out     *sharedWriter
	frames  writeBuffer
	limit   atomic.Uint64 // of the last FETCH
	fetched chan struct{} // signals a FETCH
	closed  atomic.Bool   // by an operator
	sent    uint64        // counts against limit
	gap     *wire.Gap     // is not sent yet, because the next one may continue it
}

// read serves a reader's stream.
func (s *session) read(ctx context.Context, stream channel.Stream, in *wire.Reader, open wire.OpenReader) {
	loc := s.server.locator
	q, term, refused := s.findStart(ctx, &open)
	if refused == nil && !q.Enter() {
		refused = loc.gone(q)
	}
	if refused != nil {
		s.refuse(stream, refused)
		return
	}
	defer q.Leave()
	ctx, cancel := context.WithCancel(ctx)
	for _, end := range []context.Context{q.Context(), term.Context(), s.work(), stream.Context()} {
		defer context.AfterFunc(end, cancel)()
	}
	defer s.forwarder.afterSilence(cancel)()
	defer context.AfterFunc(ctx, func() { limitWrites(stream) })()
	r := &reader{
		session: s, queue: q, open: open, fetched: make(chan struct{}, 1),
		out: &sharedWriter{stream: stream, memory: s.server.o.Memory.Outgoing.NewHolder()},
	}
	r.limit.Store(open.Window)
	var fetching sync.WaitGroup
	var malformed *wire.Error
	fetching.Go(func() {
		malformed = r.readFetches(in)
		cancel()
	})
	if refused = r.run(ctx, cancel, term); ctx.Err() != nil {
		refused = s.whyNoWork()
	}
	cancel()
	stream.CancelRead(0)
	fetching.Wait()
	switch {
	case r.closed.Load():
		refused = &wire.Error{Code: wire.Unsubscribed, Detail: "An operator has closed the reader"}
	case refused != nil:
	case q.Context().Err() != nil:
		refused = loc.gone(q)
	case term.Context().Err() != nil:
		refused = loc.moved(q)
	}
	s.refuse(stream, cmp.Or(malformed, refused))
}

// readFetches reads the client's frames until they end.
func (r *reader) readFetches(in *wire.Reader) *wire.Error {
	for {
		f, err := in.Next()
		if err != nil {
			return readError(err)
		}
		fetch, ok := f.(*wire.Fetch)
		if !ok {
			return &wire.Error{Code: wire.Malformed, Detail: "A reader cannot send " + f.Type().String()}
		}
		r.limit.Store(max(fetch.Limit, r.limit.Load()))
		wait.Notify(r.fetched)
	}
}

// run finds the reader's start, and sends its messages. The reader has its name until the client ends the stream.
func (r *reader) run(ctx context.Context, cancel func(), term *engine.LeaderTerm) *wire.Error {
	q, open := r.queue, &r.open
	// A deposed leader would give a wrong end, or take the messages of its successor for lost.
	if !open.Follow || open.From.Kind != wire.StartCursor || q.Replaced(open.From.Cursor) != nil {
		if refused := r.session.confirm(ctx, q); refused != nil {
			return refused
		}
	}
	start, refused := q.Seek(open.From, open.Clamp)
	if refused != nil || !r.write(&wire.Opened{Offer: q.Offer()}) {
		return refused
	}
	cut := r.queue.CutSince(r.open.From, start)
	if open.Name != "" {
		waiting := &wire.Reading{At: start.At, First: start.First, End: start.End}
		holder := engine.NameHolder{Token: open.Token, Client: r.client(), End: func(closed bool) {
			r.closed.CompareAndSwap(false, closed)
			cancel()
		}}
		release := q.HoldNameFor(ctx, term, open.Name, holder, sync.OnceFunc(func() {
			waiting.Waits = true
			r.write(waiting)
		}))
		if release == nil {
			return nil
		}
		defer release()
		if waiting.Waits && open.Reset && !r.isAlive(ctx, waiting) { // a killed client must not move the position later
			return nil
		}
		if start, refused = r.claim(ctx, start); refused != nil {
			return refused
		}
	}
	if start.Truncated { // a stored position has not replaced the start
		r.gap = cut
	}
	if err := write(r.out, r.appendGap(wire.Append(nil, &start))); err != nil {
		return nil
	}
	if r.gap = q.Replaced(start.At); r.gap != nil {
		start.At = r.gap.Next
	}
	end := cmp.Or(open.End, math.MaxUint64)
	if !open.Follow {
		end = min(end, start.End)
	}
	return r.send(ctx, start.At.Offset, end)
}

func (r *reader) client() engine.ReaderClient {
	return engine.ReaderClient{Identity: r.session.owner, From: r.session.from}
}

// isAlive sends a frame that the client answers with a FETCH, and waits for that.
func (r *reader) isAlive(ctx context.Context, question *wire.Reading) bool {
	select {
	case <-r.fetched:
	default:
	}
	if !r.write(question) {
		return false
	}
	return wait.For(ctx, r.fetched)
}

// claim makes this reader the holder of its name in the log, and returns where it begins.
func (r *reader) claim(ctx context.Context, asked wire.Reading) (wire.Reading, *wire.Error) {
	action, at := queue.ReaderClaim, asked.At
	if r.open.Reset {
		action = queue.ReaderReset
	}
	var known bool
	r.queue.Read(func(s *queue.State) { _, known = s.Reader(r.open.Name) })
	e, refused := r.session.askReader(ctx, r.queue, action, r.open.Name, at, r.open.Token)
	if refused != nil {
		return asked, refused
	}
	if !r.open.Resume || !e.Seen {
		at.Offset, at.Epoch = e.Offset, e.Term
	}
	start, refused := r.queue.Seek(wire.Start{Kind: wire.StartCursor, Cursor: at}, false)
	start.Truncated = asked.Truncated && (!known || r.open.Reset)
	return start, refused
}

func (r *reader) write(f wire.Frame) bool { return write(r.out, wire.Append(nil, f)) == nil }

// send sends the messages from an offset up to end, and then waits until ctx ends.
func (r *reader) send(ctx context.Context, from, end uint64) *wire.Error {
	source := r.queue.NewReaderFor(r.client(), r.open.Name, from, end)
	defer source.Close()
	defer func() { r.out.memory.Release(source.Held()) }()
	for ctx.Err() == nil {
		h, grown, refused := r.queue.History()
		if refused != nil {
			return refused
		}
		if source.Next() < min(end, h.End) && r.sent < r.limit.Load() {
			if !r.sendSome(ctx, source, min(end, h.End), h.End-source.Next() > warmMessages) {
				return nil
			}
			continue
		}
		if write(r.out, r.appendGap(nil)) != nil {
			return nil
		}
		if source.Next() >= end {
			if r.write(&wire.Done{}) {
				<-ctx.Done()
			}
			return nil
		}
		if source.Next() < h.End {
			grown = nil
		}
		select {
		case <-grown:
		case <-r.fetched:
		case <-ctx.Done():
		}
	}
	return nil
}

// sendSome makes one write of messages. It returns false if the stream has ended.
func (r *reader) sendSome(ctx context.Context, source *engine.Reader, end uint64, cold bool) bool {
	server, most := r.session.server, deliverPiece
	if server.o.Memory.Outgoing.Tight() {
		most = memory.OwnBytes
	}
	if cold && !server.coldReads.begin(ctx) {
		return false
	}
	buf, began := r.frames.borrow(), time.Now()
	r.out.memory.Release(source.Held())
	gap, err := source.Read(end, func(f *wire.Record) bool {
		buf = wire.Append(r.appendGap(buf), f)
		r.sent += f.Size()
		return len(buf) < most && r.sent < r.limit.Load()
	})
	scarce := server.o.Memory.Outgoing.Tight() || source.Held() > r.out.memory.Room()/waitingShareDivisor
	if scarce && r.sent >= r.limit.Load() { // the client may never fetch the rest
		source.Suspend()
	}
	r.out.memory.Add(source.Held())
	var pause time.Duration
	if cold {
		took := time.Since(began)
		runtime.Gosched() // see giveWay
		pause = server.coldReads.end(took, time.Now())
	}
	switch {
	case gap == nil:
	case r.gap != nil && r.gap.Reason == gap.Reason:
		r.gap.End, r.gap.Next = gap.End, gap.Next
	default:
		buf = r.appendGap(buf)
		r.gap = gap
	}
	written := write(r.out, buf) == nil
	r.frames.giveBack(buf)
	if err != nil {
		r.queue.Log().Debug("a reader waits for a message", "offset", source.Next(), "err", err)
		pause = rereadPause
	}
	if pause > 0 {
		wait.Sleep(ctx, pause)
	}
	return written
}

func (r *reader) appendGap(buf []byte) []byte {
	if r.gap != nil {
		buf = wire.Append(buf, r.gap)
		r.gap = nil
	}
	return buf
}
