package mover

import (
	"context"
	"fmt"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
	"weida/broker/wire/schedule"
)

// This file keeps scheduled messages in order when an operator needs several moves for them.

// orderedRedrivesMax limits the redrives whose progress a Mover remembers.
const orderedRedrivesMax = 64

// orderedRedrive is the progress of a redrive of a queue with scheduled messages. No offset can express that, so
// RedriveResult.Next stays at the start until the last part. A Mover that lacks the progress examines the skipped
// messages again. Only the last part therefore reports them.
type orderedRedrive struct {
	cursor  queue.Cursor
	skipped map[string]uint64
}

// orderedRedrives has the unfinished ones by keyOfRedrive.
type orderedRedrives struct{ byKey map[string]*orderedRedrive }

// keyOfRedrive returns what all parts of a redrive have in common.
func keyOfRedrive(r *RedriveRequest, end uint64) string {
	return fmt.Sprint(r.Start, end, r.To, r.Allowed, r.Denied, r.From)
}

func (m *Mover) needsOrder(req *RedriveRequest, end uint64) bool {
	return !req.DryRun && (m.ordered.byKey[keyOfRedrive(req, end)] != nil || read(m.q, (*queue.State).HasScheduled))
}

// redriveInOrder serves a part of a redrive that needsOrder.
func (m *Mover) redriveInOrder(ctx context.Context, req *RedriveRequest, res *RedriveResult) *moveFailure {
	key := keyOfRedrive(req, res.End)
	progress := m.ordered.byKey[key]
	if progress == nil || req.End == 0 {
		progress = &orderedRedrive{skipped: make(map[string]uint64)}
	}
	delete(m.ordered.byKey, key)
	view := m.q.View()
	page, cursor := view.PeekInOrder(progress.cursor, req.Start, res.End, queue.MoveMax)
	rest, f := m.redrivePage(ctx, req, page, res)
	if f != nil {
		return f
	}
	for reason, n := range res.Skipped {
		progress.skipped[reason] += n
	}
	res.Skipped = progress.skipped
	var moved uint64
	for _, n := range res.Moved {
		moved += n
	}
	switch {
	case len(page) < queue.MoveMax && len(rest) == 0:
		res.Next = res.End
		if n := view.Waiting(req.Start, res.End); n > 0 {
			res.Skipped[SkipNotReady] += n
		}
		return nil
	case req.Count != 0 && moved >= req.Count:
		return nil
	case len(rest) == 0:
		progress.cursor = cursor
	}
	res.Skipped = nil
	if len(m.ordered.byKey) >= orderedRedrivesMax {
		clear(m.ordered.byKey)
	}
	m.ordered.byKey[key] = progress
	return nil
}

// movedSchedule returns the headers and the delay with which a message keeps its due time in its target. delay is what
// is left of its delay or of its backoff. The headers are the same on every leader.
func movedSchedule(move *queue.Move, msg *queue.Message, h wire.Headers, delay time.Duration) (
	wire.Headers, time.Duration,
) {
	value, sourceDue := schedule.CutMoved(h.Get(schedule.Header))
	waits := msg.Scheduled != nil && msg.Due != 0 && *msg.Scheduled == int64(msg.Due)
	switch keepsDue := msg.Scheduled != nil && (waits || msg.Due == 0); {
	case keepsDue && schedule.Time(schedule.In(h)) != 0: // the target reads that time
		return h, 0
	case keepsDue && move.Selected:
		if marked := h.With(schedule.Header, schedule.Moved(*msg.Scheduled, waits)); deaths.Fits(h, marked, true) {
			h = marked
		}
		if waits {
			delay = max(delay, time.Millisecond)
		}
	case value == schedule.AfterDelay || sourceDue != 0: // a replay would delay it again
		h = h.With(schedule.Header, "")
	}
	return h, delay
}
