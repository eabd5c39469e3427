package session

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// repairTries limits how often a receive tries a body that is being repaired. The message then returns at its deadline.
const repairTries = 8

// usesLeases reports whether a first frame begins a receive or a stream of leases. Such a stream is charged when it
// ends, unless it has leased a message's first attempt or settled a lease. A loop of releases thus stays throttled.
func usesLeases(first wire.Frame) bool {
	return isReceive(first) || first.Type() == wire.TypeOpenLeases
}

func isReceive(first wire.Frame) bool {
	_, ok := first.(*wire.OpenReceive)
	return ok
}

// openLeasing finds the queue of a receive or a stream of leases, and sends OPENED. It returns nil after a refusal.
// withdraws says that the stream is a poll with a token.
func (s *session) openLeasing(ctx context.Context, w io.Writer, name string, withdraws bool) (
	*engine.Queue, *engine.LeaderTerm,
) {
	q, term, refused := s.server.locator.findBacklog(ctx, name)
	if refused != nil {
		s.refuse(w, refused)
		return nil, nil
	}
	s.server.endRestarted(q)
	var buf []byte
	if withdraws {
		buf = wire.Append(buf, &wire.Subscribed{})
	}
	if write(w, wire.Append(buf, s.opened(q))) != nil {
		return nil, nil
	}
	return q, term
}

// leaseError completes an error of the engine: it names the new leader, or says why the stream takes no more work.
func (s *session) leaseError(q *engine.Queue, err *wire.Error) *wire.Error {
	if why := s.whyNoWork(); why != nil {
		return why
	}
	if wait.Closed(q.Gone()) {
		return s.server.locator.gone(q)
	}
	if err != nil && (err.Code == wire.LedElsewhere || err.Code == wire.ReadOnly && q.Replicated()) {
		return s.server.locator.moved(q)
	}
	return err
}

// poll serves OPEN_RECEIVE, OPEN_POLL and OPEN_MARKED_POLL.
func (s *session) poll(ctx context.Context, stream channel.Stream, f wire.OpenReceive) {
	if f.Count == 0 || f.Count > wire.ReceiveMax || f.Wait > wire.WaitMax || f.AckTimeout > wire.DurationMax {
		s.refuse(stream, &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
			"A receive takes 1 to %d messages, waits at most %v, and has an ack timeout of at most 365 days",
			wire.ReceiveMax, duration(wire.WaitMax))})
		return
	}
	q, term := s.openLeasing(ctx, stream, f.Queue, f.Token != 0)
	if q == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(stream.Context(), cancel)() // a client that left takes no message
	defer context.AfterFunc(s.revoked(), cancel)()
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	defer context.AfterFunc(s.work(), stopWaiting)()
	defer s.forwarder.afterSilence(stopWaiting)()
	poll := engine.Poll{
		Identity: s.owner, Max: int(f.Count), AckTimeout: duration(f.AckTimeout), Token: f.Token, From: s.from,
	}
	leases, refused := q.Receive(waiting, term, poll, duration(f.Wait))
	switch {
	case len(leases) > 0:
		d := delivery{session: s, queue: q, stream: stream, asStored: f.Decompresses}
		if unsent := d.leases(ctx, leases, f.Marks); len(unsent) > 0 {
			q.ReturnUnseen(poll, unsent)
			s.refuse(stream, cmp.Or(s.denial(), d.closed))
		}
	case stream.Context().Err() == nil:
		s.reply(stream, &wire.Done{}, s.leaseError(q, refused))
	}
}

// leases writes the answer to a receive. If that fails, it returns the leases that the client cannot have seen.
func (d *delivery) leases(ctx context.Context, leases []queue.Effect, marks bool) (unsent []queue.Effect) {
	s, q, w := d.session, d.queue, d.stream
	buf, written := wire.Append(nil, &wire.Leased{Group: uint64(q.ID())}), 0
	for i, e := range leases {
		giveWay(i)
		m := engine.MessageOf(e)
		if m.Attempt > 1 { // like a release, a lease that runs out brings nobody a message
			s.throttle.chargeLater(costOf([]queue.Message{m}))
		} else {
			s.carried = true
		}
		if marks && needsRedeliveryMark(&e) {
			buf = wire.Append(buf, &wire.Redelivery{Offset: e.Offset})
		}
		for try := 0; try == 0 || d.later && try < repairTries; try++ {
			if try > 0 {
				wait.Sleep(ctx, repairRetry)
			}
			if ctx.Err() != nil {
				return leases[written:]
			}
			var err error
			if buf, err = d.append(ctx, buf, &m); err != nil {
				q.Log().Debug("receive ended", "err", err)
				return leases[i+1:]
			}
		}
		if d.closed != nil {
			return leases[written:]
		}
		if len(buf) == 0 {
			written = i + 1
		}
	}
	if err := write(w, wire.Append(buf, &wire.Done{})); err != nil {
		q.Log().Debug("receive ended", "err", err)
	}
	return nil
}

// leaseBatch is the settles and extensions that a stream of leases has read and not answered.
type leaseBatch struct {
	from    string              // the address of the client
	answers []leaseAnswer       // in the order of the requests
	list    []engine.Settlement // one for each answer whose code is wire.OK so far
}

type leaseAnswer struct {
	wire.Settled
	extends   bool
	withdraws bool
}

// add takes a request. stale says that its receipt is of another queue.
func (b *leaseBatch) add(c queue.Command, stale bool) {
	a := leaseAnswer{
		Settled: wire.Settled{Offset: c.Offset, Attempt: c.Attempt, Code: checkDelay(&c)},
		extends: c.Verb == queue.Extend, withdraws: c.Verb == queue.Withdraw,
	}
	settlement := engine.Settlement{
		Offset: c.Offset, Attempt: c.Attempt, Term: c.Term, Verb: c.Verb, Poll: c.Token, Error: c.Error, From: b.from,
	}
	switch {
	case a.Code != wire.OK:
	case stale:
		a.Code = wire.StaleSettle
	case a.extends:
		settlement.Extend = duration(c.Delay)
	default:
		settlement.Delay = duration(c.Delay)
	}
	if b.answers = append(b.answers, a); a.Code == wire.OK {
		b.list = append(b.list, settlement)
	}
}

// leases serves OPEN_LEASES.
func (s *session) leases(ctx context.Context, stream channel.Stream, r *wire.Reader, open wire.OpenLeases) {
	q, _ := s.openLeasing(ctx, stream, open.Queue, false)
	if q == nil {
		return
	}
	for {
		b := leaseBatch{from: s.from}
		var f wire.Frame
		var err error
		for more := true; more; more = len(b.answers) < engine.BatchMax && r.Buffered() {
			var poll uint64
			if f, poll, err = nextOfPoll(r); err != nil || !isSettle(f) {
				break
			}
			c := settleCommand(f)
			c.Token = cmp.Or(c.Token, poll)
			b.add(c, open.Group != uint64(q.ID()))
		}
		refused := s.settleLeases(ctx, stream, q, &b)
		switch {
		case refused != nil:
		case err == io.EOF: //nolint:errorlint // Next returns it as it is
			s.reply(stream, &wire.Done{}, nil)
		case err != nil:
			refused = s.leaseError(q, readError(err))
		case !isSettle(f):
			refused = &wire.Error{Code: wire.Malformed, Detail: "A stream of leases carries only settles"}
		case stream.Context().Err() == nil:
			continue
		}
		s.refuse(stream, refused)
		return
	}
}

// nextOfPoll reads a frame, and the token of the OF_POLL before it, or 0.
func nextOfPoll(r *wire.Reader) (f wire.Frame, poll uint64, err error) {
	f, err = r.Next()
	if of, ok := f.(*wire.OfPoll); ok && err == nil {
		poll = of.Token
		f, err = r.Next()
	}
	return f, poll, err
}

// settleLeases proposes a batch and writes its answers.
func (s *session) settleLeases(ctx context.Context, w io.Writer, q *engine.Queue, b *leaseBatch) *wire.Error {
	var codes []wire.Code
	if len(b.list) > 0 {
		var refused *wire.Error
		if codes, refused = q.SettleLeases(ctx, s.owner, b.list); refused != nil {
			return s.leaseError(q, refused)
		}
	}
	var buf []byte
	var cost time.Duration
	for _, a := range b.answers {
		if a.Code == wire.OK {
			a.Code, codes = codes[0], codes[1:]
		}
		if a.Code == wire.OK && !a.extends && !a.withdraws {
			s.server.counters.settled.Add(1)
			s.carried = true
		} else {
			cost += extendCost
		}
		buf = wire.Append(buf, answerFrame(a.Settled, a.extends))
	}
	if err := write(w, buf); err != nil {
		q.Log().Debug("answers to settles not delivered", "err", err)
	}
	s.throttle.pay(ctx, cost)
	return nil
}

// duration converts milliseconds of at most wire.DurationMax.
func duration(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
