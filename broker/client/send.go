package client

import (
	"context"
	"time"

	"weida/broker/wire"
)

// Send queues one message, waiting only for a slot in the window. Before it returns, it copies a small body or sends
// a large one. If it returns an error, the message was not taken and done is not called. Otherwise done is called
// exactly once, with the message's result.
//
// The error is ErrClosed, ctx's error, the reason why the producer ended (such as a *LostError or
// wire.ProducerFenced), or a *wire.Error for an invalid message (wire.NoLevel, wire.BadSequence, wire.SequenceRetired,
// wire.BadHeaders, wire.HeadersTooLarge, wire.OutOfRange, wire.BadKey).
func (p *Producer) Send(ctx context.Context, m Message, done func(Result)) error {
	if done == nil {
		done = func(Result) {}
	}
	_, err := p.send(ctx, m, done)
	return err
}

func (p *Producer) send(ctx context.Context, m Message, done func(Result)) (uint64, error) {
	if !m.Want.IsZero() {
		if err := m.Want.Validate(); err != nil {
			return 0, &wire.Error{Code: wire.NoLevel, Detail: err.Error()}
		}
	}
	if p.o.Shared && p.exchange && m.Seq == 0 {
		return 0, &wire.Error{Code: wire.BadSequence, Detail: "A message to an exchange needs a Seq with a producer id"}
	}
	if p.o.Shared && !p.exchange && (m.Seq == 0 || m.Low == 0) {
		return 0, &wire.Error{Code: wire.BadSequence, Detail: "A message of a shared producer needs Seq and Low"}
	}
	attrs, err := p.attributesOf(&m)
	if err != nil {
		return 0, err
	}
	if err := p.lockOrder(ctx); err != nil {
		return 0, err
	}
	defer func() { <-p.order }()
	if m.large() {
		if codec := p.codecFor(m.Length); codec != wire.NoCodec {
			return p.compressLarge(ctx, &m, codec, attrs, done)
		}
		return p.sendLarge(ctx, &m, p.newOutgoingBody(&m), attrs, done)
	}
	body, err := m.smallBody(&p.small)
	if err != nil {
		return 0, err
	}
	if codec := p.codecFor(int64(len(body))); codec != wire.NoCodec {
		return p.compressSmall(ctx, &m, body, codec, attrs, done)
	}
	return p.sendSmall(ctx, &m, body, attrs, done)
}

// sendSmall waits for a slot in the window, and copies body to it.
func (p *Producer) sendSmall(ctx context.Context, m *Message, body []byte, attrs *attributes, done func(Result)) (
	uint64, error,
) {
	start := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	seq, err := p.waitForSlot(ctx, m.Seq, int64(len(body))+attrs.size())
	if err != nil {
		return 0, err
	}
	u := p.window.add(seq, start, body, done)
	u.want, u.within = p.wanted(m), m.within()
	p.window.describe(u, attrs)
	p.writeNowLocked()
	return seq, nil
}

// lockOrder takes order, and waits for it until ctx ends.
func (p *Producer) lockOrder(ctx context.Context) error {
	if ctx.Err() == nil {
		select {
		case p.order <- struct{}{}: // the usual case, which does not lock ctx's channel
			return nil
		default:
		}
	}
	select {
	case p.order <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *Producer) wanted(m *Message) wire.Want {
	if m.Want.IsZero() {
		return p.o.Want
	}
	return m.Want
}

// waitForSlot waits, with mu held, until the window has a slot for seq, or for the next sequence if seq is 0. The slot
// stays free afterwards, because only the holder of order adds to the window.
func (p *Producer) waitForSlot(ctx context.Context, seq uint64, size int64) (uint64, error) {
	if seq == 0 {
		seq = p.window.next
	}
	if p.o.Shared && seq < p.window.high {
		if err := p.restartWindow(ctx); err != nil {
			return 0, err
		}
	}
	// A caller that done told to resend can get here before done has returned.
	released := func() bool { u := p.window.get(seq); return u == nil || !u.answered }
	if err := waitFor(ctx, p.changed, &p.err, released); err != nil {
		return 0, err
	}
	if refused := p.window.refusal(seq); refused != nil {
		return 0, refused
	}
	err := waitFor(ctx, p.changed, &p.err, func() bool {
		return p.closing || p.err != nil || !p.awaitsResult() && p.window.makeSpace(seq, size)
	})
	switch {
	case err != nil:
		return 0, err
	case p.err != nil:
		return 0, p.err
	case p.closing:
		return 0, ErrClosed
	case p.stopped.Load() != nil:
		return 0, p.stopped.Load()
	}
	return seq, nil
}

// startWriterLocked starts the writer of the current stream, if it has work and does not run.
func (p *Producer) startWriterLocked() {
	if s := p.stream; s != nil && !s.writing && p.writableLocked(s) {
		s.writing = true
		s.writer.Go(func() {
			for p.writeNext(s) {
			}
		})
	}
}

// writableLocked reports whether the writer can write a message, or has to close the stream.
func (p *Producer) writableLocked(s *producerStream) bool {
	_, u := p.window.head()
	return !s.over && ((u == nil && p.closing) || (u != nil && s.takes(u)))
}

// writeNext moves messages from the window to the stream. It returns false if the writer must end.
func (p *Producer) writeNext(s *producerStream) bool {
	p.mu.Lock()
	s.writing = p.writableLocked(s)
	seq, u := p.window.head()
	var err error
	switch {
	case !s.writing:
		p.mu.Unlock()
		return false
	case u == nil:
		p.mu.Unlock()
		err = s.stream.Close()
	case u.large != nil:
		p.mu.Unlock()
		return p.writeLarge(s, seq)
	default:
		s.out = p.gatherLocked(s, s.out[:0])
		p.mu.Unlock()
		_, err = s.stream.Write(s.out)
	}
	if err != nil {
		s.endReading()
	}
	return err == nil && u != nil
}

// takes reports whether the broker's in-flight limit allows one more message, u.
func (s *producerStream) takes(u *slot) bool {
	return s.inFlight == 0 || uint64(s.inFlight) < s.answer.InFlight &&
		uint64(s.inFlightSize)+uint64(u.size()) <= s.answer.InFlightSize
}

// gatherLocked encodes the small messages at the head of the write queue.
func (p *Producer) gatherLocked(s *producerStream, out []byte) []byte {
	for len(out) < writeMax {
		seq, u := p.window.head()
		if u == nil || u.large != nil || !s.takes(u) {
			break
		}
		p.frame = wire.Publish{Seq: seq, Low: p.window.low, Within: u.within, Body: u.body}
		out = p.appendLocked(s, out, u)
	}
	return out
}

// appendLocked encodes p.frame for u, the head of the write queue, and counts u as in flight.
func (p *Producer) appendLocked(s *producerStream, out []byte, u *slot) []byte {
	if u.want != p.o.Want {
		p.frame.Want = u.want
	}
	if p.exchange {
		p.frame.Low = 0 // the queues keep their whole window, so that the caller can complete a partial message
	}
	p.frame.InOrder = p.queueStops()
	u.attrs.apply(&p.frame)
	out = wire.Append(out, &p.frame)
	p.frame.Body, p.frame.Headers = nil, nil
	p.unsent = max(p.unsent, p.frame.Seq+1)
	p.window.pop()
	u.stream, u.repeat = s.number, false
	s.inFlight++
	s.inFlightSize += u.size()
	return out
}

// endReading ends the reader after drainTimeout. Until then the broker can answer what it read before a write failed.
func (s *producerStream) endReading() {
	if err := s.stream.SetReadDeadline(time.Now().Add(drainTimeout)); err != nil {
		s.stream.CancelRead(0)
	}
}
