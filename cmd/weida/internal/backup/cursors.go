package backup

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/archive"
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

// origins returns the origins of a backup whose history ends at an offset.
func (c *queueCopy) origins(ctx context.Context, end uint64) (list []archive.HistoryOrigin, _ error) {
	var answer *status.HistoryOrigins
	err := c.read(ctx, func() (err error) {
		answer, err = c.api.HistoryOrigins(ctx, c.name)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, origin := range answer.Origins {
		origin.End = min(origin.End, end)
		list = append(list, archive.HistoryOrigin(origin))
	}
	if len(list) == 0 || list[len(list)-1].UID != c.uid {
		return nil, &wire.Error{Code: wire.QueueDeleted}
	}
	return list, nil
}

// keepCursors tells a restored queue which messages it shares with the queue that was backed up, and with the origins
// of that queue. Without that, an earlier cursor goes back to the first message.
func (r *restoreRun) keepCursors(ctx context.Context, s *restoreStep) error {
	for _, origin := range s.queue.History.Origins {
		origin.End = min(origin.End, s.queue.HistoryEnd())
		retry := retrier{timeout: r.Timeout}
		err := retry.do(ctx, func() error {
			return r.api.SetHistoryOrigin(ctx, s.queue.Name, status.HistoryOrigin(origin))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// holdReaders gives spec.restoring to the queues that get a history, so that their readers and producers wait. A queue
// that gets scheduled messages needs it too. One that an earlier run has loaded may be in use, and is left alone.
func (r *restoreRun) holdReaders(ctx context.Context, queues []*restoreStep) (err error) {
	for _, s := range queues {
		loaded := s.stored > 0 && s.left() == 0
		needed := s.queue.History != nil || s.queue.Scheduled || s.delays()
		switch {
		case !needed && s.existing == nil && specOf[control.QueueSpec](s.manifest.Spec).Restoring:
			s.manifest.Spec, err = withRestoring(s.manifest.Spec, false) // the backup was taken during a restore
		case !needed, s.holdsReaders(), loaded:
		case s.existing == nil:
			s.manifest.Spec, err = withRestoring(s.manifest.Spec, true)
		case s.queue.Scheduled, s.delays(), specOf[control.QueueSpec](s.existing.Spec).KeepsHistory():
			err = r.setRestoring(ctx, s, true)
		}
		if err != nil {
			return s.failed(err)
		}
	}
	return nil
}

// holdsReaders reports whether this run, or an interrupted one, has given a queue spec.restoring.
func (s *restoreStep) holdsReaders() bool {
	return s.queue != nil && s.existing != nil && specOf[control.QueueSpec](s.existing.Spec).Restoring
}

// admitReaders removes spec.restoring.
func (r *restoreRun) admitReaders(ctx context.Context, s *restoreStep) error {
	if !s.holdsReaders() {
		return nil
	}
	return r.setRestoring(ctx, s, false)
}

// setRestoring changes spec.restoring of a queue that exists. It keeps what the operator has changed since the plan.
func (r *restoreRun) setRestoring(ctx context.Context, s *restoreStep, restoring bool) error {
	changed := adminclient.Manifest{Kind: control.KindQueue, Name: s.manifest.Name}
	retry := retrier{timeout: r.Timeout}
	return retry.do(ctx, func() error {
		it, err := r.api.Get(ctx, changed.Kind, changed.Name)
		if err != nil {
			return err
		}
		if it.Metadata.UID != s.existing.Metadata.UID {
			return errors.New("it was deleted and created again during the restore")
		}
		if changed.Spec, err = withRestoring(it.Spec, restoring); err != nil {
			return err
		}
		changed.Spec = withoutReplicas(changed.Spec)
		if it, err = r.api.Apply(ctx, &changed, adminclient.ChangeOptions{}); err == nil {
			s.existing = it
		}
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
