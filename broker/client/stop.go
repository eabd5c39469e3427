package client

import (
	"context"

	"weida/broker/wire"
	"weida/internal/cluster/feature"
)

// This file implements ProducerOptions.StopAtFailure.

// chooseStop decides who stops the later messages: the queue, or a producer that sends one message at a time.
func (p *Producer) chooseStop(ctx context.Context) error {
	if !p.o.StopAtFailure || p.exchange {
		return nil
	}
	err := p.c.requireVersion(ctx, p.queue, feature.PublishInOrder, p.o.Patience)
	if p.queueStops = err == nil; hasCode(err, wire.NeedsUpgrade) {
		return nil
	}
	return err
}

// awaitsResult reports whether the next message has to wait for the result of the last one. The caller holds mu.
func (p *Producer) awaitsResult() bool {
	return p.o.StopAtFailure && !p.queueStops && p.window.count > 0
}

// noteFailure stops the producer if a result calls for that.
func (p *Producer) noteFailure(r *Result) {
	if !p.o.StopAtFailure || r.Outcome == OK || r.Outcome == BelowRequest || r.Err.Code == wire.NotOffered {
		return
	}
	p.stopped.CompareAndSwap(nil, &wire.Error{
		Code: r.Err.Code, Detail: "An earlier message has failed, and this one would overtake it",
	})
}
