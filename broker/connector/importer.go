package connector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/internal/host/slowlock"
	"weida/internal/host/wait"
)

// heldWindows bounds the messages that a source has received and not acknowledged, in windows.
const heldWindows = 4

// importer is one attempt of a source: one connection to the other broker. One goroutine receives, one publishes
// (publisher.go), and one acknowledges what was stored during its previous call, so there is no timer.
//
// Unless the messages have positions, a failure on weida's side does not end the connection. Some brokers count each
// closed connection as a failed delivery, and drop the message after a few.
//
// A message that was stored with less evidence than the spec's is published again.
type importer struct {
	c      *remote
	client *client.Client
	from   driver.Source

	// Only the publishing goroutine uses these.
	plain      *partition            // for the messages without a position
	partitions map[string]*partition // by driver.Received.Partition
	markers    []*partition          // see markers.go
	reach      *Reach                // nil unless the source has asked the queues behind its exchange
	fence      *partition            // with reach, if it has a queue

	mayReceive, mayPublish, mayAcknowledge signal

	mu       sync.Mutex
	held     []*imported // guarded by mu; received and not yet acknowledged, in order
	unsent   []*imported // guarded by mu; those of them that this round has yet to publish
	bytes    int         // guarded by mu; of the bodies in held
	known    int         // guarded by mu; messages in held that are stored with their position
	inFlight int         // guarded by mu; published and not answered
	limit    int         // guarded by mu; of inFlight; it is 1 after a failure, and grows with each stored message
	failed   error       // guarded by mu; why this round ends
	moved    bool        // guarded by mu; a message that is no repeat was stored or rejected
	stuck    bool        // guarded by mu; a round has failed, and no message was stored or rejected since
	over     bool        // guarded by mu; nothing is published any more
}

// outcome is what has become of a received message.
type outcome uint8

const (
	undecided outcome = iota
	stored            // the queue has it, with the spec's evidence
	unfit             // it is to be rejected
	rejected          // the other broker has taken the rejection
)

// imported is a received message. Its outcome, and the fields that an answer sets, are guarded by importer.mu.
type imported struct {
	driver.Received
	outcome outcome
	why     error  // it is unfit
	seq     uint64 // its position, or the sequence of its last publish
	below   bool   // the queue has it under seq, with too little evidence
}

// settled reports whether Low may pass the message. An unfit position that it had passed would be taken for a repeat.
func (m *imported) settled() bool {
	return m.outcome != undecided && (m.outcome != unfit || m.Partition == "")
}

// importMessages runs a source until ctx ends or the other broker fails.
func (c *remote) importMessages(ctx context.Context, cl *client.Client, o driver.Options, troubled bool) error {
	s := &importer{
		c: c, client: cl, plain: &partition{id: c.id(), queue: c.plan.queue}, partitions: make(map[string]*partition),
		mayReceive: newSignal(), mayPublish: newSignal(), mayAcknowledge: newSignal(),
	}
	defer s.closeProducers(ctx)
	if err := s.open(ctx, s.plain); err != nil {
		return err
	}
	from, err := s.openSource(ctx, o)
	if err != nil {
		return err
	}
	work, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	closeSource := closer(work, from)
	defer closeSource()
	if err := c.found(from.Guarantee()); err != nil {
		return err
	}
	if err := s.checkOrigin(ctx, from); err != nil {
		return err
	}
	if err := s.fenceOthers(ctx); err != nil {
		return err
	}
	if err := s.openMarkers(ctx); err != nil {
		return err
	}
	s.from, s.limit = from, c.connected(troubled)
	acknowledging, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var all sync.WaitGroup
	all.Go(func() { stop(s.receive(work)) })
	all.Go(func() { stop(c.probe(work, from)) })
	all.Go(func() { stop(s.acknowledge(acknowledging, work)) })
	stop(s.publish(work))
	s.mu.Lock()
	s.over = true
	s.mu.Unlock()
	s.mayAcknowledge.send()
	late, done := wait.Outlast(work, drainTimeout)
	defer done()
	context.AfterFunc(late, cancel)
	all.Wait()
	closeSource()
	s.awaitQueue(ctx)
	return context.Cause(work)
}

// awaitQueue delays the next connection while the queue refuses, by publishing the oldest message until it is stored.
// That costs one duplicate. A broker that ends stalled connections would otherwise deliver the same messages again and
// again, and might then drop them.
func (s *importer) awaitQueue(ctx context.Context) {
	s.mu.Lock()
	i := slices.IndexFunc(s.held, func(m *imported) bool { return m.outcome == undecided })
	wait := s.stuck && i >= 0 && s.c.plan.claim.allows(driver.LossDuplicates)
	if wait {
		s.held, s.unsent = []*imported{s.held[i]}, []*imported{s.held[i]}
	}
	s.mu.Unlock()
	if !wait || len(s.partitions) > 0 || ctx.Err() != nil {
		return
	}
	ctx, decided := context.WithCancel(ctx)
	defer decided()
	go func() {
		for s.mayAcknowledge.wait(ctx) {
			if batch, reject, _ := s.decided(); len(batch) > 0 || reject != nil {
				decided()
			}
		}
	}()
	_ = s.publish(ctx) // it has reported its failures, and ends with ctx
}

// openSource connects to the other broker. The driver may ask the queue only meanwhile.
func (s *importer) openSource(ctx context.Context, o driver.Options) (driver.Source, error) {
	var (
		mu     slowlock.Mutex
		opened bool
		failed error
	)
	o.Stored = func(ctx context.Context, name string) (p driver.Progress, err error) {
		mu.Lock()
		defer mu.Unlock()
		if opened || name == "" {
			return p, errors.New("connector: Stored needs a partition, and works only during OpenSource")
		}
		p, failed = s.progress(ctx, name)
		return p, failed
	}
	o.Recall = func(ctx context.Context, name, id string) (known, replaced bool, err error) {
		mu.Lock()
		defer mu.Unlock()
		if opened {
			return false, false, errors.New("connector: Recall works only during OpenSource")
		}
		known, replaced, failed = s.recall(ctx, name, id)
		return known, replaced, failed
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	from, err := s.c.plan.remote.OpenSource(ctx, o)
	mu.Lock()
	defer mu.Unlock()
	if opened = true; err != nil {
		return nil, cmp.Or[error](failed, &remoteError{"connect to the other broker", err})
	}
	return from, nil
}

// receive takes messages from the other broker while the window has space. A message that is stored with its position
// has left the window, because the queue recognizes its repeat. The queue is then not idle during an acknowledgement.
func (s *importer) receive(ctx context.Context) error {
	for ctx.Err() == nil {
		s.mu.Lock()
		window := s.c.plan.window
		full := len(s.held)-s.known >= window || len(s.held) >= heldWindows*window || s.bytes >= windowBytes
		s.mu.Unlock()
		if full {
			s.mayReceive.wait(ctx)
			continue
		}
		batch, err := s.from.Receive(ctx)
		if err != nil {
			return &remoteError{"receive from the other broker", err}
		}
		messages := make([]imported, len(batch))
		s.mu.Lock()
		for i := range batch {
			m := &messages[i]
			m.Received = batch[i]
			s.held, s.unsent, s.bytes = append(s.held, m), append(s.unsent, m), s.bytes+len(m.Body)
		}
		s.mu.Unlock()
		s.mayPublish.send()
	}
	return ctx.Err()
}

// decideLocked gives a message its outcome, and frees its body.
func (s *importer) decideLocked(m *imported, o outcome) {
	s.bytes -= len(m.Body)
	m.outcome, m.Body, s.stuck = o, nil, false
	if o == stored && m.Partition != "" {
		s.known++
	}
	s.mayAcknowledge.send()
	s.mayReceive.send()
}

// acknowledge settles messages with the other broker in the order of their arrival, until publishing is over.
func (s *importer) acknowledge(ctx, work context.Context) error {
	for {
		batch, reject, over := s.decided()
		switch {
		case len(batch) == 0 && reject == nil:
			if over || !s.mayAcknowledge.wait(ctx) {
				return nil
			}
			continue
		case reject != nil:
			if err := s.reject(ctx, reject); err != nil {
				return err
			}
		default:
			call, cancel := context.WithTimeout(ctx, callTimeout)
			err := s.from.Acknowledge(call, batch)
			cancel()
			if err != nil {
				return &remoteError{"acknowledge to the other broker", err}
			}
		}
		n := max(len(batch), 1)
		s.mu.Lock()
		for i := range batch {
			if batch[i].Partition != "" {
				s.known--
			}
		}
		clear(s.held[:n])
		s.held = s.held[n:]
		if s.moved && s.failed == nil && work.Err() == nil {
			s.c.ready()
		}
		s.mu.Unlock()
		s.mayReceive.send()
	}
}

// decided returns the stored messages at the start of held, or else the unfit one there.
func (s *importer) decided() (batch []driver.Received, reject *imported, over bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for n < len(s.held) && s.held[n].outcome == stored {
		n++
	}
	if n == 0 && len(s.held) > 0 && s.held[0].outcome == unfit {
		return nil, s.held[0], s.over
	}
	batch = make([]driver.Received, n)
	for i := range batch {
		batch[i] = s.held[i].Received
	}
	return batch, nil, s.over
}

func (s *importer) reject(ctx context.Context, m *imported) error {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	where, _ := s.locate(m)
	if err := s.from.(driver.Rejecter).Reject(call, m.Received, m.why); err != nil {
		return &remoteError{"reject a message", err}
	}
	s.c.rejected(where, m.why)
	s.mu.Lock()
	m.outcome, s.moved = rejected, true
	s.mu.Unlock()
	s.mayPublish.send()
	return nil
}

// refuse has a message rejected that weida can never take. If that is not allowed, it returns why the source stops.
func (s *importer) refuse(m *imported, why error) error {
	_, can := s.from.(driver.Rejecter)
	if can && s.c.plan.claim.allows(LossUnfit) {
		s.mu.Lock()
		defer s.mu.Unlock()
		m.why = why
		s.decideLocked(m, unfit)
		return nil
	}
	where, skip := s.locate(m)
	if can {
		skip = fmt.Sprintf("add %q to the spec's loss to reject such messages", LossUnfit)
	}
	return &stopError{reasonUnfit, fmt.Sprintf("the queue cannot take %s: %v; the source has stopped at this message, "+
		"which stays in the other broker; %s, or raise the queue's limit if its body is too large",
		where, why, cmp.Or(skip, "remove it there"))}
}

// locate is driver.Locator.Locate for any source.
func (s *importer) locate(m *imported) (where, skip string) {
	if locator, ok := s.from.(driver.Locator); ok {
		return locator.Locate(m.Received)
	} else if m.Partition != "" {
		return fmt.Sprintf("position %d of %.100q", m.Position, m.Partition), ""
	} else if id := m.Headers.Get(driver.HeaderMessageID); id != "" {
		return fmt.Sprintf("the message with the id %.100q", id), ""
	}
	return "the next message", ""
}
