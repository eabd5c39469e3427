package amqp

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"weida/broker/client"
	"weida/broker/wire"
)

// This file delivers again what a named reader has requeued. The listener keeps no body, so it reads them again.

// repeatAll runs until the reader is halted. It needs no credit: no new message takes the room that a requeue has made.
func (rd *reading) repeatAll(ctx context.Context, r *reader) error {
	for rd.beginSending(r, func() bool { return len(r.requeued) > 0 }) {
		rd.mu.Lock()
		due := r.requeued
		r.requeued = nil
		rd.mu.Unlock()
		slices.SortFunc(due, func(a, b *sentRecord) int { return cmp.Compare(a.after.Offset, b.after.Offset) })
		for len(due) > 0 {
			n := 1
			for n < len(due) && due[n].after.Offset == due[n-1].after.Offset+1 {
				n++
			}
			if err := rd.repeat(ctx, r, due[:n]); err != nil {
				return err
			}
			due = due[n:]
		}
		rd.mu.Lock()
		r.sending = false
		rd.mu.notify()
		rd.mu.Unlock()
	}
	return nil
}

// repeat sends messages with consecutive offsets again. Those that have left the history count as missed. If they were
// replaced, the reader's own source reports that.
func (rd *reading) repeat(ctx context.Context, r *reader, run []*sentRecord) error {
	if err := r.source.AwaitName(r.ctx); err != nil {
		return err
	}
	r.ahead.Add(r.window + wire.InlineMax)
	defer r.ahead.Release(r.window + wire.InlineMax)
	first := run[0].after.Offset - 1
	source, err := rd.conn.openFurtherSource(ctx, r.queue, client.ReadOptions{
		From: wire.Start{Kind: wire.StartOffset, Value: first, Cursor: wire.Cursor{UID: r.uid}},
		End:  first + uint64(len(run)), Clamp: true, Window: uint32(r.window), Patience: resumePatience,
	})
	if err != nil {
		return err
	}
	defer source.Close()
	for len(run) > 0 && r.ctx.Err() == nil {
		m, err := source.Next(ctx)
		if err == io.EOF { //nolint:errorlint // a lost connection may wrap it
			r.lose(run, source.Start().First)
			break
		}
		if err == nil {
			i := slices.IndexFunc(run, func(s *sentRecord) bool { return s.after == m.Cursor })
			if i < 0 {
				continue
			}
			r.lose(run[:i], source.Start().First)
			run = run[i:]
			if err = rd.sendRecord(r, m, run[0]); err == nil {
				run = run[1:]
			}
		}
		if _, isGap := errors.AsType[*wire.Gap](err); err != nil && !isGap && !errors.Is(err, client.ErrRecordBroken) {
			return err
		}
	}
	return r.ctx.Err()
}

func (r *reader) lose(gone []*sentRecord, first uint64) {
	for _, sent := range gone {
		r.named.lose(sent, first)
	}
}
