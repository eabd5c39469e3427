package connector

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/retry"
	"weida/broker/wire/schedule"
	"weida/internal/host/wait"
)

// interruptedError ends an attempt whose stream to the queue has ended. A new leader is usually there at once.
type interruptedError struct{ error }

func (e interruptedError) Unwrap() error { return e.error }

// publish publishes the received messages in rounds. A round ends at the first failure, and the next one begins with
// the first message that is not stored. It returns why the attempt must end.
//
// A source with positions has only one round. While its producers are closed, another node may run the connector and
// take messages from under this connection. A later position would then make the queue count those as settled.
func (s *importer) publish(ctx context.Context) error {
	for n := 0; ; n++ {
		before := s.c.Status().Messages
		err := s.round(ctx)
		s.fail(err)
		s.closeProducers(ctx)
		if len(s.partitions) > 0 && isInterruption(err) {
			return interruptedError{err}
		} else if len(s.partitions) > 0 || ctx.Err() != nil {
			return err
		}
		s.mu.Lock()
		s.stuck = true
		s.mu.Unlock()
		if s.c.Status().Messages > before || errors.Is(err, errDisconnected) {
			n = 0
		}
		if n > 0 || !isInterruption(err) { // a new leader is usually there at once
			s.c.reportError(err)
		}
		if wait.Sleep(ctx, s.c.backoff(n)); ctx.Err() != nil {
			return ctx.Err()
		}
		s.c.update(func(now *Status) { now.Attempts++ })
		s.mu.Lock()
		s.unsent = slices.DeleteFunc(slices.Clone(s.held), func(m *imported) bool { return m.outcome != undecided })
		s.limit = 1
		s.mu.Unlock()
	}
}

// isInterruption reports whether err only says that the stream to the queue has ended.
func isInterruption(err error) bool {
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return retry.Is(refused, retry.Deposed|retry.ConnectionLost)
	}
	_, lost := errors.AsType[*client.LostError](err)
	return lost || errors.Is(err, errDisconnected)
}

func (s *importer) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = err
}

// failLocked keeps the round's first failure.
func (s *importer) failLocked(err error) {
	if s.failed == nil {
		s.failed = err
	}
}

// round publishes until something fails.
func (s *importer) round(ctx context.Context) error {
	if err := s.open(ctx, s.plain); err != nil {
		return err
	}
	s.fail(nil)
	quiet := s.c.quiet()
	defer quiet.Stop()
	for {
		var m *imported
		err := s.await(ctx, quiet, func() bool {
			if len(s.unsent) == 0 || s.inFlight >= s.limit {
				return false
			}
			m, s.unsent[0], s.unsent = s.unsent[0], nil, s.unsent[1:]
			return true
		})
		if err == nil {
			err = s.place(ctx, quiet, m)
		}
		if err != nil {
			return err
		}
	}
}

// await waits until ready, which is called with mu held, returns true. It returns an error if the round must end.
func (s *importer) await(ctx context.Context, quiet *time.Ticker, ready func() bool) error {
	for ctx.Err() == nil {
		s.mu.Lock()
		err := s.failed
		ok := err == nil && ready()
		s.mu.Unlock()
		if err != nil || ok {
			return err
		}
		select {
		case <-s.mayPublish:
		case <-ctx.Done():
		case <-quiet.C:
			s.mu.Lock()
			idle := len(s.held) == 0
			s.mu.Unlock()
			if idle && s.anyEnded() {
				return errDisconnected
			} else if idle {
				s.c.ready()
			}
		}
	}
	return ctx.Err()
}

// place publishes a message, unless it is a repeat or unfit.
func (s *importer) place(ctx context.Context, quiet *time.Ticker, m *imported) error {
	p, err := s.partition(ctx, m.Partition)
	if err != nil {
		return err
	}
	if p == s.plain {
		if !s.c.plan.claim.allows(driver.LossDuplicates) {
			return s.c.plan.claim.check(driver.Guarantee{
				Losses: append(slices.Clone(s.from.Guarantee().Losses), driver.LossDuplicates),
				Basis:  "the other broker's messages have no positions",
			})
		}
	} else if m.Position == 0 || m.Position > wire.InstanceMax {
		return &remoteError{"receive from the other broker", errors.New("a position is out of range")}
	} else if err := s.checkFence(); err != nil {
		return err
	} else if s.isRepeat(p, m) {
		return nil
	}
	if err := s.awaitComparison(ctx, quiet, p, m); err != nil {
		return err
	}
	route, answered := s.c.plan.route, s.answered
	if why := unfitness(m, p.producer.MessageMax(), route); why != nil {
		return s.refuse(m, why)
	}
	if _, repeat := s.c.ungrouped.Load(m.Position); repeat {
		m.Headers = m.Headers.With(wire.HeaderGroup, "")
	}
	out := client.Message{Bytes: m.Body, Headers: m.Headers}
	if route.routed() {
		out.RoutingKey, out.AllowUnroutable, answered = route.keyOf(m.Headers), route.drops, s.answeredRouted
	}
	if len(m.Body) > wire.InlineMax {
		out.Bytes, out.Body, out.Length = nil, bytes.NewReader(m.Body), int64(len(m.Body))
	}
	err = s.await(ctx, quiet, func() bool {
		if p == s.plain && !route.routed() {
			m.seq = p.sequenceLocked(m)
		} else {
			if m.seq == 0 {
				p.addLocked(m, p.last+1)
			}
			if out.Low = p.lowestLocked(); m.seq-out.Low >= sequenceWindow {
				return false
			}
		}
		out.Seq = m.seq
		s.inFlight++
		return true
	})
	if err != nil {
		return err
	}
	if err = p.producer.Send(ctx, out, func(r client.Result) { answered(p, m, r) }); err != nil {
		s.mu.Lock()
		s.inFlight--
		s.mu.Unlock()
	}
	return err
}

// isRepeat settles a message whose position needs no publish. A repeat of a message in flight is acknowledged after
// that message, because acknowledgements keep their order.
func (s *importer) isRepeat(p *partition, m *imported) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m.Position < p.low || m.Position <= p.last {
		s.decideLocked(m, stored)
		s.c.update(func(now *Status) { now.Duplicates++ })
		return true
	}
	p.addLocked(m, m.Position)
	return false
}

// sequenceLocked returns the sequence of a message without a position. The message keeps its sequence only if the queue
// is known to have it there: another node may have run the connector meanwhile, and used any other one.
func (p *partition) sequenceLocked(m *imported) uint64 {
	if m.below = m.below && m.seq > p.last && m.seq >= p.low && m.seq < p.next; m.below {
		p.last = m.seq
	} else {
		p.last = max(p.last+1, p.next)
	}
	return p.last
}

// unfitness returns why the queue can never take m, or nil.
func unfitness(m *imported, bodyMax uint64, to route) error {
	switch {
	case m.Unfit != nil:
		return m.Unfit
	case uint64(len(m.Body)) > bodyMax:
		return fmt.Errorf("its body has %d bytes, and the limit is %d", len(m.Body), bodyMax)
	case to.routed():
		return cmp.Or(to.unfitness(m.Headers), checkDueTime(m.Headers))
	case len(m.Headers) == 0:
		return nil
	}
	return cmp.Or(m.Headers.Lower().Validate(), checkDueTime(m.Headers))
}

func checkDueTime(h wire.Headers) error { return schedule.Check(schedule.In(h), time.Now()) }

// answered takes the queue's answer to a message.
func (s *importer) answered(p *partition, m *imported, r client.Result) {
	defer s.mayPublish.send()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
	if r.Outcome == client.OK {
		s.c.update(func(now *Status) {
			if p != s.plain && r.Seq < p.before {
				now.Duplicates++
			} else {
				now.Messages, now.Bytes, s.moved = now.Messages+1, now.Bytes+uint64(len(m.Body)), true
			}
		})
		p.confirmed, s.limit = max(p.confirmed, r.Seq), min(s.limit+1, s.c.plan.window)
		s.decideLocked(m, stored)
		return
	}
	err := fmt.Errorf("connector: the messages stay in the other broker, because the queue did not confirm one: %w", r.Err)
	switch {
	case r.Outcome == client.BelowRequest && !m.below:
		m.below = true
		s.c.update(func(now *Status) { now.Below++ })
	case r.Err.Code == wire.SequenceConflict && p == s.plain:
		m.below = false
	case r.Err.Code == wire.SequenceConflict && m.Headers.Get(header.GroupEntry) != "" &&
		m.Headers.Get(wire.HeaderGroup) != "":
		s.c.ungrouped.Store(m.Position, true)
		err = &wire.Error{Code: wire.LeaderChanged, Detail: "The message may have been stored without its group"}
	case r.Err.Code == wire.SequenceConflict:
		where, _ := s.locate(m)
		err = &stopError{string(driver.PositionLost), where + " is not the message that the queue stored from there: " +
			"the other broker has replaced messages; nothing more was moved; delete the connector and create it again " +
			"to start over"}
	}
	s.failLocked(err)
}
