package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
	"weida/cmd/weida/internal/messages"
)

// This file holds what backup and restore do about a queue's history and its named readers.

// history describes the history that the backup takes, or returns nil. It precedes the copy of the backlog, so each of
// its messages is either settled or in that copy.
func (c *queueCopy) history(ctx context.Context, it *adminclient.Resource) (*client.History, error) {
	if c.SkipHistory || !specOf[control.QueueSpec](it.Spec).KeepsHistory() {
		return nil, nil
	}
	var h client.History
	err := c.read(ctx, func() (err error) {
		h, err = c.client.History(ctx, c.name, "")
		return err
	})
	if adminclient.HasCode(err, wire.NoHistory) { // the spec is changing
		return nil, nil
	}
	return &h, err
}

// historyCopy is the progress of copying one history.
type historyCopy struct {
	*queueCopy
	backlog    archive.Ranges
	at         wire.Cursor
	first, end uint64
	written    uint64 // messages
	settled    uint64 // those of them that are not in the backlog
	cut, lost  uint64 // messages that are left out
}

// saveHistory writes the history up to h.End, or to the end of the copied backlog if that is later.
func (c *queueCopy) saveHistory(ctx context.Context, h *client.History, backlog archive.Ranges, line *Line) error {
	hc := &historyCopy{queueCopy: c, backlog: backlog, first: h.First, end: h.End}
	hc.at = wire.Cursor{UID: c.uid, Offset: h.First}
	if n := len(backlog); n > 0 {
		hc.end = max(hc.end, backlog[n-1].End)
	}
	c.writer.BeginHistory()
	err := c.read(ctx, func() error { return hc.run(ctx) })
	if err == nil && hc.written == 0 && hc.end > 0 {
		// An empty message, which the restore cuts, makes the queue go on at its offset.
		hc.first = hc.end
		err = c.writer.HistoryMessage(hc.end-1, 0, 0, nil, strings.NewReader(""))
	}
	if err != nil {
		return err
	}
	line.Messages += hc.settled
	line.Cut, line.Lost, line.Incomplete = hc.cut, hc.lost, hc.cut > (hc.end-h.First)/10
	if hc.cut > 0 {
		line.Notes = append(line.Notes, "cut from its history during the backup, and left out: "+
			wording.Amount(hc.cut, "message"))
	}
	if hc.lost > 0 {
		line.Notes = append(line.Notes, "lost from its history, and left out: "+wording.Amount(hc.lost, "message"))
	}
	saved := archive.History{First: hc.first}
	if saved.Origins, err = c.origins(ctx, hc.end); err != nil {
		return err
	}
	for _, r := range h.Readers {
		if messages.IsReplay(r.Name) { // its progress is a producer id, which no backup has
			line.Notes = append(line.Notes, "the unfinished "+r.Name+" cannot be continued after a restore")
			continue
		}
		offset, err := c.nextOffset(ctx, r.Cursor)
		if err != nil {
			return err
		}
		saved.Readers = append(saved.Readers, archive.Reader{Name: r.Name, Offset: offset})
	}
	return c.writer.EndHistory(saved)
}

func (c *historyCopy) run(ctx context.Context) error {
	if c.at.Offset >= c.end {
		return nil
	}
	r, err := c.client.Read(ctx, c.name, client.ReadOptions{
		From: wire.Start{Kind: wire.StartCursor, Cursor: c.at}, End: c.end, Patience: c.Timeout,
	})
	if err != nil {
		return err
	}
	defer r.Close()
	if r.Start().At.UID != c.uid {
		return &wire.Error{Code: wire.QueueDeleted}
	}
	for {
		m, err := r.Next(ctx)
		if gap, ok := errors.AsType[*wire.Gap](err); ok {
			err = c.gap(gap)
		} else if errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = c.record(m)
		}
		if err != nil && !errors.Is(err, client.ErrRecordBroken) { // a gap follows that
			return err
		}
	}
}

func (c *historyCopy) gap(gap *wire.Gap) error {
	switch c.at = gap.Next; gap.Reason {
	case wire.GapCut: // the queue has cut the earlier ones too
		c.cut += gap.End - c.first
		c.first, c.written, c.settled, c.lost = gap.End, 0, 0, 0
		return c.writer.CutHistory()
	case wire.GapLost:
		c.lost += gap.End - gap.From
		return nil
	default:
		return errors.New("it has lost messages in a power cut during the backup; try again")
	}
}

func (c *historyCopy) record(m *client.Record) error {
	length, headers, settled := m.Length, m.Headers, uint64(1)
	if c.backlog.Has(m.Offset) {
		length, headers, settled = 0, nil, 0
	}
	if err := c.writer.HistoryMessage(m.Offset, uint64(m.Time.UnixMilli()), length, headers, c.bar.Count(m)); err != nil {
		return err
	}
	c.at = m.Cursor
	c.written++
	c.settled += settled
	c.retry.progressed()
	return nil
}

// producerOf returns the id under which the messages of a queue are published. With its history, they have other
// sequences than without.
func (r *restoreRun) producerOf(s *restoreStep) string {
	if s.queue.History != nil {
		return r.producer + "-history"
	}
	if slices.Contains(r.filtered, s.queue) {
		return fmt.Sprintf("%s-%d-%d", r.producer, s.queue.Messages, s.queue.Bytes)
	}
	return r.producer
}

// checkHistory checks that a queue can take its history with the same offsets.
func (p *restorePlanner) checkHistory(ctx context.Context, s *restoreStep, spec *control.QueueSpec) error {
	q := s.queue
	switch age := time.Duration(spec.History.Age); {
	case spec.Stream && q.Settled < q.Messages:
		return errors.New("it exists as a stream, and the backup has messages for workers; delete it")
	case q.History == nil:
		return nil
	case !spec.KeepsHistory():
		return errors.New("it exists without history; give it a spec.history, or pass --skip-history")
	case age != 0 && !q.Earliest.IsZero() && time.Since(q.Earliest) > age:
		s.note("some of its history is older than spec.history.age by now, and is cut at once; to keep it, create the " +
			"queue with a higher age first")
	}
	if s.existing == nil {
		return nil
	}
	limit, own := spec.History.Bytes, specOf[control.QueueSpec](q.Spec).History.Bytes
	need := q.Bytes + q.Messages*control.MessageOverhead
	if limit != 0 && limit < need && (own == 0 || limit < own) {
		s.note("its spec.history.bytes is %d, and its history takes up to %d, so the oldest messages may be cut at once; "+
			"to keep them, raise that limit first", limit, need)
	}
	h, err := p.client.History(ctx, q.Name, "")
	if err == nil && s.stored > 0 {
		return checkNextOffset(s, h.End)
	}
	if err == nil && h.End > 0 {
		return fmt.Errorf("it has had %s, so its history cannot get its offsets; delete it, or pass --skip-history",
			wording.Amount(h.End, "message"))
	}
	if h.Connected > 0 {
		s.note("it has %s connected, which would get every restored message; stop its readers first",
			wording.Amount(h.Connected, "reader"))
	}
	return err
}

// ownOffset returns the offset that a restored message must get. One that precedes the history may get any.
func ownOffset(q *archive.Queue, m *archive.Message) (offset uint64, fixed bool) {
	if m.Place == nil || (m.Place.Offset == 0 && q.History.First > 0) {
		return 0, false
	}
	return m.Place.Offset, true
}

// offsetTaken is the error for a queue in which a restored message cannot have its offset.
func offsetTaken(offset uint64) error {
	return fmt.Errorf("other messages were published to it during the restore, so the offset %d of its history is taken; "+
		"stop its producers, delete the queue, which loses those messages, and restore again", offset)
}

// checkNextOffset checks that the offset of the next message is free in a queue whose history ends at end.
func checkNextOffset(s *restoreStep, end uint64) error {
	var seq uint64
	for m, err := range s.queue.All() {
		if err != nil {
			return err
		}
		if seq++; seq <= s.stored {
			continue
		}
		if offset, fixed := ownOffset(s.queue, &m); fixed && offset < end {
			return offsetTaken(offset)
		}
		break
	}
	return nil
}

// realMessages returns the number of a queue's messages, without the empty one that stands for an emptied history.
func realMessages(q *archive.Queue) uint64 {
	if q.History != nil && q.Settled == 1 && q.HistoryEnd() == q.History.First {
		return q.Messages - 1
	}
	return q.Messages
}

// checkInterrupted refuses to end an interrupted restore of a history without loading the rest of it.
func (p *restorePlanner) checkInterrupted(ctx context.Context, s *restoreStep) error {
	if !s.holdsReaders() || (s.queue.History != nil && s.queue.Messages > 0) ||
		!specOf[control.QueueSpec](s.existing.Spec).KeepsHistory() {
		return nil
	}
	h, err := p.client.History(ctx, s.queue.Name, "")
	if err == nil && h.End > 0 {
		return fmt.Errorf("an interrupted restore has loaded its history only up to offset %d; run that restore again "+
			"without --skip-history, delete the queue, or pass --skip-queue", h.End)
	}
	return err
}

// planReaders names the readers that a restore creates in a queue which has all its messages already.
func (p *restorePlanner) planReaders(ctx context.Context, s *restoreStep) error {
	if s.queue == nil || s.queue.History == nil || len(s.queue.History.Readers) == 0 || s.existing == nil ||
		s.left() > 0 || !specOf[control.QueueSpec](s.existing.Spec).KeepsHistory() {
		return nil
	}
	var h client.History
	retry := retrier{timeout: p.Timeout}
	err := retry.do(ctx, func() (err error) {
		h, err = p.client.History(ctx, s.queue.Name, "")
		return err
	})
	if err != nil {
		return err
	}
	present := make(map[string]bool, len(h.Readers))
	for _, reader := range h.Readers {
		present[reader.Name] = true
	}
	for _, reader := range s.queue.History.Readers {
		if !present[reader.Name] {
			s.addsReaders = true
			s.note("the reader %q is missing, and is created at offset %d", reader.Name, min(reader.Offset, h.End))
		}
	}
	return nil
}

// finishHistory follows the messages of a queue. It cuts those that were only in the backlog from the history, and
// creates the named readers. A reader that exists keeps its position.
func (r *restoreRun) finishHistory(ctx context.Context, s *restoreStep) error {
	saved, name, uid := s.queue.History, s.queue.Name, s.existing.Metadata.UID
	if saved == nil || !specOf[control.QueueSpec](s.spec()).KeepsHistory() {
		return nil
	}
	if err := r.awaitReady(ctx, s.existing); err != nil {
		return err
	}
	var h client.History
	retry := retrier{timeout: r.Timeout}
	err := retry.do(ctx, func() (err error) {
		if _, err = r.client.CutHistory(ctx, name, wire.Cursor{UID: uid, Offset: saved.First}); err == nil {
			h, err = r.client.History(ctx, name, "")
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := r.keepCursors(ctx, s); err != nil {
		return err
	}
	for _, reader := range saved.Readers {
		err := r.client.ChangeReader(ctx, wire.ChangeReader{
			Queue: name, Name: reader.Name, Action: wire.ReaderCreate,
			Cursor: wire.Cursor{UID: uid, Offset: min(reader.Offset, h.End)},
		})
		if adminclient.HasCode(err, wire.ReaderConflict) {
			s.note("the reader %q exists already, and keeps its own position; the backup has it at offset %d",
				reader.Name, reader.Offset)
		} else if err != nil {
			return fmt.Errorf("reader %q: %w", reader.Name, err)
		}
	}
	return nil
}
