package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
)

const (
	// heldMax limits the span of unanswered sequences. It is the producer's window, so a refused one can be used again.
	heldMax = 1024
	// offerAge is how long a run relies on an offer of persistence written, and how long it waits for a new offer.
	offerAge = time.Second
)

// sender publishes the messages of a run, and sends those again, in order, whose refusal a second attempt cures.
//
// Without --want, its want follows the queue's durability. When the queue stops offering flushed, it sends the refused
// messages again. While the want is written, it asks for the offer every offerAge.
//
// When the leader moves or its node stops, the producer sends messages again by itself. Without an id it does not keep
// a large body, so the sender does that.
type sender struct {
	c       *client.Client
	p       *client.Producer
	follows bool // the want follows the queue's durability
	queue   string
	hasID   bool
	report  func(client.Result)

	slots     [heldMax]chan struct{} // by sequence; full until the message is reported
	stop      chan struct{}          // ends the resender
	wake      chan struct{}          // a message was refused
	resending sync.WaitGroup

	order    sync.Mutex
	want     wire.Want // guarded by order
	asked    time.Time // guarded by order; when want was last known to be right
	flushErr error     // guarded by order

	mu      sync.Mutex
	refused []heldMessage // guarded by mu
}

// heldMessage is a message that can be sent again.
type heldMessage struct {
	client.Message
	start   int64 // the position of a large body in its source
	refusal client.Result
}

// newSender starts a sender. A zero want follows the queue's durability. An exchange's node does that by itself.
// The caller must close the sender.
func newSender(c *client.Client, p *client.Producer, r *pubReport, want wire.Want, hasID bool) *sender {
	s := &sender{
		c: c, p: p, queue: r.queue, hasID: hasID, report: r.result,
		follows: want.IsZero() && r.copies == nil, want: cmp.Or(want, p.DefaultWant()), asked: time.Now(),
		stop: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	for i := range s.slots {
		s.slots[i] = make(chan struct{}, 1)
	}
	return s
}

// begin resends refused messages until close, also while the run waits for its input.
func (s *sender) begin(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	s.resending.Go(func() { <-s.stop; cancel() })
	s.resending.Go(func() {
		for {
			select {
			case <-s.wake:
				s.order.Lock()
				s.resendLocked(ctx)
				s.order.Unlock()
			case <-s.stop:
				return
			}
		}
	})
}

// hold prepares a message to be sent twice. Every source's large body is an io.Seeker.
func hold(m client.Message) (h heldMessage, err error) {
	h.Message = m
	if m.Length <= wire.InlineMax {
		h.Bytes, h.Body = make([]byte, m.Length), nil
		_, err = io.ReadFull(m.Body, h.Bytes)
	} else if body, ok := m.Body.(io.Seeker); ok {
		h.start, err = body.Seek(0, io.SeekCurrent)
	}
	if err != nil {
		return h, fmt.Errorf("read the body: %w", err)
	}
	return h, nil
}

// send is client.Producer.Send.
func (s *sender) send(ctx context.Context, m client.Message) error {
	h, err := hold(m)
	if err != nil {
		return err
	}
	if !wait.Acquire(ctx, s.slots[m.Seq%heldMax]) {
		return ctx.Err()
	}
	s.order.Lock()
	defer s.order.Unlock()
	s.resendLocked(ctx)
	if s.follows && s.want.Persistence == wire.Written && time.Since(s.asked) > offerAge {
		s.askLocked(ctx)
	}
	if err = s.sendLocked(ctx, h); err != nil {
		<-s.slots[m.Seq%heldMax]
	}
	return err
}

// askLocked learns the queue's offer from a new producer. If the queue does not answer, the want stays.
func (s *sender) askLocked(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, offerAge)
	defer cancel()
	if p, err := s.c.Producer(ctx, s.queue, client.ProducerOptions{Want: s.want}); err == nil {
		s.want = p.DefaultWant()
		_ = p.Close(ctx) // it has sent nothing
	}
	s.asked = time.Now()
}

func (s *sender) sendLocked(ctx context.Context, h heldMessage) error {
	m, mayLower := h.Message, s.follows && s.want.Persistence == wire.Flushed
	if m.Want = s.want; !s.hasID {
		m.Seq = 0 // without an id, every attempt needs a higher sequence
	}
	return s.p.Send(ctx, m, func(r client.Result) {
		r.Seq = h.Seq
		if r.Outcome != client.Refused || !(mayLower && r.Err.Code == wire.NotOffered || h.Body != nil && moved(r.Err)) {
			s.end(r)
			return
		}
		h.refusal = r
		s.mu.Lock()
		s.refused = append(s.refused, h)
		s.mu.Unlock()
		wait.Notify(s.wake)
	})
}

// moved reports whether a message was refused because its queue's leader has moved, or its node stops.
func moved(why *wire.Error) bool { return retry.Is(why, retry.LeaderMoved|retry.NodeStops) }

func (s *sender) end(r client.Result) {
	s.report(r)
	<-s.slots[r.Seq%heldMax]
}

func (s *sender) takeRefused() (list []heldMessage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, s.refused = s.refused, nil
	return list
}

// resendLocked sends the refused messages again. One that cannot be sent stays refused.
func (s *sender) resendLocked(ctx context.Context) {
	list := s.takeRefused()
	if len(list) == 0 {
		return
	}
	s.flushErr = wording.Distinct(s.flushErr, s.p.Flush(ctx)) // the messages in flight are refused too
	list = append(list, s.takeRefused()...)
	slices.SortFunc(list, func(a, b heldMessage) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, h := range list {
		if h.refusal.Err.Code == wire.NotOffered {
			s.want, s.asked = wire.Stored(wire.Written), time.Now()
		}
		if !h.rewind() || s.sendLocked(ctx, h) != nil {
			s.end(h.refusal)
		}
	}
}

// rewind reports whether the body can be read again.
func (h *heldMessage) rewind() bool {
	body, ok := h.Body.(io.Seeker)
	if !ok {
		return h.Body == nil
	}
	_, err := body.Seek(h.start, io.SeekStart)
	return err == nil
}

// close is client.Producer.Close. Every message has been reported when it returns.
func (s *sender) close(ctx context.Context) error {
	for i := range s.slots {
		if wait.Acquire(ctx, s.slots[i]) {
			<-s.slots[i]
		}
	}
	close(s.stop)
	s.resending.Wait()
	err := s.p.Close(ctx)
	for _, h := range s.takeRefused() {
		s.end(h.refusal)
	}
	if s.flushErr == nil {
		return err
	}
	return wording.Distinct(s.flushErr, err)
}
