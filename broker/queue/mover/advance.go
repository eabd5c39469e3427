package mover

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
	"weida/broker/wire/routing"
	"weida/broker/wire/schedule"
)

// advance takes the next step of the move under way.
func (m *Mover) advance(ctx context.Context) *moveFailure {
	var move queue.Move
	var moving bool
	if m.q.Read(func(s *queue.State) { move, moving = s.Move() }); !moving {
		return nil
	}
	var target control.Queue
	var found, current bool
	m.port.Registry(func(s *control.State) {
		target, found = s.QueueOf(move.Target)
		current = s.Version() >= move.Target // a uid is the index of the entry that created the queue
	})
	switch {
	case !found && current:
		return m.abort(ctx, move.Seq, "the target was deleted")
	case !found:
		return failure(wire.NotReady, "this node has not learned of the target of the move yet, uid %d", move.Target)
	case move.Redrive:
		return m.transfer(ctx, &move, &target)
	}
	return m.advanceDeadLetters(ctx, &move, &target)
}

// leave ends a move to a queue that gets no more dead letters. The messages that it has stored are confirmed there, and
// the others are taken back. No earlier mover can store one of those any more, because the open producer has fenced it.
func (m *Mover) leave(ctx context.Context, move *queue.Move, target *control.Queue) *moveFailure {
	if f := m.open(ctx, m.producerOn(target, &move.Stamp)); f != nil {
		return f
	}
	next := m.stream.Next()
	move.Messages = slices.DeleteFunc(move.Messages, func(x queue.MovedMessage) bool { return x.TargetSeq >= next })
	if len(move.Messages) == 0 {
		return m.abort(ctx, move.Seq, "the target gets no more dead letters")
	}
	return m.transfer(ctx, move, target)
}

// transfer publishes the first messages of a move, and ends it for those that the target confirms.
func (m *Mover) transfer(ctx context.Context, move *queue.Move, target *control.Queue) *moveFailure {
	if f := m.open(ctx, m.producerOn(target, &move.Stamp)); f != nil {
		return f
	}
	if !m.committed { // the next step reads the move again
		_, f := m.commit(ctx, queue.Continue())
		return f
	}
	confirmed, f := m.publish(ctx, move)
	if confirmed > 0 {
		ended, failed := m.commit(ctx, queue.Command{Kind: queue.EndMove, Seq: move.Seq, Limit: confirmed})
		if failed != nil {
			return failed
		}
		if ended.Count == 0 { // a hold came first; only a new stream can send the same sequences again
			m.closeStream()
			return nil
		}
		delete(m.blocked.byUID, move.Target)
		if m.wait = 0; f == nil {
			m.recovered()
		}
	}
	if f == nil {
		return nil
	}
	rest := &move.Messages[confirmed]
	if f.code == wire.QueueFull { // perhaps for ever
		f = cmp.Or(m.unfitness(&rest.Message, target), f)
	}
	switch {
	case f.code == wire.SequenceRetired || f.code == wire.SequenceConflict:
		// This queue's log was taken back, and the sequences may belong to other messages. New sequences can cause a
		// copy, but no loss.
		return m.abort(ctx, rest.TargetSeq, "the target knows the sequences from a part of this log that was lost")
	case f.unfit(), f.code == wire.QueueFull, move.Selected && f.code == wire.OutOfRange:
		// The messages would hold up other dead letters. Those of a redrive would also be available nowhere, and arrive
		// long after the permission was checked.
		return m.takeBack(ctx, rest, f)
	}
	return f
}

// publish sends the first messages of a move. It returns how many of them, from the first on, the target has confirmed,
// and why not the next.
func (m *Mover) publish(ctx context.Context, move *queue.Move) (confirmed uint64, f *moveFailure) {
	list := move.Messages
	if m.wait > 0 {
		list = list[:1] // one message shows whether the trouble has ended
	}
	var bodies []*movedBody
	var size uint64
	now := m.q.Time() // one for all, so that messages with one due time keep their order
	for i := range list {
		msg := &list[i]
		size += msg.Length
		if size > BytesMax && i > 0 {
			break
		}
		headers, payload, err := m.source.openMoved(&msg.Message)
		if err != nil {
			f = unreadable(msg.Offset, err)
			break
		}
		body := &movedBody{ReadCloser: payload}
		bodies = append(bodies, body)
		moved := m.describe(move, &msg.Message, headers, now)
		moved.Seq = msg.TargetSeq
		moved.Low = move.Seq
		moved.Length = int64(engine.PayloadLength(&msg.Message))
		moved.Body = body
		m.stream.Send(ctx, moved)
	}
	results := m.stream.Flush(ctx)
	for _, body := range bodies {
		_ = body.Close() // read only
	}
	for i, err := range results {
		if readErr := bodies[i].err.Load(); err != nil && readErr != nil {
			return confirmed, unreadable(list[i].Offset, *readErr)
		} else if err != nil {
			return confirmed, targetFailure(m.target.Name, err)
		}
		confirmed++
	}
	return confirmed, f
}

// describe returns the headers and the times with which a message of a move reaches its target, at a queue time.
func (m *Mover) describe(move *queue.Move, msg *queue.Message, headers wire.Headers, now uint64) (moved Message) {
	if move.Stamp.Due {
		moved.Headers, moved.TTL = schedule.Release(headers)
		return moved
	}
	if !move.Redrive && routing.IsReplyQueue(m.target.Name) {
		headers = withRequester(headers, &move.Stamp)
	}
	returns := move.Stamp.MarksReturns && headers.Get(wire.HeaderOriginQueue) == m.target.Name
	if move.Selected {
		headers = selectedHeaders(msg, headers, m.target.Name)
	} else {
		headers = movedHeaders(m.q.Name(), msg, headers, &move.Stamp)
	}
	if !move.Redrive && move.Stamp.Routed && headers.Get(wire.HeaderExchange) != move.Stamp.Exchange {
		headers = headers.With(wire.HeaderExchange, "") // its producer wrote it, and the move had no room for its own
	}
	if returns {
		headers = deaths.WithReturn(headers, m.target.Name)
	}
	if routing.IsDelayQueue(m.target.Name) {
		headers = headers.With(schedule.HeaderHeld, "") // any publisher can set it
	}
	if move.Stamp.Delays {
		moved.Headers, moved.Delay = delayDeadLetter(headers)
	} else {
		moved.Headers, moved.Delay = movedSchedule(move, msg, headers, engine.Duration(ownDelay(msg, now)))
	}
	_, ttl := msg.Remaining(now) // a dead message has none
	moved.TTL = engine.Duration(min(ttl, feature.LongTimeMaxMS))
	return moved
}

// movedBody is a payload that remembers a failed read. The stream reports that only as a message that was not sent.
type movedBody struct {
	io.ReadCloser
	err atomic.Pointer[error]
}

func (b *movedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		b.err.Store(&err)
	}
	return n, err
}

func unreadable(offset uint64, err error) *moveFailure {
	return failure(wire.BodyDamaged, "the message at offset %d cannot be read: %v", offset, err)
}

// abort takes the messages of a move back. Dead ones then wait for a new move.
func (m *Mover) abort(ctx context.Context, seq uint64, why string) *moveFailure {
	if m.closeStream(); ctx.Err() != nil { // the term may be over, and a later leader may have published more
		return sourceFailure(&wire.Error{Code: wire.LeaderChanged})
	}
	e, f := m.commit(ctx, queue.Command{Kind: queue.AbortMove, Seq: seq})
	if f == nil && e.Count > 0 {
		m.wait = 0
		m.q.Log().Warn("a move to another queue was given up; its messages stay here", "messages", e.Count, "why", why)
	}
	return f
}
