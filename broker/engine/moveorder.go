package engine

import (
	"context"
	"fmt"
	"time"

	"weida/broker/queue"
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
	page, cursor := m.q.view().PeekInOrder(progress.cursor, req.Start, res.End, queue.MoveMax)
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

// lastDelayed describes the last message that a Mover has published with what was left of its schedule. That delay
// counts from when the target stored it. A later message that is stored sooner must not become due before it.
type lastDelayed struct {
	target uint64 // the uid
	due    int64  // in the source, as in queue.Message.Scheduled
	latest uint64 // the queue time of the source by which it is due in the target
}

// hold returns how many milliseconds a message has to wait so that it stays behind.
func (l lastDelayed) hold(msg *queue.Message, target, now uint64) uint64 {
	if msg.Scheduled == nil || *msg.Scheduled < l.due || target != l.target {
		return 0
	}
	return l.latest - min(l.latest, now)
}

// sleepPort is a MovePort that can wait.
type sleepPort interface {
	Sleep(ctx context.Context, d time.Duration)
}

// awaitLastDelayed holds back a move with a message that has arrived since the last move. That has no delay to extend.
func (m *Mover) awaitLastDelayed(ctx context.Context, list []queue.MovedMessage) {
	var longest uint64
	now := m.q.Time()
	for i := range list {
		if list[i].Due == 0 {
			longest = max(longest, m.lastDelayed.hold(&list[i].Message, m.target.UID, now))
		}
	}
	if port, sleeps := m.port.(sleepPort); sleeps && longest > 0 {
		port.Sleep(ctx, duration(longest)+sleepMargin)
	}
}

// sleepMargin lets the target's timer fire.
const sleepMargin = 20 * time.Millisecond
