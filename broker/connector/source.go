package connector

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/wire"
	"weida/fsync"
	"weida/internal/host/wait"
)

const (
	// sequenceWindow is how many sequences a queue remembers per producer. An unconfirmed line is at most this far below
	// the highest confirmed one.
	sequenceWindow = 1024
	// saveEvery is how many confirmed lines may pass before the state file is written.
	saveEvery = 4096
)

// errDisconnected ends the attempt of an idle source whose lines may be unflushed. A power cut may have taken some, and
// only a new producer learns that.
var errDisconnected = errors.New("connector: the stream to the queue has ended")

// source is one attempt to publish.
//
// The producer id is connector-UID, and a line's number is its sequence. At a start, the source sends again the lines
// that may have been in flight, and the queue recognizes those that it has. Losing the state file therefore neither
// loses nor duplicates a line. A line that was stored with less evidence than requested is not sent again; Status
// counts it.
type source struct {
	c     *file
	at    place
	p     *client.Producer
	f     fsync.File
	st    state  // as it is in the state file, or will be
	known uint64 // the highest line in the queue when the attempt began; a few lines below it may be missing
	line  uint64 // lines read
	pos   int64  // the position after them
	seen  int64  // the file's size when it was last read to its end
	tail  tail
	track *tracker
}

// publish runs a source until ctx ends, or until the end of a file that is not followed.
func (c *file) publish(ctx context.Context, cl *client.Client, at place) (err error) {
	s := &source{c: c, at: at, tail: tail{path: at.file}}
	st, err := c.load(at)
	if err != nil {
		return err
	}
	if s.f, err = c.o.Files.Open(at.file, fsync.ReadOnly); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.f.Close()) }()
	o := client.ProducerOptions{
		Want: c.plan.want, ID: c.id(), Window: sequenceWindow, Patience: -1, // Run retries, not the client
	}
	if route := c.plan.route; route.routed() {
		o.ID = route.producerID(c.o.UID, o.ID)
		s.p, err = cl.ExchangeProducer(ctx, route.exchange, o)
	} else {
		s.p, err = cl.Producer(ctx, c.plan.queue, o)
	}
	if err != nil {
		return err
	}
	if err := s.begin(ctx, st); err != nil {
		return errors.Join(err, s.close(ctx))
	}
	work, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.track = newTracker(s.line, s.pos, stop, c.confirmed)
	c.running(s.line)
	err = s.send(work)
	closed := s.close(ctx)
	lines, _, failed := s.track.at()
	saved := s.save()
	c.update(func(now *Status) { now.Position = lines })
	switch {
	case failed != nil:
		return errors.Join(failed, saved)
	case ctx.Err() != nil:
		return saved // the next attempt sends the unanswered lines again
	}
	return errors.Join(err, closed, saved)
}

// close ends the producer, and waits for the outstanding answers.
func (s *source) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return s.p.Close(ctx)
}

// confirmed counts a line that the queue has stored.
func (c *file) confirmed(below bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status.Messages++
	if below {
		c.status.Below++
	}
}

// progress returns how far weida has the file. Behind an exchange, the state file knows that better than the queues:
// they have nothing of a dropped line, and may be others than before.
func (s *source) progress(ctx context.Context, st *state) (driver.Progress, error) {
	switch route := s.c.plan.route; {
	case !route.routed():
		known := s.p.Next() - 1
		return driver.Progress{Complete: known - min(known, sequenceWindow), Highest: known}, nil
	case st != nil:
		return driver.Progress{Complete: st.Lines, Highest: st.Lines}, nil
	default:
		return s.c.reach(ctx).progress(route.producerID(s.c.o.UID, s.c.id()))
	}
}

// begin finds the first line that the queue may not have.
func (s *source) begin(ctx context.Context, st *state) error {
	stored, err := s.progress(ctx, st)
	if err != nil {
		return err
	}
	s.known = stored.Highest
	switch {
	case st != nil:
		s.st = *st
		if err := s.st.checkFile(s.at.file, s.f); err != nil {
			return err
		}
		if s.known == 0 && st.Lines > st.Base {
			return &ForgottenError{s.c.plan.queue, st.Lines - st.Base}
		}
	case s.c.plan.atEnd && s.known == 0:
		return s.beginAtEnd(ctx)
	case s.c.plan.skips > 0:
		if err := s.skipToStart(ctx); err != nil {
			return err
		}
	}
	s.line, s.pos = s.st.Lines, s.st.End
	if s.known < s.line { // the queue lost confirmed lines, as a power cut can if they were not flushed
		s.line, s.pos = s.st.Base, s.st.BaseEnd
	}
	if err := s.skip(ctx, stored.Complete); errors.Is(err, io.EOF) {
		return s.tooFew()
	} else if err != nil {
		return err
	}
	if s.line == s.st.Lines {
		return nil
	}
	return s.saveAt(s.line, s.pos)
}

// beginAtEnd skips the existing lines, and records that for all later attempts.
func (s *source) beginAtEnd(ctx context.Context) error {
	if err := s.skip(ctx, math.MaxUint64); !errors.Is(err, io.EOF) {
		return err
	}
	s.st = state{Base: s.line, BaseEnd: s.pos}
	return s.saveAt(s.line, s.pos)
}

// skipToStart skips the lines before policy.startAt, and records that for all later attempts.
func (s *source) skipToStart(ctx context.Context) error {
	err := s.skip(ctx, s.c.plan.skips)
	if errors.Is(err, io.EOF) {
		return &ChangedError{s.at.file, fmt.Sprintf("has %d complete lines, too few for policy.startAt", s.line)}
	} else if err != nil {
		return err
	}
	s.st = state{Base: s.line, BaseEnd: s.pos}
	return s.saveAt(s.line, s.pos)
}

// skip reads past the lines up to last. It returns io.EOF if the file has fewer complete lines.
func (s *source) skip(ctx context.Context, last uint64) error {
	l, err := s.read()
	if err != nil {
		return err
	}
	for s.line < last {
		ln, err := l.next()
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		s.line, s.pos = s.line+1, ln.next
	}
	return nil
}

// read returns the lines from s.pos on. They end with a *ChangedError if the file is rewritten.
func (s *source) read() (*lines, error) {
	r, err := newTailReader(s.f, s.pos, &s.tail)
	if err != nil {
		return nil, err
	}
	return linesFrom(r, s.pos), s.st.checkFile(s.at.file, s.f) // checked second, so the reader's tail is from this file
}

func (s *source) tooFew() error {
	return &ChangedError{s.at.file, fmt.Sprintf("has %d complete lines, but the queue has %d from it", s.line, s.known)}
}

// send publishes the file's lines, and then follows it if the spec says so.
func (s *source) send(ctx context.Context) error {
	for {
		if err := s.sendToEnd(ctx); err != nil {
			return err
		}
		if err := s.track.drained(ctx); err != nil {
			return err
		}
		if err := s.save(); err != nil {
			return err
		}
		if !s.c.plan.follow {
			return nil
		}
		if err := s.awaitGrowth(ctx); err != nil {
			return err
		}
	}
}

// sendToEnd publishes every line up to the end of the file. If the file is followed, an unfinished line waits.
func (s *source) sendToEnd(ctx context.Context) error {
	if err := s.checkLineStart(); err != nil {
		return err
	}
	l, err := s.read()
	if err != nil {
		return err
	}
	for {
		ln, err := l.next()
		last := errors.Is(err, io.EOF)
		if err != nil && !last {
			return err
		}
		if last {
			s.seen = ln.next
		}
		if last && (s.c.plan.follow || ln.start == ln.end) {
			break
		}
		if err := s.sendLine(ctx, ln); err != nil {
			return err
		}
		if last {
			break
		}
	}
	if s.line < s.known {
		return s.tooFew()
	}
	return nil
}

// checkLineStart checks that the file continues with a new line. A source that did not follow its file may have
// published a last line without a newline.
func (s *source) checkLineStart() error {
	size, err := s.f.Size()
	if err != nil || s.pos == 0 || size == s.pos {
		return err
	}
	b, err := byteBefore(s.f, s.pos)
	if err == nil && b != '\n' {
		err = &ChangedError{s.at.file, fmt.Sprintf("continues line %d, which was published as its last line", s.line)}
	}
	return err
}

// sendLine publishes the next line.
func (s *source) sendLine(ctx context.Context, ln line) error {
	if err := s.track.enter(ctx, ln.next); err != nil {
		return err
	}
	s.line, s.pos = s.line+1, ln.next
	m := client.Message{Bytes: ln.text, Seq: s.line}
	if ln.text == nil {
		m.Length = ln.end - ln.start
		m.Body = io.NewSectionReader(s.f, ln.start, m.Length)
	}
	if route := s.c.plan.route; route.routed() {
		confirmed, _, _ := s.track.at()
		m.Low, m.RoutingKey, m.AllowUnroutable = confirmed+1, route.key, route.drops
	}
	if err := s.p.Send(ctx, m, s.answered); err != nil {
		return &LineError{s.line, err}
	}
	if s.st.End == 0 { // without an anchor, the next attempt would take any file for this one
		if err := s.track.drained(ctx); err != nil {
			return err
		}
		return s.save()
	}
	if s.line-s.st.Lines >= saveEvery {
		return s.save()
	}
	return nil
}

// answered takes the answer for one line.
func (s *source) answered(r client.Result) {
	if isDropped(r) {
		s.c.rejected(fmt.Sprint("line ", r.Seq), droppedError(s.c.plan.route.key))
		s.track.drop(r.Seq)
		return
	}
	s.track.result(asOneQueue(r))
}

// save records the last line up to which the queue has every line.
func (s *source) save() error {
	lines, end, _ := s.track.at()
	s.c.update(func(now *Status) { now.Position = lines })
	if lines == s.st.Lines {
		return nil
	}
	return s.saveAt(lines, end)
}

// saveAt records a number of lines, and the position after them.
func (s *source) saveAt(lines uint64, end int64) error {
	next := s.st
	next.Lines = lines
	if err := s.c.save(s.at, s.f, &next, end, func() error { return s.tail.check(s.f) }); err != nil {
		return err
	}
	s.st = next
	return nil
}

// awaitGrowth waits until there is more to read. Lines that were written just before the file lost its name are read
// first.
func (s *source) awaitGrowth(ctx context.Context) error {
	for {
		wait.Sleep(ctx, s.c.o.Poll)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if s.c.plan.want.Persistence < wire.Flushed && s.p.Ended() {
			return errDisconnected
		}
		replaced := s.reopen()
		size, err := s.f.Size()
		if err != nil || size > s.seen {
			return err
		}
		if replaced != nil {
			return replaced
		}
	}
}

// reopen switches to the file that has the name now, if it continues what was read. Otherwise the old one stays open.
func (s *source) reopen() error {
	f, err := s.c.o.Files.Open(s.at.file, fsync.ReadOnly)
	if err != nil {
		return err
	}
	if err := s.st.checkFile(s.at.file, f); err != nil {
		return errors.Join(err, f.Close())
	}
	was := s.f
	s.f = f
	return was.Close()
}
