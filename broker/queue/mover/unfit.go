package mover

import (
	"context"
	"maps"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
)

// A message is unfit if it is too large for its target, or cannot be read. It stays in its queue, and the messages
// behind it are moved. Only the leader's memory says which messages are unfit, so waiting adds nothing to a log.

const (
	// unfitCheckEvery is the longest wait between two looks at the dead messages while none of them can be moved.
	unfitCheckEvery = 500 * time.Millisecond
	// What only an attempt reveals is tried again after a time that doubles up to unfitRetryMax.
	unfitRetryMax = time.Minute
)

// unfitSet is what a Mover has learned from failed attempts. The zero value is empty.
type unfitSet struct {
	unreadable map[uint64]*moveFailure // by offset
	tooLarge   map[uint64]sizeRefusal  // by the uid of the target

	summary         string        // of the dead messages that the last plan left out
	waited, retryAt time.Duration // since the last retry, and when the next one is due
}

// sizeRefusal is the shortest payload that a target has refused although its spec allows it. A node's messageMax does
// that.
type sizeRefusal struct {
	payload uint64
	why     *moveFailure
}

// learn records why an attempt to move a message has failed.
func (u *unfitSet) learn(msg *queue.Message, target uint64, f *moveFailure) {
	if u.unreadable == nil {
		u.unreadable, u.tooLarge = make(map[uint64]*moveFailure), make(map[uint64]sizeRefusal)
	}
	if f.code == wire.BodyDamaged {
		u.unreadable[msg.Offset] = f
	} else if f.code == wire.TooLarge {
		u.tooLarge[target] = sizeRefusal{engine.PayloadLength(msg), f}
	}
}

// unfitness returns why a message cannot be moved to a target, or nil. The code is wire.TooLarge or wire.BodyDamaged.
func (m *Mover) unfitness(msg *queue.Message, target *control.Queue) *moveFailure {
	if f := m.unfit.unreadable[msg.Offset]; f != nil {
		return f
	}
	if limit := m.source.exceededLimit(msg, target); limit != "" {
		return failure(wire.TooLarge, "the message at offset %d is too large for the queue %q; raise its %s",
			msg.Offset, target.Metadata.Name, limit)
	}
	if refusal, ok := m.unfit.tooLarge[target.Metadata.UID]; ok && engine.PayloadLength(msg) >= refusal.payload {
		return refusal.why
	}
	return nil
}

// retryUnfit is called before each wait with dead messages. From time to time it forgets what may have changed.
func (m *Mover) retryUnfit(wait time.Duration) {
	u := m.unfit
	if u.waited += wait; u.waited < u.retryAt {
		return
	}
	u.waited, u.retryAt = 0, min(2*u.waited, unfitRetryMax)
	clear(u.tooLarge)
	for _, offset := range slices.Sorted(maps.Keys(u.unreadable)) {
		if msg, present := m.source.messageAt(offset); !present || m.source.isReadable(&msg) {
			delete(u.unreadable, offset)
		}
	}
}

// takeBack ends a move whose first message has failed with f, so that the others do not wait behind it. It returns f
// with takenBack set, unless the target has that message from an earlier attempt.
func (m *Mover) takeBack(ctx context.Context, first *queue.MovedMessage, f *moveFailure) *moveFailure {
	m.closeStream() // a new producer fences what is in flight, and learns what the target has
	if f := m.open(ctx, m.target); f != nil {
		return f
	}
	// A sequence below Low means that this queue's log was taken back; see transfer.
	if m.stream.Low() <= first.TargetSeq && first.TargetSeq < m.stream.Next() {
		_, f := m.commit(ctx, queue.Command{Kind: queue.EndMove, Seq: first.TargetSeq, Limit: 1})
		return f
	}
	if f := m.abort(ctx, first.TargetSeq, f.text); f != nil {
		return f
	}
	m.unfit.learn(&first.Message, m.target.UID, f)
	return &moveFailure{
		code: f.code, text: f.text, detail: f.detail, ofTarget: f.ofTarget, takenBack: true, offset: first.Offset,
	}
}
