package session

import (
	"context"
	"errors"
	"fmt"
	"io"

	"weida/broker/access"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
	"weida/raftstore"
)

// exportPage is how many messages an export looks up at a time.
const exportPage = 1024

// current returns the queue with that name and uid, once prove has shown that its state is the latest.
func (s *session) current(ctx context.Context, name string, uid uint64,
	prove func(context.Context, *engine.Queue) *wire.Error,
) (*engine.Queue, *wire.Error) {
	loc := s.server.locator
	q, _, refused := loc.find(ctx, name)
	if refused == nil {
		refused = checkUID(q, uid)
	}
	if refused == nil {
		refused = prove(ctx, q)
	}
	return q, refused
}

// checkUID refuses a queue that only has the name of the one that a client means.
func checkUID(q *engine.Queue, uid uint64) *wire.Error {
	switch {
	case uint64(q.ID()) > uid:
		return &wire.Error{Code: wire.QueueDeleted, Detail: "A newer queue has the name " + quote(q.Name())}
	case uint64(q.ID()) < uid:
		return &wire.Error{Code: wire.NotReady, Detail: "This node still has an older queue of that name"}
	}
	return nil
}

// inventory sends the offsets of a queue's messages.
func (s *session) inventory(ctx context.Context, w io.Writer, f wire.OpenInventory) {
	forBackup := s.key != access.MoverKey && f.Producer == "" // movers and restores have other questions
	q, refused := s.current(ctx, f.Queue, f.Group, func(ctx context.Context, q *engine.Queue) *wire.Error {
		if forBackup && !q.HasProposals() {
			return s.server.locator.readIndex(ctx, q)
		}
		return s.confirm(ctx, q) // its entry follows all earlier publishes and acks
	})
	// The backup of a release without history would save a stream as empty.
	if refused == nil && forBackup && q.CheckBacklog() != nil {
		refused = &wire.Error{Code: wire.IsStream, Detail: "The queue is a stream; back it up with the nodes' release"}
	}
	if refused != nil {
		s.refuse(w, refused)
		return
	}
	s.auditBackup(&f, f.Queue)
	var view *queue.View
	var end wire.Inventory
	q.Read(func(state *queue.State) {
		view = state.View()
		end.Missing, end.Next = state.Sequences(f.Producer)
	})
	counts := view.Counts()
	end.Bytes = counts.Bytes - counts.Present()*queue.MessageCost
	out := frameBuffer{to: w}
	if s.key != access.MoverKey {
		for first, n := range view.Offsets {
			if out.add(&wire.Offsets{First: first, Count: n}); out.err != nil {
				break
			}
		}
	} else if n := counts.Present(); n > 0 {
		// A mover needs only the number of messages, and asks often. Priorities can leave millions of ranges.
		out.add(&wire.Offsets{Count: n})
	}
	out.add(&end)
	if out.flush(); out.err != nil {
		q.Log().Debug("inventory ended", "err", out.err)
	}
}

// copies sends which targets have copies of a queue's dead messages.
func (s *session) copies(ctx context.Context, w io.Writer, f wire.OpenCopies) {
	q, refused := s.current(ctx, f.Queue, f.Group, s.server.locator.readIndex)
	if refused != nil {
		s.refuse(w, refused)
		return
	}
	s.auditBackup(&f, f.Queue)
	var view *queue.View
	q.Read(func(state *queue.State) { view = state.View() })
	out := frameBuffer{to: w}
	for _, target := range view.CopyTargets() {
		for first, end := range view.Copies(target) {
			out.add(&wire.Copies{Target: target, First: first, Count: end - first})
		}
	}
	out.add(&wire.Done{})
	if out.flush(); out.err != nil {
		q.Log().Debug("the list of copies ended", "err", out.err)
	}
}

// export sends the bodies of a queue's messages. It goes on after a leader change, because committed messages are the
// same on every replica. The type of the request says how much it tells of each message.
func (s *session) export(ctx context.Context, w io.Writer, f wire.OpenExport, request wire.Type) {
	q, refused := s.current(ctx, f.Queue, f.Group, s.server.locator.readIndex)
	if refused != nil {
		s.refuse(w, refused)
		return
	}
	s.auditBackup(&f, f.Queue)
	e := exporter{
		queue: q, request: request, whyEnd: s.whyNoWork, readable: s.readable,
		piece: make([]byte, wire.InlineMax), timeZero: q.TimeZero(),
		out: frameBuffer{to: paced(w, s.server.o.InlineBodies)}, // like a large body, it gives way to small messages
	}
	var scheduled *queue.View
	q.Read(func(s *queue.State) {
		if s.HasScheduled() {
			scheduled = s.View()
		}
	})
	if scheduled != nil {
		e.arrivalOf = scheduled.ArrivalOf()
		e.arrivals = scheduled.Arrivals()
	}
	if refused = e.run(ctx, f.From, f.End); refused == nil {
		e.out.add(&wire.Done{})
	}
	if e.out.flush(); e.out.err != nil {
		q.Log().Debug("export ended", "err", e.out.err)
		return
	}
	s.refuse(w, refused)
}

// exporter writes messages as EXPORT_DATA frames.
type exporter struct {
	queue    *engine.Queue
	request  wire.Type
	timeZero int64                       // see engine.Queue.TimeZero; one for all pages keeps due times in order
	times    describer                   // for the current page
	readable func(headers []byte) []byte // see session.readable
	whyEnd   func() *wire.Error          // not nil once the node stops or the permission is lost
	out      frameBuffer
	piece    []byte
	frame    wire.ExportData

	// These are from the queue's view at the start. arrivalOf is nil unless that has scheduled messages.
	arrivalOf func(*queue.Message) uint64
	arrivals  uint64
}

func (e *exporter) run(ctx context.Context, from, end uint64) *wire.Error {
	for more := true; more && from < end; {
		var page []queue.Message
		page, from, more = e.queue.Peek(from, exportPage)
		e.times = newDescriber(e.queue)
		for i := range page {
			if page[i].Offset >= end || e.out.err != nil {
				return nil
			}
			giveWay(i)
			if refused := e.message(ctx, &page[i]); refused != nil {
				return refused
			}
		}
	}
	return nil
}

// message sends one message, or nothing if it has left the queue and its body is gone.
func (e *exporter) message(ctx context.Context, m *queue.Message) *wire.Error {
	headers, body, err := openWith(ctx, e.queue.OpenMessage, m)
	if err != nil && !holds(e.queue, m) {
		return nil
	}
	if err != nil {
		return e.unreadable(m, err)
	}
	defer func() { _ = body.Close() }() // read only
	if e.request != wire.TypeOpenExport {
		info := e.times.describe(m)
		if e.request == wire.TypeOpenBackup {
			info.Backup = e.times.forBackup(m)
			headers = e.withSchedule(withError(headers, m), m)
		}
		if info.Attempt, info.Headers = m.Attempt, e.readable(headers); informs(&info) {
			e.out.add(&info)
		}
	}
	for left := payloadLength(m); ; {
		if why := e.whyEnd(); why != nil {
			return why
		}
		piece := e.piece[:min(left, wire.InlineMax)]
		left -= uint64(len(piece))
		if err := readPiece(body, piece, left == 0); err != nil {
			return e.unreadable(m, err)
		}
		e.frame = wire.ExportData{Offset: m.Offset, Length: payloadLength(m), Data: piece}
		if e.out.add(&e.frame); left == 0 || e.out.err != nil {
			return nil
		}
	}
}

// withError adds its last error to the headers of a dead message, so that it reaches the dead-letter queue after a
// restore.
func withError(headers []byte, m *queue.Message) []byte {
	if m.Dead == 0 || m.Error == "" {
		return headers
	}
	own, err := wire.ParseHeaders(headers)
	if failed := own.With(wire.HeaderError, m.Error); err == nil && deaths.Fits(own, failed, true) {
		return failed.Append(nil)
	}
	return headers
}

// readPiece fills piece. After the last piece it reads on to the end, where a large body's digest is checked.
func readPiece(body io.Reader, piece []byte, last bool) error {
	if _, err := io.ReadFull(body, piece); err != nil || !last {
		return err
	}
	extra, err := io.Copy(io.Discard, body)
	if extra > 0 {
		return fmt.Errorf("the body has %d bytes too many", extra)
	}
	return err
}

// unreadable returns the error for a body that could not be read. Only the loss of every copy is final.
func (e *exporter) unreadable(m *queue.Message, err error) *wire.Error {
	e.queue.Log().Warn("a message cannot be exported", "offset", m.Offset, "err", err)
	damaged, ok := errors.AsType[*raftstore.DamagedError](err)
	if (ok && damaged.Alone || lost(e.queue, err)) && holds(e.queue, m) {
		return &wire.Error{Code: wire.BodyDamaged, Detail: fmt.Sprintf("Its offset is %d", m.Offset)}
	}
	return &wire.Error{Code: wire.NotReady, Detail: fmt.Sprintf("The message at offset %d cannot be read now", m.Offset)}
}

// frameBuffer gathers frames into writes of about deliverPiece bytes. After a failed write it drops all frames.
type frameBuffer struct {
	to  io.Writer
	buf []byte
	err error
}

func (b *frameBuffer) add(f wire.Frame) {
	if b.buf = wire.Append(b.buf, f); len(b.buf) >= deliverPiece {
		b.flush()
	}
}

func (b *frameBuffer) flush() {
	if b.err == nil {
		b.err = write(b.to, b.buf)
	}
	b.buf = b.buf[:0]
}
