package messages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// A named reader can lose its name while its process is stopped or its output is blocked. It then prints nothing that
// it has fetched or buffered, because the name's next reader gets those messages.

const (
	// pauseMin is the time without a message after which a reader confirms its name before it prints the next one.
	pauseMin = 2 * time.Second
	// closedWait is how long a reader that has lost its name waits to hear that an operator has closed it.
	closedWait = 2 * time.Second
)

func hasCode(err error, code wire.Code) bool {
	refused, ok := errors.AsType[*wire.Error](err)
	return ok && refused.Code == code
}

func isNameLost(err error) bool { return hasCode(err, wire.ReaderConflict) }

// warnOfWaits says each time that the present reader begins to wait for its name.
func (r *reading) warnOfWaits() {
	reader := r.reader
	warning := fmt.Sprintf("warning: another reader has the name %q; waiting until it ends", r.o.Reader)
	if reader.Start().Waits {
		fmt.Fprintln(os.Stderr, warning)
	}
	go func() {
		for wait.For(reader.Context(), reader.NameLost()) {
			fmt.Fprintln(os.Stderr, warning)
		}
	}()
}

// printWhileNamed is printAll, but with --follow it waits for a lost name, and goes on at the stored position.
func (r *reading) printWhileNamed(ctx context.Context, conditions *matcher) error {
	for {
		err := r.printAll(ctx, conditions)
		if !isNameLost(err) && !hasCode(err, wire.Unsubscribed) {
			return err
		}
		r.dropUnwritten()
		if err := r.awaitClosed(ctx); err != nil {
			return err
		}
		if !r.o.Follow {
			return err
		}
		r.reader.Close()
		r.options.Reset = false
		next, err := r.client.Read(ctx, r.queue, r.options)
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		r.reader = next
		r.warnOfWaits()
	}
}

// confirmName fails if another reader has the name. handled reports that another has had it, and has stored a position
// after m. The reader then goes on at that position.
func (r *reading) confirmName(ctx context.Context, m *client.Record) (handled bool, err error) {
	h, err := r.client.History(ctx, r.queue, "")
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(h.Readers, func(info wire.ReaderInfo) bool { return info.Name == r.o.Reader })
	if i < 0 {
		return false, &wire.Error{Code: wire.ReaderConflict}
	}
	stored := h.Readers[i].Cursor
	if err := r.reader.Store(ctx, stored); err != nil {
		return false, err
	}
	handled = stored.Offset > m.Offset
	if handled {
		r.dropUnwritten()
	}
	return handled, nil
}

// dropUnwritten forgets the buffered output, and the position that is not stored.
func (r *reading) dropUnwritten() {
	r.out.Reset(writerFunc(r.out.write))
	r.printed, r.unsaved, r.unsavedSince = r.flushed, wire.Cursor{}, time.Time{}
}

// closed returns the reader's error if an operator has closed it, and otherwise nil.
func (r *reading) closed() error {
	err := context.Cause(r.reader.Context())
	if !hasCode(err, wire.Unsubscribed) {
		return nil
	}
	return err
}

// awaitClosed is closed for a reader whose position was refused. The refusal can arrive before the end of its stream.
func (r *reading) awaitClosed(ctx context.Context) error {
	select {
	case <-r.reader.Context().Done():
	case <-ctx.Done():
	case <-time.After(closedWait):
	}
	return r.closed()
}

func (r *reading) flush() error {
	err := r.out.Flush()
	if err == nil {
		r.flushed = r.printed
	}
	return err
}

// flushBatch keeps a named reader's buffer to whole messages, and its pipe to one. written is the size of the output
// before the last message.
func (r *reading) flushBatch(ctx context.Context, written int64) error {
	split := r.out.written.Load() != written
	if !r.watchesPipe && (r.o.Reader == "" || !split) {
		return nil
	}
	err := r.flush()
	if err == nil && r.watchesPipe {
		r.out.awaitReader(func() bool { return ctx.Err() != nil || r.closed() != nil })
	}
	return err
}

// write writes to standard output. It stops waiting for a pipe when an operator closes the reader.
func (r *reading) write(b []byte) (int, error) {
	if !r.watchesPipe {
		return os.Stdout.Write(b)
	}
	if err := r.closed(); err != nil {
		return 0, err
	}
	var n int
	done := make(chan error, 1)
	go func() {
		var err error
		n, err = os.Stdout.Write(b)
		done <- err
	}()
	select {
	case err := <-done:
		return n, err
	case <-r.reader.Context().Done():
	}
	if err := r.closed(); err != nil {
		return 0, err
	}
	err := <-done
	return n, err
}
