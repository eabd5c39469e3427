package client

import "weida/broker/wire"

// This file implements ProducerOptions.StopAtFailure.

// queueStops reports whether the queue stops the later messages. A producer to an exchange sends one at a time instead.
func (p *Producer) queueStops() bool { return p.o.StopAtFailure && !p.exchange }

// awaitsResult reports whether the next message has to wait for the result of the last one. The caller holds mu.
func (p *Producer) awaitsResult() bool {
	return p.o.StopAtFailure && p.exchange && p.window.count > 0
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
