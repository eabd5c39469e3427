package connector

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fsync"
)

const (
	// creditMax is how many deliveries may be in flight to the sink.
	creditMax = 256
	// unsettledMax and unsettledBytesMax bound what is written and waits for the flush.
	unsettledMax      = 512
	unsettledBytesMax = 16 << 20
	// writtenMax bounds sink.written. It fills up only with messages that timed out and then went elsewhere.
	writtenMax = 16 * unsettledMax
)

// sink is one attempt to consume. One goroutine writes records. Another flushes and accepts whatever was written during
// its previous flush, so there is no timer.
//
// The sink must be the file's only writer. Before it accepts messages, it reads their records back from the file that
// has its name. If they are not there, the file was rotated: the messages stay in the queue, and the sink opens that
// name again.
type sink struct {
	c  *file
	at place
	f  fsync.File
	k  *client.Consumer
	w  writer
	st state
	// wrote says that this attempt has begun to write a record.
	wrote bool

	mu      sync.Mutex
	moved   *sync.Cond
	end     int64    // guarded by mu; after the last whole record
	settled int64    // guarded by mu; after the last record whose message was accepted
	ready   []record // guarded by mu; written and not yet accepted
	over    bool     // guarded by mu; nothing is written any more
	failed  error    // guarded by mu; why nothing is accepted any more

	// written is guarded by mu. It has the offsets of the messages that are in the file and still in the queue. One that
	// comes again after an ack timeout is only accepted.
	written map[uint64]bool
}

// consume runs a sink until ctx ends.
func (c *file) consume(ctx context.Context, cl *client.Client, at place) (err error) {
	s := &sink{c: c, at: at, written: make(map[uint64]bool)}
	s.moved = sync.NewCond(&s.mu)
	if err := s.open(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.finish(), s.f.Close()) }()
	s.k, err = cl.Consumer(ctx, c.plan.queue, c.consumerOptions(creditMax))
	if err != nil {
		return err
	}
	defer s.k.Close()
	c.running(uint64(s.end))
	work, stop := context.WithCancel(ctx)
	defer stop()
	var settling sync.WaitGroup
	settling.Go(func() {
		defer stop()
		s.settle(ctx)
	})
	err = s.write(work)
	s.mu.Lock()
	s.over = true
	s.moved.Broadcast()
	s.mu.Unlock()
	settling.Wait()
	if s.failed != nil && !errors.Is(err, s.failed) {
		err = errors.Join(err, s.failed)
	}
	return err
}

// finish removes what this attempt wrote after the flushed records, also from a file that was renamed.
func (s *sink) finish() error {
	if s.wrote {
		if err := s.cutUnaccepted(); err != nil {
			return err
		}
	}
	if s.st.End == 0 {
		// Such a state matches any file, so the next attempt would empty a different file that has taken the name.
		return s.c.removeState(s.at)
	}
	return nil
}

// cutUnaccepted cuts the open file at the state's end. It leaves the file alone if another program has rewritten it.
func (s *sink) cutUnaccepted() error {
	hole, err := holeBefore(s.f, s.st.End)
	if err != nil {
		return err
	}
	if hole {
		return fsync.Cut(s.f, 0)
	}
	var changed *ChangedError
	if err := s.st.checkFile(s.at.file, s.f); errors.As(err, &changed) {
		return nil
	} else if err != nil {
		return err
	}
	s.end = s.st.End
	return s.cut()
}

// open opens or creates the file. It truncates the records of messages that were not accepted and will be delivered
// again.
func (s *sink) open() (err error) {
	if volatile := s.c.o.Volatile; volatile != nil {
		if why := volatile(filepath.Dir(s.at.file)); why != "" {
			return &PathError{s.at.file, "would lose its flushed records in a power cut, because " + why}
		}
	}
	st, err := s.c.load(s.at)
	if err != nil {
		return err
	}
	s.f, err = s.c.o.Files.Open(s.at.file, fsync.ReadWrite)
	if errors.Is(err, fs.ErrNotExist) {
		st = nil // the file was moved away, so the sink starts over
		s.f, err = s.c.o.Files.Create(s.at.file)
	}
	if err != nil {
		return err
	}
	if err := s.begin(st); err != nil {
		if changed, ok := errors.AsType[*ChangedError](err); ok {
			err = &foreignFileError{changed}
		}
		return errors.Join(err, s.f.Close())
	}
	s.w = writer{f: s.f, framing: s.c.plan.framing, digest: xxh3.New()}
	return nil
}

// syncDir makes the file's name durable.
func (s *sink) syncDir() error {
	d, err := s.c.o.Files.OpenDir(filepath.Dir(s.at.file))
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func (s *sink) begin(st *state) error {
	size, err := s.f.Size()
	if err != nil {
		return err
	}
	if st != nil && size > 0 { // an emptied file starts over, like one that was moved away
		if err := st.checkFile(s.at.file, s.f); err != nil {
			return err
		}
		s.st, s.end, s.settled = *st, st.End, st.End
		return s.cut()
	}
	s.end, s.settled, s.st.End = size, size, size
	if size > 0 { // another program wrote it, and the state must not cover bytes that a power cut can lose
		if err := s.f.Sync(); err != nil {
			return err
		}
	}
	if err := s.syncDir(); err != nil { // log rotation may have just created the file
		return err
	}
	// The existing content is never truncated, and it may be any that ends with a whole line.
	return s.c.save(s.at, s.f, &s.st, size, func() error { return s.checkLastLine(size) })
}

// checkLastLine refuses a file whose last line is unfinished, because the first message would continue it.
func (s *sink) checkLastLine(size int64) error {
	if size == 0 {
		return nil
	}
	b, err := byteBefore(s.f, size)
	if err == nil && b != '\n' {
		err = &ChangedError{s.at.file, "does not end with a newline, and messages are appended as lines of their own"}
	}
	return err
}

// cut truncates the file after the last whole record.
func (s *sink) cut() error {
	size, err := s.f.Size()
	if err != nil || size <= s.end {
		return err
	}
	return fsync.Cut(s.f, s.end)
}

// write appends what is delivered until ctx ends.
func (s *sink) write(ctx context.Context) error {
	for d, err := range s.k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		if !s.awaitCapacity(ctx) {
			_ = d.Withdraw(ctx) // if that fails, the message returns when the consumer is closed
			return nil
		}
		if d.Attempt > 1 && s.hasWritten(d) {
			s.w.digest.Reset()
			s.add(d, s.end) // an empty record
			continue
		}
		if size, err := s.f.Size(); err != nil {
			return err
		} else if size != s.end {
			return errRotated
		}
		s.wrote = true
		end, err := s.w.append(d, s.end) // only this goroutine moves end
		if errors.Is(err, errNewline) {
			err = s.unframed(ctx, d)
			if err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		s.add(d, end)
	}
	return nil
}

func (s *sink) hasWritten(d *client.Delivery) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.written[d.Offset]
}

// add passes the record that was written last to settle.
func (s *sink) add(d *client.Delivery, end int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.written) >= writtenMax {
		clear(s.written)
	}
	s.end, s.written[d.Offset] = end, true
	s.ready = append(s.ready, record{d, end, s.w.digest.Sum64()})
	s.moved.Broadcast()
}

// unframed rejects a message that contains a newline, if the spec allows that.
func (s *sink) unframed(ctx context.Context, d *client.Delivery) error {
	if !s.c.plan.unframed {
		return &UnframedError{d.Offset}
	}
	if err := d.Reject(ctx); err != nil {
		return err
	}
	s.c.rejected(fmt.Sprintf("message %d", d.Offset), errors.New("it contains a newline"))
	return s.cut() // the start of a large message may have been written
}

// awaitCapacity waits until few enough records await their flush. It returns false if ctx ended.
func (s *sink) awaitCapacity(ctx context.Context) bool {
	defer wakeWhenDone(ctx, s.moved)()
	s.mu.Lock()
	defer s.mu.Unlock()
	for ctx.Err() == nil && (len(s.ready) >= unsettledMax || s.end-s.settled >= unsettledBytesMax) {
		s.moved.Wait()
	}
	return ctx.Err() == nil
}

// settle flushes and accepts the written records, until the writer stops or something fails.
func (s *sink) settle(ctx context.Context) {
	for {
		s.mu.Lock()
		for len(s.ready) == 0 && !s.over {
			s.moved.Wait()
		}
		batch, end := s.ready, s.end
		s.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		err := s.accept(ctx, batch, end)
		s.mu.Lock()
		s.failed = err
		s.ready = append([]record(nil), s.ready[len(batch):]...)
		s.settled = end
		s.moved.Broadcast()
		s.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// flush makes the records before end durable, and checks that the file still has its name.
func (s *sink) flush(batch []record, end int64) error {
	if end == s.st.End { // all were flushed before; another flush could outlast the ack timeout again
		return nil
	}
	if err := s.f.Sync(); err != nil { // the next attempt truncates at st.End and writes the records again
		return err
	}
	return s.c.save(s.at, s.f, &s.st, end, func() error { return verifyRecords(s.c.o.Files, s.at.file, &s.st, batch) })
}

// accept flushes the records before end, and accepts their messages.
func (s *sink) accept(ctx context.Context, batch []record, end int64) error {
	if err := s.flush(batch, end); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout) // finish the batch even if ctx ends
	defer cancel()
	for _, rec := range batch {
		if err := rec.delivery.Accept(ctx); err != nil {
			return err
		}
	}
	stale, err := s.k.Flush(ctx)
	accepted := s.forgetAccepted(batch, stale)
	s.c.update(func(now *Status) {
		now.Position = uint64(end)
		now.Messages += accepted
	})
	for _, x := range stale {
		if err == nil && x.Err.Code != wire.StaleSettle { // that code means an ack timeout, and the message comes again
			err = fmt.Errorf("connector: accept message %d, attempt %d: %w", x.Offset, x.Attempt, x.Err)
		}
	}
	return err
}

// forgetAccepted removes the messages that have left the queue from written, and counts them.
func (s *sink) forgetAccepted(batch []record, stale []client.Stale) (accepted uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, rec := range batch {
		d := rec.delivery
		if !slices.ContainsFunc(stale, func(x client.Stale) bool { return x.Offset == d.Offset && x.Attempt == d.Attempt }) {
			delete(s.written, d.Offset)
			accepted++
		}
	}
	return accepted
}
