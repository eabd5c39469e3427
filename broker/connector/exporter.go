package connector

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// exportedBodyMax is the largest body that a sink reads into memory. A larger one is unfit.
	exportedBodyMax = 128 << 20
	// confirmTimeout is how long the other broker may confirm nothing while messages wait.
	confirmTimeout = time.Minute
)

// exporter is one attempt of a sink. One goroutine sends. Another settles whatever was confirmed during its previous
// commit, so there is no timer.
type exporter struct {
	c        *remote
	to       driver.Sink
	consumer *client.Consumer
	prefix   string // of driver.Sent.ID
	stop     context.CancelCauseFunc

	maySend, maySettle signal

	mu       sync.Mutex
	known    map[uint64]*exported // guarded by mu; by offset: sent, and still in the queue
	finished []*exported          // guarded by mu; answered by the other broker, and not yet settled
	inFlight int                  // guarded by mu; sent and not answered
	bytes    int64                // guarded by mu; of their bodies
	limit    int                  // guarded by mu; of inFlight and finished; it grows with each answer
	waiting  time.Time            // guarded by mu; since when inFlight has had no answer
	over     bool                 // guarded by mu; nothing is sent any more
}

// exported is a message that was sent. Its fields are guarded by exporter.mu.
type exported struct {
	delivery *client.Delivery // the latest
	unfit    error            // why it is to be rejected, or nil
	stale    bool             // its settle came after the ack timeout, so the queue delivers it again
}

// exportMessages runs a sink until ctx ends or something fails.
func (c *remote) exportMessages(ctx context.Context, cl *client.Client, o driver.Options, troubled bool) error {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	to, err := c.plan.remote.OpenSink(call, o)
	cancel()
	if err != nil {
		return &remoteError{"connect to the other broker", err}
	}
	work, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer closer(work, to)()
	if err := c.found(to.Guarantee()); err != nil {
		return err
	}
	k, err := cl.Consumer(ctx, c.plan.queue, c.consumerOptions(min(c.plan.window, creditMax)))
	if err != nil {
		return err
	}
	defer k.Close()
	s := &exporter{
		c: c, to: to, consumer: k, prefix: fmt.Sprintf("%s-%d-", o.Name, c.o.Queue().UID), stop: stop,
		maySend: newSignal(), maySettle: newSignal(), known: make(map[uint64]*exported), limit: c.connected(troubled),
	}
	late, cancel := wait.Outlast(work, drainTimeout)
	defer cancel()
	var all sync.WaitGroup
	abort := func(err error) {
		if _, hopeless := errors.AsType[*stopError](err); hopeless {
			defer cancel() // the outstanding confirmations certify too little, or do not come
		}
		stop(err)
	}
	all.Go(func() { abort(c.probe(work, to)) })
	all.Go(func() { abort(s.watch(work)) })
	all.Go(func() { stop(s.settle(late, work)) })
	stop(s.send(work, late))
	s.mu.Lock()
	s.over = true
	s.mu.Unlock()
	s.maySettle.send()
	all.Wait()
	return context.Cause(work)
}

// send passes the deliveries to the other broker until ctx ends. A message that it has begun may take until late ends.
func (s *exporter) send(ctx, late context.Context) error {
	for d, err := range s.consumer.Deliveries(ctx) {
		if err != nil {
			return err
		}
		if d.Attempt > 1 && s.isRepeat(d) {
			continue
		}
		m := s.admit(ctx, d)
		if m == nil {
			_ = d.Withdraw(late) // if that fails, the message returns when the consumer is closed
			break
		}
		if err := s.sendOne(late, m, d); err != nil {
			s.answered(m, err)
		}
	}
	return ctx.Err()
}

func (s *exporter) sendOne(ctx context.Context, m *exported, d *client.Delivery) error {
	if d.Length > exportedBodyMax {
		why := fmt.Errorf("its body has %d bytes, and a sink takes %d", d.Length, exportedBodyMax)
		return &driver.UnfitError{Err: why}
	}
	body := make([]byte, d.Length)
	if _, err := io.ReadFull(d.Body(), body); err != nil {
		s.stop(fmt.Errorf("connector: read message %d: %w", d.Offset, err))
		return err
	}
	// A power cut can make a queue use an offset again, so the ID also has the digest.
	id := fmt.Sprintf("%s%d-%x", s.prefix, d.Offset, d.Digest[:8])
	headers := slices.DeleteFunc(client.ExpandHeaders(d.Headers), func(h wire.Header) bool {
		return h.Key == wire.HeaderAMQPExpanded
	})
	sent := driver.Sent{Message: driver.Message{Body: body, Headers: headers}, ID: id}
	return s.to.Send(ctx, sent, func(err error) { s.answered(m, err) })
}

// isRepeat takes a delivery that follows an ack timeout. The message is not sent again.
func (s *exporter) isRepeat(d *client.Delivery) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.known[d.Offset]
	if m == nil {
		return false
	}
	if m.delivery = d; m.stale {
		m.stale, s.finished = false, append(s.finished, m)
		s.maySettle.send()
	}
	return true
}

// admit waits for space in the window. It returns nil if ctx ends.
func (s *exporter) admit(ctx context.Context, d *client.Delivery) *exported {
	for ctx.Err() == nil {
		s.mu.Lock()
		if s.inFlight+len(s.finished) < s.limit && s.bytes < windowBytes && ctx.Err() == nil {
			if s.inFlight == 0 {
				s.waiting = time.Now()
			}
			m := &exported{delivery: d}
			s.known[d.Offset], s.inFlight, s.bytes = m, s.inFlight+1, s.bytes+d.Length
			s.mu.Unlock()
			return m
		}
		s.mu.Unlock()
		s.maySend.wait(ctx)
	}
	return nil
}

// answered takes the other broker's answer to a message. It does not block.
func (s *exporter) answered(m *exported, err error) {
	why, isUnfit := errors.AsType[*driver.UnfitError](err)
	reject := isUnfit && (s.c.plan.claim.allows(LossUnfit) || s.c.o.Queue().DeadLetters)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight, s.bytes, s.waiting = s.inFlight-1, s.bytes-m.delivery.Length, time.Now()
	switch {
	case err == nil || reject:
		m.unfit, s.finished, s.limit = err, append(s.finished, m), min(s.limit+1, s.c.plan.window)
	case isUnfit:
		s.stop(&stopError{reasonUnfit, fmt.Sprintf("the other broker cannot take message %d: %v; the message stays in "+
			"the queue, and the sink has stopped; later messages that were in flight with it may have arrived; give the "+
			"queue a dead-letter queue, or add %q to the spec's loss to drop such messages", m.delivery.Offset, why, LossUnfit)})
	default:
		s.stop(&remoteError{"the messages stay in the queue, because the other broker did not confirm one", err})
	}
	s.maySend.send()
	s.maySettle.send()
}

// settle settles the answered messages, until nothing is in flight any more or ctx ends.
func (s *exporter) settle(ctx, work context.Context) error {
	for ctx.Err() == nil {
		s.mu.Lock()
		batch, over := make([]exported, len(s.finished)), s.over && s.inFlight == 0
		for i, m := range s.finished {
			batch[i] = *m
		}
		s.finished = nil
		s.mu.Unlock()
		s.maySend.send()
		switch {
		case len(batch) > 0:
			if err := s.commit(ctx, batch); err != nil {
				return err
			}
			if work.Err() == nil {
				s.c.ready()
			}
		case over:
			return nil
		default:
			s.maySettle.wait(ctx)
		}
	}
	return nil
}

// commit accepts or rejects messages, and waits until the queue has stored that.
func (s *exporter) commit(ctx context.Context, batch []exported) error {
	for _, m := range batch {
		settle := m.delivery.Accept
		if m.unfit != nil {
			settle = m.delivery.Reject
		}
		if err := settle(ctx); err != nil {
			return err
		}
	}
	failed, err := s.consumer.Flush(ctx)
	if err != nil {
		return err
	}
	stale := make(map[uint64]bool)
	for _, x := range failed {
		if stale[x.Offset] = true; err == nil && x.Err.Code != wire.StaleSettle { // that code means an ack timeout
			err = fmt.Errorf("connector: settle message %d: %w", x.Offset, x.Err)
		}
	}
	for _, m := range batch {
		if m.unfit != nil && !stale[m.delivery.Offset] {
			s.c.rejected(fmt.Sprintf("message %d", m.delivery.Offset), m.unfit)
		}
	}
	s.count(batch, stale)
	return err
}

// count counts the accepted messages. The stale ones wait for their next delivery.
func (s *exporter) count(batch []exported, stale map[uint64]bool) {
	var messages, bytes uint64
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range batch {
		d := m.delivery
		switch now := s.known[d.Offset]; {
		case stale[d.Offset] && now.delivery != d:
			s.finished = append(s.finished, now)
			continue
		case stale[d.Offset]:
			now.stale = true
			continue
		case m.unfit == nil:
			messages, bytes = messages+1, bytes+uint64(d.Length)
		}
		delete(s.known, d.Offset)
	}
	if len(s.known) > 4*s.c.plan.window { // messages that timed out and then went elsewhere
		maps.DeleteFunc(s.known, func(_ uint64, m *exported) bool { return m.stale })
	}
	s.c.update(func(now *Status) { now.Messages, now.Bytes = now.Messages+messages, now.Bytes+bytes })
}

// watch makes an idle sink Ready, and ends an attempt whose confirmations stay away.
func (s *exporter) watch(ctx context.Context) error {
	quiet := s.c.quiet()
	defer quiet.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-quiet.C:
		}
		s.mu.Lock()
		idle, waiting := s.inFlight == 0, s.waiting
		s.mu.Unlock()
		if idle && ctx.Err() == nil {
			s.c.ready()
		} else if !idle && time.Since(waiting) > confirmTimeout {
			return &stopError{string(driver.Unreachable), "the other broker has confirmed nothing for a minute; the " +
				"messages stay in the queue; check the network, and whether that broker blocks publishers"}
		}
	}
}
