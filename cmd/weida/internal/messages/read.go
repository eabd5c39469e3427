package messages

import (
	"bufio"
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

	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/durable"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/wording"
	"weida/internal/admin/status"
)

// ReadOptions are the flags of `read`.
type ReadOptions struct {
	From, Reader, Out              string
	Count                          uint64
	FromGiven, Follow, Reset, JSON bool
}

// storeEvery is how often a named reader stores its position while it does not wait.
const storeEvery = time.Second

// followPatience lets --follow outlast an outage. A reader without a name would lose its position if it ended.
const followPatience = 24 * time.Hour

// Read prints a queue's history.
func Read(ctx context.Context, cluster remote.Cluster, queue string, o ReadOptions) error {
	from, err := parsePlace("from", o.From)
	if err = errors.Join(err, CheckNames(queue, "reader", o.Reader)); err != nil {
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
	options := client.ReadOptions{From: from, Follow: o.Follow, Name: o.Reader, Reset: o.Reset}
	if o.Follow {
		options.Patience = followPatience
	}
	r, err := c.Read(ctx, queue, options)
	if err != nil {
		return wording.AsRead(interruptedAs(ctx, err, "nothing was read"))
	}
	defer r.Close()
	known := slices.ContainsFunc(h.Readers, func(r wire.ReaderInfo) bool { return r.Name == o.Reader })
	if known && o.FromGiven && !o.Reset {
		fmt.Fprintf(os.Stderr, "the reader %q goes on at its stored position; --reset would start it at --from\n", o.Reader)
	}
	if r.Start().Waits {
		fmt.Fprintf(os.Stderr, "warning: another reader has the name %q; waiting until it ends\n", o.Reader)
	}
	ctx, hungUp := survivingSignals(ctx) // a reader that closes its connection frees its name at once
	run := &reading{o: o, queue: queue, reader: r, out: newSubOutput(ctx, os.Stdout).Writer, dir: dir, savedAt: time.Now()}
	err = wording.AsRead(run.printAll(ctx))
	if err = wording.Distinct(err, run.save(ctx), run.gaps.err()); hungUp() {
		return exit.Silent(128 + int(syscall.SIGHUP))
	}
	return err
}

// reading is one run of `read`.
type reading struct {
	o      ReadOptions
	queue  string
	reader *client.Reader
	out    *bufio.Writer
	dir    *outDir
	gaps   gapCount

	unsaved wire.Cursor // after what is printed or reported, unless save has had it
	savedAt time.Time
}

func (r *reading) printAll(ctx context.Context) error {
	start := r.reader.Start()
	warnOfTruncation(start)
	for printed := uint64(0); ctx.Err() == nil; {
		m, err := r.reader.Next(ctx)
		if start.Waits {
			start = r.reader.Start()
			warnOfTruncation(start)
		}
		if err == nil {
			err = r.print(m)
		}
		switch gap, isGap := errors.AsType[*wire.Gap](err); {
		case err == nil:
			r.unsaved = m.Cursor
			if printed++; printed == r.o.Count {
				return nil
			}
		case isGap:
			_ = r.out.Flush() // out keeps the error for save
			r.gaps.report(r.queue, gap)
			r.unsaved = gap.Next
		case errors.Is(err, client.ErrRecordBroken):
			fmt.Fprintf(os.Stderr, "%s/%d  the body is incomplete\n", wording.Printable(r.queue), m.Offset)
		case err == io.EOF: //nolint:errorlint // a lost connection may wrap it
			return nil
		case ctx.Err() == nil:
			return err
		case m != nil:
			return fmt.Errorf("interrupted in the body of offset %d", m.Offset)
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
	r.unsaved, r.savedAt = wire.Cursor{}, time.Now()
	err := r.out.Flush()
	if err != nil || r.o.Reader == "" || cursor == (wire.Cursor{}) {
		return err
	}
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
	return nil
}

// print outputs one message as a body, a JSON object or a file. It ends the line of a broken body too.
func (r *reading) print(m *client.Record) (err error) {
	var body io.Reader = m
	if m.Length <= wire.InlineMax { // io.Copy then needs no buffer
		whole, err := m.Bytes()
		if err != nil {
			return err
		}
		body = bytes.NewReader(whole)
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
		if err = writeAttributes(d, r.out); err == nil && r.dir == nil {
			if err = writeBodyField(body, r.out); err != nil {
				fmt.Fprintf(r.out, `","bodyError":%s`, quoteJSON(err.Error()))
			}
		}
		fmt.Fprint(r.out, "}")
	} else if err = writeNote(d, r.out, os.Stderr); r.dir != nil {
		fmt.Fprintf(r.out, "%s/%d  %d bytes · %s", wording.Printable(r.queue), m.Offset, m.Length, path)
	} else if err == nil {
		_, err = io.Copy(r.out, body)
	}
	return cmp.Or(r.out.WriteByte('\n'), err)
}
