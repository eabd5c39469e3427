package session

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"

	"weida/broker/access"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// findHistory is locator.find for a queue with history. uid is that of a cursor, or 0.
func (s *session) findHistory(ctx context.Context, name string, uid uint64) (
	*engine.Queue, *engine.LeaderTerm, *wire.Error,
) {
	loc := s.server.locator
	q, term, refused := loc.find(ctx, name)
	if refused != nil {
		return nil, nil, refused
	}
	if uid > uint64(q.ID()) && loc.queues.CatchUp(ctx) {
		if current, _ := loc.queues.Current(name); current == q.ID() {
			return nil, nil, &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
				"The cursor is of the queue with the uid %d, and this one has %d", uid, uint64(current))}
		}
	}
	if uid != 0 && uid != uint64(q.ID()) {
		return nil, nil, checkUID(q, uid)
	}
	// History may have been set a moment ago, and is then on its way into the queue's log.
	for until := time.Now().Add(historyWait); ; {
		if _, _, refused = q.History(); refused == nil || time.Now().After(until) || !wait.Sleep(ctx, historyWait/10) {
			return q, term, refused
		}
	}
}

// findStart is findHistory for a reader. It converts the cursor of an earlier queue at which a new reader begins. A
// reader that is under way ends with its queue.
func (s *session) findStart(ctx context.Context, open *wire.OpenReader) (
	*engine.Queue, *engine.LeaderTerm, *wire.Error,
) {
	at := &open.From.Cursor
	if !open.Resume {
		q, refused := s.findRestored(ctx, open.Queue)
		if refused != nil {
			return nil, nil, refused
		}
		if open.From.Kind == wire.StartCursor {
			*at = q.OwnCursor(*at)
		}
	}
	return s.findHistory(ctx, open.Queue, at.UID)
}

const (
	historyWait = 300 * time.Millisecond
	restoreWait = 20 * time.Second // below the timeouts of clients, so that they learn the reason
)

// findRestored is locator.find that also waits while a restore loads the queue's history.
func (s *session) findRestored(ctx context.Context, name string) (*engine.Queue, *wire.Error) {
	q, _, refused := s.findRestoredWithin(ctx, name, restoreWait)
	return q, refused
}

func (s *session) findRestoredWithin(ctx context.Context, name string, patience time.Duration) (
	*engine.Queue, *engine.LeaderTerm, *wire.Error,
) {
	for until := time.Now().Add(patience); ; {
		q, term, refused := s.server.locator.find(ctx, name)
		if refused != nil {
			return nil, nil, refused
		}
		refused = q.CheckRestored()
		if refused == nil || !time.Now().Before(until) || s.work().Err() != nil || !wait.Sleep(ctx, historyWait) {
			return q, term, refused
		}
	}
}

// confirm proves that this node still leads a queue, so that its state is the latest.
func (s *session) confirm(ctx context.Context, q *engine.Queue) (refused *wire.Error) {
	if q.Replicated() {
		_, refused = s.server.locator.ask(ctx, q, queue.Continue())
	}
	return refused
}

// describeHistory answers ASK_HISTORY.
func (s *session) describeHistory(ctx context.Context, w io.Writer, f wire.AskHistory) {
	var info wire.HistoryInfo
	if f.Name != "" { // a reader chooses its start by the answer
		if _, refused := s.findRestored(ctx, f.Queue); refused != nil {
			s.reply(w, &info, refused)
			return
		}
	}
	q, _, refused := s.findHistory(ctx, f.Queue, 0)
	if refused == nil {
		refused = s.confirm(ctx, q)
	}
	if refused == nil {
		out := frameBuffer{to: w}
		for _, r := range q.Readers() {
			if f.Name == "" || f.Name == r.Name {
				out.add(&r)
			}
		}
		out.flush()
		info, _, refused = q.History()
	}
	s.reply(w, &info, refused)
}

// cutHistory answers CUT_HISTORY.
func (s *session) cutHistory(ctx context.Context, w io.Writer, f wire.CutHistory) {
	var e queue.Effect
	q, _, err := s.findHistory(ctx, f.Queue, f.UID)
	if err == nil {
		if _, denied := s.authorize(ctx, need{access.Admin, f.Queue}); denied != nil { // see leaderDecides
			s.auditDenial(&f, f.Queue, denied)
			s.refuse(w, denied)
			return
		}
		e, err = s.server.locator.ask(ctx, q, queue.Command{Kind: queue.CutHistory, Offset: f.Before})
	}
	s.auditChange(&f, f.Queue, err, slog.Uint64("count", e.Count))
	s.reply(w, &wire.Purged{Count: e.Count, Left: e.Left}, err)
}

var readerActions = [...]queue.ReaderAction{
	wire.ReaderSet: queue.ReaderReset, wire.ReaderAdvance: queue.ReaderAdvance, wire.ReaderCreate: queue.ReaderCreate,
	wire.ReaderReplace: queue.ReaderReplace, wire.ReaderDelete: queue.ReaderDelete,
}

// findForChange is findHistory for a change of a named reader. It converts the cursor of a queue from which the history
// is restored. A reader that is under way ends with its queue.
func (s *session) findForChange(ctx context.Context, f *wire.ChangeReader) (
	*engine.Queue, *engine.LeaderTerm, *wire.Error,
) {
	q, term, refused := s.server.locator.find(ctx, f.Queue)
	if refused != nil {
		return q, term, refused
	}
	if f.Action != wire.ReaderAdvance && f.Action != wire.ReaderDelete {
		f.Cursor, refused = q.RestoredCursor(f.Cursor)
	}
	if refused != nil {
		return nil, nil, refused
	}
	return s.findHistory(ctx, f.Queue, f.Cursor.UID)
}

// changeReader answers CHANGE_READER.
func (s *session) changeReader(ctx context.Context, w io.Writer, f wire.ChangeReader) {
	q, term, err := s.findForChange(ctx, &f)
	if err == nil && (f.Action != wire.ReaderAdvance || f.Condition == 0) {
		// A reader that has just closed its stream, or that of an earlier leader, gives up the name soon.
		waiting, cancel := context.WithTimeout(ctx, engine.ReaderGrace+time.Second)
		defer cancel()
		if release := q.HoldName(waiting, term, f.Name, 0, func() {}, nil); release != nil {
			defer release()
		} else {
			err = &wire.Error{Code: wire.ReaderConflict, Detail: "A connected reader has the name " + quote(f.Name)}
		}
	}
	if err == nil {
		_, err = s.askReader(ctx, q, readerActions[f.Action], f.Name, f.Cursor, f.Condition)
	}
	if f.Action == wire.ReaderSet || f.Action == wire.ReaderDelete {
		s.auditChange(&f, f.Queue, err, slog.String("reader", f.Name), slog.Bool("deletes", f.Action == wire.ReaderDelete))
	}
	s.reply(w, &wire.Done{}, err)
}

// askReader puts an engine.Queue.ReaderCommand into the log.
func (s *session) askReader(ctx context.Context, q *engine.Queue, action queue.ReaderAction, name string,
	at wire.Cursor, condition uint64,
) (e queue.Effect, _ *wire.Error) {
	c, refused := q.ReaderCommand(action, name, at, condition)
	if refused == nil {
		e, refused = s.server.locator.ask(ctx, q, c)
	}
	if refused == nil {
		refused = engine.ReaderRefusal(e)
	}
	return e, refused
}
