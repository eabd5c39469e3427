package client

import (
	"context"
	"errors"
	"math/rand/v2"

	"weida/broker/wire"
)

// This file is how a producer tells itself from other producers of the same id.

// newInstance draws a number that no other producer of the id has. It is no secret.
func newInstance() uint64 { return 1 + rand.Uint64N(wire.InstanceMax) }

// negotiate opens a stream. An older node refuses OPEN_INSTANCE as malformed, and is then sent OPEN_PRODUCER.
func (l *link) negotiate(ctx context.Context, first wire.Frame) (*opened, error) {
	open, ok := first.(*wire.OpenProducer)
	if !ok || open.Instance == 0 {
		return l.open(ctx, first)
	}
	if !l.noInstances.Load() {
		o, err := l.open(ctx, first)
		if !hasCode(err, wire.Malformed) {
			return o, err
		}
		l.noInstances.Store(!l.single) // a forwarded stream may have been refused by a leader that is replaced later
	}
	return l.open(ctx, &wire.OpenProducer{Queue: open.Queue, Producer: open.Producer, Want: open.Want})
}

func hasCode(err error, code wire.Code) bool {
	var refused *wire.Error
	return errors.As(err, &refused) && refused.Code == code
}

// isFenced says that a newer producer has the id. A stream that ends this way has answered all that it read.
func isFenced(err error) bool {
	var lost *LostError
	return !errors.As(err, &lost) && hasCode(err, wire.ProducerFenced)
}

// overtaken says that the queue's next sequence shows messages of another producer of the id. This is the only sign of
// them that an older node gives.
func (p *Producer) overtaken(next uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.instance != 0 && next > p.unsent
}

// refusedRepetition corrects the refusal of a sequence that an earlier producer of the id may have stored. The refusal
// stands only if the queue has looked the sequence up.
func refusedRepetition(r Result) Result {
	switch r.Err.Code {
	case wire.QueueFull, wire.QueueClosing, wire.SequenceRetired, wire.SequenceTooFar, wire.SequenceConflict:
		return r
	default:
		return Result{Outcome: Indeterminate, Err: &wire.Error{
			Code: wire.ConnectionLost,
			Detail: "An earlier producer of this id may have stored the sequence. This attempt was refused with " +
				r.Err.Code.String() + " (" + r.Err.Detail + ")",
		}}
	}
}
