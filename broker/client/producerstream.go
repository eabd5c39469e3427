package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"weida/broker/endpoint/transport"
	"weida/broker/wire"
)

// producerStream is one stream of a Producer.
type producerStream struct {
	*opened
	number uint64
	ctx    context.Context // ends when reading ends
	cancel context.CancelFunc
	writer sync.WaitGroup

	inFlight     int                  // guarded by Producer.mu; messages written and unanswered
	inFlightSize int64                // guarded by Producer.mu; their inline bytes
	bodies       int                  // guarded by Producer.mu; its large bodies that link.slots counts as unanswered
	over         bool                 // guarded by Producer.mu; reading has ended
	writing      bool                 // guarded by Producer.mu; the writer runs, or nothing more can be written
	done         bool                 // used only by the reader; DONE has followed the broker's last frame
	routed       []wire.Copy          // used only by the reader; the copies of a message whose last ROUTED has not arrived
	answering    []*slot              // used only by the reader; the messages whose results are being reported
	out          []byte               // used only by the writer; buffer for small messages
	piece        []byte               // used only by the writer; buffer for resending large bodies
	body         transport.SendStream // guarded by Producer.mu; the stream of the large body being sent
}

const (
	// drainTimeout is how long the broker may take to end a stream after a write to it failed.
	drainTimeout = 5 * time.Second
	// writeMax is the size in bytes at which the writer stops gathering messages into one write.
	writeMax = 64 << 10
)

// attach makes o the current stream, and queues all unanswered messages for writing.
func (p *Producer) attach(o *opened) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams++
	s := &producerStream{opened: o, number: p.streams}
	s.ctx, s.cancel = context.WithCancel(p.ctx)
	s.gather = func(b []byte) []byte { return p.gatherLocked(s, b) }
	p.stream = s
	p.codec.Store(uint32(o.codec))
	p.window.rewrite()
	p.startWriterLocked()
}

// run serves the current stream and its replacements, until one ends for good.
func (p *Producer) run() {
	for {
		s := p.stream
		cause := p.serve(s)
		if !p.detach(s, cause) || !p.waitForMessage() {
			p.fail(cause, cause)
			return
		}
		o, err := p.c.reopen(p.ctx, p.queue, p.o.Patience, s.link, cause, p.opening())
		if err == nil {
			err = p.checkResumed(o)
		}
		if err != nil {
			p.fail(cause, err)
			return
		}
		p.attach(o)
	}
}

// serve reads until the stream ends, and returns the reason.
func (p *Producer) serve(s *producerStream) error {
	stop := context.AfterFunc(p.ctx, func() { abandon(s.stream) })
	defer stop()
	err := p.readResponses(s)
	s.cancel()
	p.mu.Lock()
	s.over = true
	if s.body != nil {
		s.body.CancelWrite(0) // the broker no longer reads it
	}
	p.changed.Broadcast()
	p.mu.Unlock()
	abandon(s.stream)
	s.writer.Wait()
	s.link.slots.answered(p.queue, s.bodies) // the reader and the writer have ended
	s.link.finish()
	return err
}

// detach cleans up after a stream that ended with cause, and reports whether to reopen it. It gives their result to the
// written messages that cannot be resent without the risk of a duplicate.
func (p *Producer) detach(s *producerStream, cause error) bool {
	answeredAll := s.done || isStopping(cause) || isFencedOrDenied(cause) // all that the broker has read
	again := p.o.Patience > 0 && interrupted(cause) && (answeredAll || !p.cautious || p.awaitsKeyed())
	if isStopping(cause) {
		p.c.leave(s.link)
	} else if !again && leaderLost(cause) {
		_ = p.c.updateLeader(p.queue, s.link, cause) // for the next producer; cause says more than a refused redirect
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stream = nil
	again = again && !(p.closing && p.window.count == 0) && p.ctx.Err() == nil && p.stopped.Load() == nil
	for seq := p.window.low; seq < p.window.high; seq++ {
		u := p.window.get(seq)
		if u == nil || u.stream != s.number {
			continue
		}
		if u.doubt == wire.OK && !answeredAll && (u.large == nil || u.large.whole) {
			u.doubt = wire.ConnectionLost
		}
	}
	if again {
		p.finishLocked(func(u *slot) bool { return u.stream == s.number && !p.resendable(u) }, cause, cause)
	}
	return again && p.stopped.Load() == nil
}

// awaitsKeyed reports whether a message with an idempotency key waits for its result.
func (p *Producer) awaitsKeyed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for seq := p.window.low; seq < p.window.high; seq++ {
		if u := p.window.get(seq); u != nil && u.attrs.keyed() {
			return true
		}
	}
	return false
}

// resendable reports whether a message that was written to one stream may be written to the next.
func (p *Producer) resendable(u *slot) bool {
	switch {
	case p.o.ID == "" && !u.attrs.keyed():
		return u.doubt == wire.OK && u.large == nil
	case u.large != nil:
		return u.large.cause == nil && u.large.restart != nil
	}
	return true
}

// waitForMessage waits until a message needs a new stream. It returns false if the producer closes first. It
// returns true if the client closes, so that the attempt to reopen ends the producer with ErrClosed.
func (p *Producer) waitForMessage() bool {
	defer context.AfterFunc(p.c.ctx, p.wakeAll)()
	p.mu.Lock()
	defer p.mu.Unlock()
	ready := func() bool { return p.window.count > 0 || p.closing || p.c.ctx.Err() != nil }
	_ = waitFor(p.ctx, p.changed, new(error), ready) // the error is that of p.ctx
	return p.ctx.Err() == nil && (p.window.count > 0 || !p.closing)
}

// checkResumed checks that the producer can resume on o. The queue must still know the sequences that it confirmed, or
// resent messages would be stored twice, unless a power cut has taken them. No other producer may have used the id
// meanwhile.
func (p *Producer) checkResumed(o *opened) error {
	if err := checkOpened(o); err != nil || p.exchange { // an exchange stores no sequences
		return err
	}
	if p.o.ID != "" && o.answer.Next <= p.confirmed.highest && !p.acceptLoss(o.answer.Next, o.answer.Offer) {
		o.finish()
		return &wire.Error{Code: wire.UnknownProducer, Detail: "The queue has forgotten sequences that it confirmed"}
	}
	if p.overtaken(o.answer.Next) {
		o.finish()
		return &wire.Error{Code: wire.ProducerFenced, Detail: "The queue has sequences that this producer did not send"}
	}
	return nil
}

// fail ends the producer with err, and gives every unanswered message its result.
func (p *Producer) fail(cause, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = err
	p.finishLocked(func(*slot) bool { return true }, cause, err)
	p.changed.Broadcast()
	p.cancel()
}

// finishLocked gives their result to the unanswered messages that match. It releases mu while done runs.
func (p *Producer) finishLocked(match func(*slot) bool, cause, err error) {
	for seq := p.window.low; seq < p.window.high; seq++ {
		u := p.window.get(seq)
		if u == nil || !match(u) {
			continue
		}
		r := p.unfinished(u, cause, err)
		if r.Outcome == Indeterminate && p.flushErr == nil {
			p.flushErr = err
		}
		p.reportLocked(seq, u, r)
	}
}

// unfinished returns the result of a message that the broker did not answer.
func (p *Producer) unfinished(u *slot, cause, err error) Result {
	var ended, fenced *wire.Error
	switch b := u.large; {
	case u.doubt != wire.OK:
	case b != nil && b.cause != nil:
		return Result{Outcome: Refused, Err: &wire.Error{Code: wire.BodyBroken, Detail: bodyCause(b.cause)}}
	case isFencedOrDenied(err) && errors.As(err, &fenced):
		return Result{Outcome: Refused, Err: fenced}
	case (isStopping(cause) || p.o.ID == "" && leaderLost(cause)) && errors.As(cause, &ended):
		return Result{Outcome: Refused, Err: ended}
	case b != nil: // the body was never sent completely
		return Result{Outcome: Refused, Err: &wire.Error{Code: wire.BodyBroken, Detail: causeOf(err)}}
	}
	code := wire.ConnectionLost
	if leaderLost(cause) {
		code = wire.LeaderChanged
	}
	return Result{Outcome: Indeterminate, Err: &wire.Error{Code: code, Detail: causeOf(err)}}
}

// causeOf describes the end of a stream for an indeterminate message. It omits the code's standard text, which may say
// that the message was not stored.
func causeOf(err error) string {
	var lost *LostError
	var refused *wire.Error
	if !errors.As(err, &lost) && errors.As(err, &refused) {
		return "The broker ended the stream with " + refused.Code.String() + ": " + refused.Detail
	}
	return err.Error()
}

// newInstance draws the number that distinguishes a producer from all others. It is not a secret.
func newInstance() uint64 { return 1 + rand.Uint64N(wire.SharedInstance-1) }

// negotiate opens a stream, and explains the refusal of a node that does not know its first frame.
func (l *link) negotiate(ctx context.Context, first wire.Frame) (*opened, error) {
	o, err := l.open(ctx, first)
	return o, unlessOlder(err)
}

// isFencedOrDenied reports whether a newer producer has taken the id, or the client has lost its permission. The broker
// has then answered all that it read.
func isFencedOrDenied(err error) bool {
	var lost *LostError
	return !errors.As(err, &lost) && hasCode(err, wire.ProducerFenced, wire.NotAllowed)
}

// overtaken reports whether the queue's next sequence shows messages from another producer with the same id.
func (p *Producer) overtaken(next uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.o.ID != "" && !p.o.Shared && next > p.unsent
}

// refusedRepetition corrects the refusal of a sequence that an earlier producer with the same id may have stored. The
// refusal is definite only if the queue has looked the sequence up.
func refusedRepetition(r Result) Result {
	switch r.Err.Code {
	case wire.QueueFull, wire.QueueClosing, wire.SequenceRetired, wire.SequenceTooFar, wire.SequenceConflict,
		wire.KeyConflict:
		return r
	default:
		return Result{Outcome: Indeterminate, Err: &wire.Error{
			Code: wire.ConnectionLost,
			Detail: "An earlier producer of this id may have stored the sequence. This attempt was refused with " +
				r.Err.Code.String() + " (" + r.Err.Detail + ")",
		}}
	}
}
