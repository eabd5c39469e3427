package messages

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/durable"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
)

// ReadOptions are the flags of `read`.
type ReadOptions struct {
	From, Reader, Out              string
	Count                          uint64
	FromGiven, Follow, Reset, JSON bool
	Selector
}

// storeEvery is how often a named reader stores its position while it does not wait.
const storeEvery = time.Second

// followPatience lets --follow outlast an outage. A reader without a name would lose its position if it ended.
const followPatience = 24 * time.Hour

// Read prints a queue's history.
func Read(ctx context.Context, cluster remote.Cluster, queue string, o ReadOptions) error {
	from, err := parsePlace("from", o.From)
	conditions, conditionsErr := o.matcher()
	if err = errors.Join(err, conditionsErr, CheckNames(queue, "reader", o.Reader)); err != nil {
		return err
	}
	c, h, err := dialHistory(ctx, cluster, queue)
	if err != nil {
		return err
	}
	defer c.Close()
	dir, err := openOutDir(o.Out, o.Reader != "")
	if err != nil {
		return err
	}
	if o.Last > 0 {
		if from, err = conditions.findLast(ctx, c, queue, h.First, h.End, o.Last); err != nil {
			return wording.AsRead(interruptedAs(ctx, err, "nothing was read"))
		}
	}
	options := client.ReadOptions{From: from, Follow: o.Follow, Name: o.Reader, Reset: o.Reset}
	if o.Follow {
		options.Patience = followPatience
	}
	r, err := c.Read(ctx, queue, options)
	if err != nil {
		return wording.AsRead(interruptedAs(ctx, err, "nothing was read"))
	}
	run := &reading{o: o, queue: queue, client: c, options: options, reader: r}
	defer func() { run.reader.Close() }()
	known := slices.ContainsFunc(h.Readers, func(r wire.ReaderInfo) bool { return r.Name == o.Reader })
	if known && (o.FromGiven || o.Last > 0) && !o.Reset {
		fmt.Fprintf(os.Stderr, "the reader %q goes on at its stored position; --reset would start it at --from or --last\n",
			o.Reader)
	}
	run.warnOfWaits()
	ctx, hungUp := survivingSignals(ctx) // a reader that closes its connection frees its name at once
	run.dir, run.savedAt, run.nextAt = dir, time.Now(), time.Now()
	run.watchesPipe = o.Reader != "" && dir == nil && isPipe(os.Stdout)
	run.out = newSubOutput(ctx, writerFunc(run.write))
	if run.watchesPipe {
		run.out.pipe = os.Stdout
		defer run.out.fitPipe(pipeSize)
	}
	err = wording.AsRead(run.printWhileNamed(ctx, conditions))
	conditions.warnOfPartial()
	run.ended = true
	saveErr := run.save(ctx)
	if isNameLost(saveErr) {
		saveErr = cmp.Or(run.awaitClosed(ctx), saveErr)
	}
	if o.Reader != "" && exit.Status(cmp.Or(saveErr, err)) == statusBrokenPipe {
		fmt.Fprintf(os.Stderr, "the pipe was closed, so the reader %q gets its last messages again; "+
			"use --count to read only some\n", o.Reader)
	}
	err = wording.Distinct(err, saveErr, run.gaps.err())
	if hungUp() {
		return exit.Silent(128 + int(syscall.SIGHUP))
	}
	return err
}

// reading is one run of `read`.
type reading struct {
	o       ReadOptions
	queue   string
	client  *client.Client
	options client.ReadOptions
	reader  *client.Reader
	out     *subOutput
	dir     *outDir
	gaps    gapCount

	printed, flushed uint64    // messages; the difference is in the buffer of out
	nextAt           time.Time // when the reader has last returned something
	gapUnsaved       bool      // the stored position is before a gap

	unsaved wire.Cursor // after what is printed or reported, unless save has had it
	savedAt time.Time

	watchesPipe  bool      // a position is stored for output that goes to a pipe
	unsavedSince time.Time // of the first wait for the pipe since the last store
	ended        bool      // nothing more is printed
}

func (r *reading) printAll(ctx context.Context, conditions *matcher) error {
	start := r.reader.Start()
	warnOfTruncation(start)
	for ctx.Err() == nil {
		m, err := r.reader.Next(ctx)
		if start.Waits {
			start = r.reader.Start()
			warnOfTruncation(start)
		}
		afterPause := time.Since(r.nextAt) >= pauseMin
		if err == nil && afterPause && r.o.Reader != "" && !r.gapUnsaved {
			handled, err := r.confirmName(ctx, m)
			if err != nil && ctx.Err() == nil {
				return err
			}
			if handled || err != nil {
				continue
			}
		}
		r.nextAt = time.Now()
		written := r.out.written.Load()
		var body io.Reader
		if err == nil {
			body, err = conditions.match(m)
		}
		if body != nil {
			err = r.print(m, body)
		}
		switch gap, isGap := errors.AsType[*wire.Gap](err); {
		case err == nil && body == nil:
			r.unsaved = m.Cursor
		case err == nil:
			r.unsaved = m.Cursor
			r.printed++
			if r.printed == r.o.Count {
				return nil
			}
		case isGap:
			_ = r.flush() // out keeps the error for save
			r.gaps.report(r.queue, gap)
			r.unsaved, r.gapUnsaved = gap.Next, true
		case errors.Is(err, client.ErrRecordBroken):
			fmt.Fprintf(os.Stderr, "%s/%d  the body is incomplete\n", wording.Printable(r.queue), m.Offset)
		case err == io.EOF: //nolint:errorlint // a lost connection may wrap it
			return nil
		case ctx.Err() == nil:
			return err
		case m != nil:
			return fmt.Errorf("interrupted in the body of offset %d", m.Offset)
		}
		if err := r.flushBatch(ctx, written); err != nil {
			return err
		}
		if !r.reader.Ready() || time.Since(r.savedAt) >= storeEvery {
			if err := r.save(ctx); err != nil {
				return err
			}
		}
	}
	if r.o.Follow {
		return nil
	}
	return errors.New("interrupted before the end of the history")
}

// save writes the output, and only then stores a named reader's position. An interrupt does not stop it.
func (r *reading) save(ctx context.Context) error {
	cursor := r.unsaved
	r.unsaved = wire.Cursor{}
	err := r.flush()
	if err != nil || r.o.Reader == "" || cursor == (wire.Cursor{}) {
		r.savedAt = time.Now()
		return err
	}
	if r.watchesPipe {
		taken, err := r.awaitTaken(ctx)
		if err != nil {
			return err
		}
		if !taken {
			r.unsaved = cursor
			return nil
		}
	}
	r.savedAt, r.unsavedSince = time.Now(), time.Time{}
	if r.dir != nil {
		err = r.dir.sync()
	} else if info, unknown := os.Stdout.Stat(); unknown == nil && info.Mode().IsRegular() {
		err = durable.SyncFile(os.Stdout)
	}
	if err == nil {
		err = r.reader.Store(context.WithoutCancel(ctx), cursor)
	}
	if err != nil {
		return fmt.Errorf("store the position %v: %w", cursor, err)
	}
	r.gapUnsaved = false
	return nil
}

// awaitTaken waits until the output in a pipe counts as read. It returns false if more messages should be printed
// first.
func (r *reading) awaitTaken(ctx context.Context) (bool, error) {
	began := time.Now()
	if r.unsavedSince.IsZero() {
		r.unsavedSince = began
	}
	due := r.ended || began.Sub(r.unsavedSince) >= storeEvery
	counted := r.ended && r.o.Count > 0 // the pipe's reader may end as soon as it has all messages
	state, gaveUp := awaitPipe(os.Stdout, func(s pipeState) bool {
		hasWork := ctx.Err() != nil || r.reader.Ready()
		return (counted && s.unread == 0) || (hasWork && !due) || r.closed() != nil || r.out.overdue()
	})
	switch {
	case state.broken && (state.unread > 0 || !counted):
		return false, errBrokenPipe
	case due && state.unread > 0:
		return false, cmp.Or(r.closed(), errUnread)
	}
	return due || !gaveUp, nil
}

// print outputs one message as a body, a JSON object or a file. It ends the line of a broken body too.
func (r *reading) print(m *client.Record, body io.Reader) (err error) {
	if m.Length <= wire.InlineMax { // io.Copy then needs no buffer
		whole, err := readBody(m, body)
		if err != nil {
			return err
		}
		body = bytes.NewReader(whole)
	}
	if r.watchesPipe {
		r.out.fitPipe(uint64(m.Length))
	}
	var path string
	if r.dir != nil {
		if path, err = r.dir.store(m.Offset, body); err != nil {
			return err
		}
	}
	d := &client.Delivery{Queue: r.queue, Offset: m.Offset, Headers: m.Headers}
	if r.o.JSON {
		fmt.Fprintf(r.out, `{"queue":%s,"offset":%d,"time":"%s","cursor":"%v","length":%d`, quoteJSON(r.queue), m.Offset,
			m.Time.UTC().Format(status.MessageTime), m.Cursor, m.Length)
		if err = writeAttributes(d, r.out.Writer); err == nil && r.dir == nil {
			if err = writeBodyField(body, r.out.Writer); err != nil {
				fmt.Fprintf(r.out, `","bodyError":%s`, quoteJSON(err.Error()))
			}
		}
		fmt.Fprint(r.out, "}")
	} else if err = writeNote(d, r.out.Writer, os.Stderr); r.dir != nil {
		fmt.Fprintf(r.out, "%s/%d  %d bytes · %s", wording.Printable(r.queue), m.Offset, m.Length, path)
	} else if err == nil {
		err = writeBody(r.out.Writer, body)
	}
	return cmp.Or(r.out.WriteByte('\n'), err)
}
