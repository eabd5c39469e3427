package backup

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/status"
	"weida/internal/cluster/feature"
)

// This file keeps the positions of readers true across a backup and a restore.

// nextOffset returns the offset of the next message of a reader at a cursor. That is before the cursor if messages were
// replaced, which an offset in a backup cannot show.
func (c *queueCopy) nextOffset(ctx context.Context, at wire.Cursor) (offset uint64, _ error) {
	offset = at.Offset
	if offset == 0 {
		return 0, nil
	}
	err := c.read(ctx, func() error {
		r, err := c.client.Read(ctx, c.name, client.ReadOptions{From: wire.Start{Kind: wire.StartCursor, Cursor: at}, End: 1})
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = r.Next(ctx)
		if gap, isGap := errors.AsType[*wire.Gap](err); isGap {
			offset = gap.From
		} else if err != io.EOF { //nolint:errorlint // a lost connection may wrap it
			return err
		}
		return nil
	})
	return offset, err
}

// keepCursors tells a restored queue which messages it shares with the queue that was backed up. Without that, an
// earlier cursor goes back to the first message.
func (r *restoreRun) keepCursors(ctx context.Context, s *restoreStep) error {
	origin := status.HistoryOrigin{UID: s.queue.History.UID, End: s.queue.HistoryEnd()}
	if origin.UID == 0 || r.version < feature.HistoryOrigins {
		return nil
	}
	retry := retrier{timeout: r.Timeout}
	return retry.do(ctx, func() error { return r.api.SetHistoryOrigin(ctx, s.queue.Name, origin) })
}

// holdReaders gives spec.restoring to the new queues that get a history.
func (r *restoreRun) holdReaders(queues []*restoreStep) (err error) {
	for _, s := range queues {
		if s.existing != nil || s.queue.History == nil || r.version < feature.HistoryOrigins {
			continue
		}
		if s.manifest.Spec, err = withRestoring(s.manifest.Spec, true); err != nil {
			return s.failed(err)
		}
	}
	return nil
}

// holdsReaders reports whether this run, or an interrupted one, has created a queue with spec.restoring.
func (s *restoreStep) holdsReaders() bool {
	return s.queue != nil && s.existing != nil && specOf[control.QueueSpec](s.existing.Spec).Restoring
}

// admitReaders removes spec.restoring. It keeps what the operator has changed during the loading.
func (r *restoreRun) admitReaders(ctx context.Context, s *restoreStep) error {
	if !s.holdsReaders() {
		return nil
	}
	final, retry := *s.manifest, retrier{timeout: r.Timeout}
	return retry.do(ctx, func() error {
		it, err := r.api.Get(ctx, final.Kind, final.Name)
		if err != nil {
			return err
		}
		if final.Spec, err = withRestoring(it.Spec, false); err != nil {
			return err
		}
		_, err = r.api.Apply(ctx, &final, adminclient.ChangeOptions{})
		return err
	})
}

func withRestoring(text json.RawMessage, restoring bool) (json.RawMessage, error) {
	var spec control.QueueSpec
	if err := json.Unmarshal(text, &spec); err != nil {
		return nil, err
	}
	spec.Restoring = restoring
	return json.Marshal(spec)
}
