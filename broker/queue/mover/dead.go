package mover

import (
	"context"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/traffic"
	"weida/broker/wire"
)

// This file carries out the plans for dead messages.

// stepDeadLetters does the next thing that the dead messages need, and reports whether there was one.
func (m *Mover) stepDeadLetters(ctx context.Context) (busy bool, f *moveFailure) {
	if exchange := m.q.Delivery().DeadLetterExchange; exchange != "" {
		m.port.AwaitRoutes(exchange)
	}
	plan := m.planDeadLetters()
	dropped := plan.unroutable != nil || plan.unawaited != nil
	if dropped {
		if plan, f = m.dropUnroutable(ctx, plan); f != nil {
			return true, f
		}
	}
	switch {
	case plan.deleted != 0:
		_, f = m.commit(ctx, queue.Command{Kind: queue.ForgetTarget, Move: &queue.MoveRequest{Target: plan.deleted}})
	case plan.finished != nil:
		_, f = m.commit(ctx, queue.Command{Kind: queue.EndDead, Move: &queue.MoveRequest{Offsets: plan.finished}})
		if f == nil {
			m.q.CountDropped(traffic.SubscriberFull, plan.forgone)
		}
	case plan.owed != nil:
		owe := queue.Command{Kind: queue.Owe, Move: &queue.MoveRequest{Offsets: plan.owed}}
		owe.CopiedTo = new(queue.Offsets(plan.owedTo))
		_, f = m.commit(ctx, owe)
	case plan.target != nil:
		began := m.q.Clock().Now()
		if f = m.beginPlanned(ctx, plan); f != nil && f.ofTarget && ctx.Err() == nil {
			m.closeStream()
			m.blocked.add(plan.target, f, began)
			return true, nil
		}
	default:
		return dropped, nil
	}
	return true, f
}

// beginPlanned begins the move of a plan.
func (m *Mover) beginPlanned(ctx context.Context, plan *deadLetterPlan) *moveFailure {
	req, list := &queue.MoveRequest{Dead: true, Stamp: plan.stamp}, plan.messages
	if plan.target.replies {
		if list = m.admitReplies(ctx, plan); list == nil {
			return nil
		}
	}
	if t := m.blocked.byUID[plan.target.Metadata.UID]; t != nil {
		var n int
		if t.why.code == wire.QueueFull {
			var f *moveFailure
			if n, f = m.overflow(ctx, &plan.target.Queue, list); f != nil {
				return f
			}
		}
		req.Stamp.Overflow, list = n > 0, list[:max(n, 1)] // one message shows whether the trouble has ended
	}
	for i := range list {
		req.Offsets = append(req.Offsets, list[i].Offset)
	}
	req.Stamp.Time = m.q.WallClock().UnixMilli()
	return m.openAndBegin(ctx, &plan.target.Queue, req)
}

// openAndBegin begins a move only once the target takes a producer. Until then the messages can be purged, and the
// policy can name another queue.
func (m *Mover) openAndBegin(ctx context.Context, target *control.Queue, req *queue.MoveRequest) *moveFailure {
	if f := m.open(ctx, m.producerOn(target, &req.Stamp)); f != nil {
		return f
	}
	req.Target = target.Metadata.UID
	_, f := m.begin(ctx, req, nil)
	return f
}

// advanceDeadLetters takes the next step of a move of dead messages.
func (m *Mover) advanceDeadLetters(ctx context.Context, move *queue.Move, target *control.Queue) (f *moveFailure) {
	began := m.q.Clock().Now()
	if m.stillLeadsTo(move) {
		if f = m.transfer(ctx, move, target); f != nil && !f.takenBack && m.q.Delivery().DeadLetterQueue != "" {
			f = f.withDeadLetterAdvice()
		}
	} else if f = m.leave(ctx, move, target); f != nil {
		f.text += "; it gets no more dead letters, but must first confirm which messages it has, or be deleted"
	}
	if f == nil || !f.ofTarget || f.unfit() || ctx.Err() != nil {
		return f
	}
	switch t := m.rate(target); {
	case f.takenBack:
		m.blocked.add(&t, f, began)
	case t.optional && m.blocked.add(&t, f, began).persistent:
		if f.exceedsLimit() && !m.skip(t.Metadata.UID) {
			return f
		}
		return m.leaveWith(ctx, queue.EndMove) // its copies count as made, so none arrives twice
	case m.mayPark():
		m.blocked.add(&t, f, began)
		return m.leaveWith(ctx, queue.ParkMove) // until the target is tried again
	}
	return f
}

// mayPark reports whether a move is set aside when it fails, because there may be other targets.
//
// A target that does not answer for 2 s counts as failed. That time doubles at each failure, so a slow target still
// gets its messages. The target is opened in the background meanwhile.
func (m *Mover) mayPark() bool { return m.q.Delivery().DeadLetterExchange != "" }

// leaveWith closes the producer, and commits a command of a kind for the move under way.
func (m *Mover) leaveWith(ctx context.Context, kind queue.Kind) *moveFailure {
	m.closeStream()
	seq := read(m.q, (*queue.State).Moving)
	_, f := m.commit(ctx, queue.Command{Kind: kind, Seq: seq})
	if f == nil {
		m.wait = 0
	}
	return f
}
