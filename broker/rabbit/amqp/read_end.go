package amqp

import (
	"context"
	"errors"
	"maps"
	"slices"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
)

// This file ends readers.

// awaitSettled waits until a reader has no open delivery, or its channel ends.
func (rd *reading) awaitSettled(r *reader) {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	rd.mu.await(rd.ctx, func() bool { return r.open == 0 })
}

// readerFailed tells the client that a reader has ended by itself.
func (rd *reading) readerFailed(r *reader, cause error) {
	rd.conn.turn.Lock()
	defer rd.conn.turn.Unlock()
	switch gap, replaced := errors.AsType[*wire.Gap](cause); {
	case replaced:
		rd.failAfterInput(frame.ChannelError(frame.PreconditionFailed,
			"the offsets %d to %d were delivered and then lost, and other messages get them; consume '%s' again from %d",
			gap.From, gap.End-1, rd.conn.localName(r.queue), gap.From).Blaming(frame.BlameServer))
	case rd.byTag[r.tag] != r: // the client has cancelled it meanwhile
	case hasEnded(cause) && rd.conn.peer.takesCancel:
		rd.unlistReader(r)
		rd.send(&frame.BasicCancel{ConsumerTag: r.tag, NoWait: true})
	default:
		rd.failAfterInput(rd.conn.queueError(r.queue, cause))
	}
}

// unlistReader cancels a reader, and reports whether it closes without further settles. The caller holds conn.turn.
func (rd *reading) unlistReader(r *reader) (closes bool) {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	if rd.byTag[r.tag] == r {
		delete(rd.byTag, r.tag)
		rd.conn.limits.RemoveConsumer()
	}
	r.halt(nil)
	return r.named == nil || r.open == 0
}

// cancelReader serves basic.cancel.
func (rd *reading) cancelReader(r *reader) {
	if closes := rd.unlistReader(r); closes {
		awaitBriefly(rd.ctx, r.closed)
	}
}

// haltAll halts the readers, and reports whether one of them is not cancelled.
func (rd *reading) haltAll() (consumes bool) {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	for r := range rd.readers {
		r.halt(nil)
	}
	return len(rd.byTag) > 0
}

// awaitAcks waits until no reader has an open delivery, or ctx ends.
func (rd *reading) awaitAcks(ctx context.Context) {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	rd.mu.await(ctx, func() bool {
		for r := range rd.readers {
			if r.open > 0 {
				return false
			}
		}
		return true
	})
}

func (rd *reading) allReaders() []*reader {
	rd.mu.Lock()
	defer rd.mu.Unlock()
	return slices.Collect(maps.Keys(rd.readers))
}

// end waits briefly for the readers of a channel that has ended, so that close-ok follows their positions.
func (rd *reading) end() {
	ctx, cancel := context.WithTimeout(rd.conn.ctx, replyDelayMax)
	defer cancel()
	for _, r := range rd.byTag {
		rd.unlistReader(r)
	}
	for _, r := range rd.allReaders() {
		awaitBriefly(ctx, r.closed)
	}
}

// storePositions waits up to settleTimeout until the channel's named readers have stored their positions.
func (rd *reading) storePositions() (err error) {
	ctx, cancel := context.WithTimeout(rd.ctx, settleTimeout)
	defer cancel()
	for _, r := range rd.allReaders() {
		if r.named != nil && r.named.store(ctx) != nil {
			err = ctx.Err() // after another error, the name or the queue is gone
		}
	}
	return err
}
