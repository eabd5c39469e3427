package client

import (
	"errors"
	"io"
	"time"

	"weida/broker/wire"
	"weida/broker/wire/retry"
)

const (
	// answerBatch limits how many messages are answered per acquisition of the lock.
	answerBatch = 256
	// doneTimeout is how long DONE or the end of the stream may take to follow an error or a redirect.
	doneTimeout = time.Second
)

// readResponses reads the broker's responses until the stream ends, and returns the reason.
func (p *Producer) readResponses(s *producerStream) error {
	for {
		f, err := s.reader.Next()
		if err != nil {
			return p.readEnded(s, err)
		}
		switch f := f.(type) {
		case *wire.EvidenceFrame:
			err = p.evidence(s, f)
		case *wire.Refused:
			if p.keepForNextLeader(s, f.Seq, f.Code, false) {
				continue
			}
			err = p.finish(s, f.Seq, 1, func(_ uint64, u *slot) Result { return p.refused(f, u) })
		case *wire.Compression:
			p.codec.Store(uint32(f.Codec))
		case *wire.Below:
			r := Result{
				Outcome: BelowRequest, Evidence: f.Evidence, Committed: true, Offset: f.Offset,
				Term: f.Term, Err: &wire.Error{Code: f.Code, Detail: f.Detail},
			}
			err = p.finish(s, f.Seq, 1, func(uint64, *slot) Result { return r })
		case *wire.Routed:
			err = p.routed(s, f)
		case *wire.Repeat:
			err = p.noteRepeat(s, f.Seq)
		case *wire.Indeterminate:
			if p.keepForNextLeader(s, f.Seq, f.Code, true) {
				continue
			}
			r := Result{Outcome: Indeterminate, Err: &wire.Error{Code: f.Code, Detail: f.Detail}}
			err = p.finish(s, f.Seq, 1, func(uint64, *slot) Result { return r })
		default:
			err = frameError(f, "on a producer stream")
			s.done = p.o.ID == "" && leaderLost(err) && s.readDone()
		}
		if err != nil {
			return err
		}
	}
}

// noteRepeat records a REPEAT for the answer that follows.
func (p *Producer) noteRepeat(s *producerStream, seq uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	u := p.window.get(seq)
	if u == nil || u.stream != s.number {
		return protocolError("REPEAT for sequence %d, which is not in flight", seq)
	}
	u.repeat = true
	return nil
}

// keepForNextLeader keeps a message that can be sent again, and reports whether it did: one without an id that failed
// because the leader has moved, or a large one whose node stops. The broker is about to end the stream, and the message
// goes on the next one.
func (p *Producer) keepForNextLeader(s *producerStream, seq uint64, code wire.Code, indeterminate bool) bool {
	stops := retry.Has(code, retry.NodeStops) && !indeterminate
	if p.o.Patience < 0 || !stops && (p.o.ID != "" || !retry.Has(code, retry.LeaderMoved)) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	u := p.window.get(seq)
	if u == nil || u.stream != s.number || indeterminate && !u.attrs.keyed() || !p.resendable(u) ||
		stops && u.large == nil {
		return false
	}
	if indeterminate {
		u.doubt = code
	}
	if u.stream = 0; stops {
		s.endReading() // through an exchange, the node that stops may be another one
	}
	return true
}

// readDone reports whether DONE follows the frame that has ended the stream.
func (s *producerStream) readDone() bool {
	if s.stream.SetReadDeadline(time.Now().Add(doneTimeout)) != nil {
		return false
	}
	f, _ := s.reader.Next() // f is nil after an error
	_, done := f.(*wire.Done)
	return done
}

// readEnded classifies a read error. It returns ErrClosed if this side closed the stream.
func (p *Producer) readEnded(s *producerStream, err error) error {
	switch {
	case p.ctx.Err() != nil:
		return ErrClosed
	case !errors.Is(err, io.EOF):
		return s.link.lost(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closing {
		return ErrClosed
	}
	return s.link.lost(errors.New("the broker ended the stream"))
}

// refused returns the result for a REFUSED frame. It is indeterminate if an earlier attempt may have stored the
// message, because a broker makes most checks before it looks for a duplicate.
func (p *Producer) refused(f *wire.Refused, u *slot) Result {
	detail := f.Detail
	if u.large != nil && u.large.cause != nil && f.Code == wire.BodyBroken {
		detail = bodyCause(u.large.cause)
	}
	if f.Code == wire.Unroutable && u.attrs != nil && u.attrs.allowUnroutable {
		return Result{Outcome: OK}
	}
	if u.doubt != wire.OK && !p.rulesOutEarlierAttempts(f.Code) {
		return Result{Outcome: Indeterminate, Err: &wire.Error{Code: u.doubt, Detail: refusedAgain(f.Code, detail)}}
	}
	return Result{Outcome: Refused, Err: &wire.Error{Code: f.Code, Detail: detail}}
}

// rulesOutEarlierAttempts reports whether a refusal proves that no attempt has stored a message. A queue looks a
// sequence up before it checks its limits. It has fenced the producer's earlier streams, unless the id is shared.
func (p *Producer) rulesOutEarlierAttempts(code wire.Code) bool {
	return code == wire.KeyConflict || code == wire.QueueFull && p.o.ID != "" && !p.o.Shared
}

// refusedAgain describes a refusal that follows an attempt with an unknown outcome.
func refusedAgain(code wire.Code, detail string) string {
	return "The message was sent again and refused with " + code.String() + " (" + detail +
		"), but the first attempt may have stored it"
}

// evidence answers the range of messages in f. Evidence that does not cover a message's request is never a success, and
// is a protocol error.
func (p *Producer) evidence(s *producerStream, f *wire.EvidenceFrame) error {
	committed := f.Evidence.Replicas > 0
	short := false
	err := p.finish(s, f.First, f.Count, func(seq uint64, u *slot) Result {
		r := Result{Outcome: OK, Evidence: f.Evidence, Committed: committed, Term: f.Term}
		if committed {
			r.Offset = f.Offset + (seq - f.First)
		}
		if f.Evidence.Covers(u.want) {
			return r
		}
		short = true
		r.Outcome = BelowRequest
		r.Err = &wire.Error{
			Code:   wire.Malformed,
			Detail: "the broker confirmed " + f.Evidence.String() + " where " + u.want.String() + " was requested",
		}
		if !committed {
			r.Outcome = Indeterminate // an accepted message may still be lost
		}
		return r
	})
	if err == nil && short {
		err = protocolError("the evidence is weaker than requested")
	}
	return err
}

// finish answers count messages, in order, starting at the sequence first. It fails if one of them is not in flight on
// s. A message's slot in the window is freed after its done callback returns.
func (p *Producer) finish(s *producerStream, first, count uint64, result func(uint64, *slot) Result) error {
	for count > 0 {
		n := min(count, answerBatch)
		p.mu.Lock()
		s.answering = s.answering[:0]
		for k := range n {
			u := p.window.get(first + k)
			if u == nil || u.stream != s.number {
				n = k
				break
			}
			u.markAnswered()
			s.answering = append(s.answering, u)
			s.inFlight--
			s.inFlightSize -= u.size()
			if u.large != nil {
				s.bodies--
				s.link.slots.answered(p.queue, 1)
			}
		}
		p.mu.Unlock()
		p.report(first, s.answering, result)
		p.mu.Lock()
		for k := range n {
			p.window.release(first + k)
		}
		p.window.trim()
		p.changed.Broadcast()
		p.startWriterLocked() // messages may be waiting for the in-flight limit
		p.mu.Unlock()
		if n < min(count, answerBatch) {
			return protocolError("response for sequence %d, which is not in flight", first+n)
		}
		first, count = first+n, count-n
	}
	return nil
}

// report calls done for consecutive messages starting at the sequence first. It runs without mu, so it must not read
// the window. Nothing else touches their slots until they are released.
func (p *Producer) report(first uint64, slots []*slot, result func(uint64, *slot) Result) {
	now := time.Now()
	for k, u := range slots {
		seq := first + uint64(k)
		r := result(seq, u)
		if r.Outcome == Refused && seq < p.inherited {
			r = refusedRepetition(r)
		}
		r.Seq, r.Latency = seq, now.Sub(u.start)
		u.keepGap = p.o.ID != "" && !p.o.Shared && !r.Committed && r.Outcome != OK
		if r.Outcome == Indeterminate {
			u.doubt = r.Err.Code
		}
		if r.Committed {
			r.Repeat = u.repeat
			p.confirmed.note(r.Seq, r.Evidence)
		}
		p.noteFailure(&r)
		u.done(r)
	}
}

// reportLocked answers one message. It releases mu while done runs.
func (p *Producer) reportLocked(seq uint64, u *slot, r Result) {
	u.markAnswered()
	p.mu.Unlock()
	p.report(seq, []*slot{u}, func(uint64, *slot) Result { return r })
	p.mu.Lock()
	p.window.release(seq)
	p.window.trim()
	p.changed.Broadcast()
}

// markAnswered records that done is about to be called, which lets a Send of a large body return. The caller holds
// Producer.mu.
func (u *slot) markAnswered() {
	u.answered = true
	if u.large != nil {
		u.large.answered = true
	}
}
