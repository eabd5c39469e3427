package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// recover ends every fault, starts every node, and waits until each is ready or has failed to start.
func (r *run) recover() {
	if r.net != nil {
		if err := r.net.set(nil); err != nil {
			r.trouble("heal the network: %v", err)
		}
	}
	for _, s := range r.nodes {
		err := errors.Join(s.freeze(false), s.disk.free())
		if err == nil && !s.Alive() && s.ready == nil {
			err = r.launch(s)
		}
		if err != nil {
			r.trouble("heal %s: %v", s.Name, err)
		}
		s.set(func() { s.full = false })
	}
	starting := func(s *node) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.out == "" && (s.ready != nil || !s.Alive())
	}
	if r.await(r.o.heal, func() bool { return !slices.ContainsFunc(r.nodes, starting) }) {
		return
	}
	for _, s := range r.nodes {
		if s.ready != nil {
			r.late("%s is not ready %v after the last fault", s.Name, r.o.heal)
		}
	}
}

// drainAll publishes a marker to every queue and consumes until the queue is empty. A bound queue is consumed
// until the retries to the exchange have ended too.
func (r *run) drainAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, r.o.heal)
	defer cancel()
	began := time.Now()
	var work, retries sync.WaitGroup
	start := func(drain func(context.Context) error, failure string) {
		work.Go(func() {
			if err := drain(ctx); err != nil {
				r.late("%s %v after the last fault: %v", failure, time.Since(began).Round(time.Second), err)
			}
		})
	}
	if r.exchanges != nil {
		retries.Go(func() { r.exchanges.complete(ctx) })
	}
	if r.amqp != nil {
		start(r.amqp.drain, "the AMQP queues were not drained")
	}
	if r.jobs != nil {
		start(r.jobs.drain, "the jobs have not ended")
	}
	if r.readers != nil {
		start(r.readers.drain, "a history was not read")
	}
	if r.groups != nil {
		start(r.groups.drain, "the groups were not drained")
	}
	if r.levers != nil {
		start(r.levers.drain, "the poison messages were not gone")
	}
	for i, s := range r.slots {
		work.Go(func() {
			g := r.newOperator(5000 + uint64(i))
			if s.Current() == nil { // it was being made again when the load ended
				g.recreate(ctx, s)
			}
			if q := s.Current(); q == nil {
				r.late("queue %s is not there %v after the last fault", s.name, time.Since(began).Round(time.Second))
			} else if err := (&drainer{g, s, q.Queue}).run(ctx, &retries); err != nil {
				r.late("queue %s (uid %d) was not drained %v after the last fault: %v", q.Name, q.UID,
					time.Since(began).Round(time.Second), err)
			}
		})
	}
	work.Wait()
	retries.Wait()
}

// drainer empties one queue at the end of a run.
type drainer struct {
	*operator
	slot *slot
	q    checker.Queue
}

func (e *drainer) run(ctx context.Context, retries *sync.WaitGroup) error {
	taking, enough := context.WithCancel(ctx)
	consumed := make(chan error)
	go func(rng *rand.Rand) {
		consumed <- wait.Poll(taking, 100*time.Millisecond, func() error { return e.take(ctx, taking, rng) })
	}(rand.New(rand.NewPCG(e.rng.Uint64(), 0)))
	err := e.awaitEmpty(ctx, retries)
	enough()
	if last := <-consumed; err != nil {
		return errors.Join(err, last)
	}
	if e.slot.codec != "" {
		if err := e.leaveSamples(ctx); err != nil {
			return err
		}
	}
	// Leaders still move back to their planned nodes, which can interrupt an audit.
	return wait.Poll(ctx, 200*time.Millisecond, func() error { return e.audit(ctx) })
}

// awaitEmpty publishes the marker, and waits until the consumer has removed all messages.
func (e *drainer) awaitEmpty(ctx context.Context, retries *sync.WaitGroup) error {
	marker := load.NewMessage(e.r.history, e.q, "marker", 1, 256, wire.Stored(e.slot.persistence()))
	if err := wait.Poll(ctx, 200*time.Millisecond, func() error { return e.publish(ctx, marker) }); err != nil {
		return fmt.Errorf("publish the marker: %w", err)
	}
	if e.slot.bound {
		retries.Wait()
	}
	return e.awaitNoMessages(ctx, e.q.Name)
}

// awaitNoMessages waits until a queue is empty.
func (g *operator) awaitNoMessages(ctx context.Context, queue string) error {
	return wait.Poll(ctx, 200*time.Millisecond, func() error {
		l, err := g.live(ctx, queue)
		if err == nil && l.Present() > 0 {
			err = fmt.Errorf("%d messages are present, and %d of them unsettled", l.Present(), l.Unsettled)
		}
		return err
	})
}

// publish sends a message once. It fails unless the message is committed.
func (e *drainer) publish(ctx context.Context, m *load.Message) error {
	c, err := client.Dial(ctx, load.Shuffled(e.r.client, e.rng))
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.Producer(ctx, e.q.Name, client.ProducerOptions{ID: m.Producer, Want: m.Want.Evidence})
	if err != nil {
		return err
	}
	res, err := m.SendAndWait(ctx, p)
	if err == nil && !res.Committed {
		err = fmt.Errorf("%s: %w", res.Outcome, res.Err)
	}
	return err
}

// take accepts messages until taking ends or the consumer fails.
func (e *drainer) take(ctx, taking context.Context, rng *rand.Rand) error {
	c, err := client.Dial(taking, load.Shuffled(e.r.client, rng))
	if err != nil {
		return err
	}
	defer c.Close()
	a := &load.Attachment{
		History: e.r.history, Queue: e.q, Options: client.ConsumerOptions{Subscription: "s1"},
		Session: fmt.Sprint(e.r.history.Ref()),
	}
	return a.AcceptAll(ctx, taking, c)
}

// audit records the contents of the queue, which should have only samples, and its counters.
func (e *drainer) audit(ctx context.Context) error {
	c, err := client.Dial(ctx, load.Shuffled(e.r.client, e.rng))
	if err != nil {
		return err
	}
	defer c.Close()
	audit, err := load.Peek(ctx, c, e.q)
	if err != nil {
		return err
	}
	live, err := e.live(ctx, e.q.Name)
	if err != nil {
		return fmt.Errorf("get the queue after draining it: %w", err)
	}
	load.NoteLosses(e.r.history, e.q, live)
	audit.Counters, audit.Final, audit.Since = load.Counters(live), true, sampler
	e.r.history.Note(audit)
	return nil
}

// healthy waits until the cluster reports no problem and moves no replica, and records its last report. After a flipped
// bit it returns the problems instead, because some damage needs an operator.
func (r *run) healthy(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, r.o.heal)
	defer cancel()
	rng := rand.New(rand.NewPCG(r.o.seed, 4))
	h := &checker.Health{Wrong: []string{"no node answered"}}
	for ctx.Err() == nil {
		if api := r.anyone(rng); api != nil {
			s, err := api.Cluster(ctx)
			if err == nil && s.Healthy && s.Placement.Moving == 0 {
				h.Wrong = nil
				break
			}
			if err == nil {
				h.Wrong = unfinishedChanges(&s.ClusterStatus)
				for _, g := range s.Groups {
					if g.Why != "" {
						h.Wrong = append(h.Wrong, fmt.Sprintf("%s is %s: %s", g.Group, g.Health, g.Why))
					}
				}
			}
		}
		testbed.Sleep(ctx, 200*time.Millisecond)
	}
	if len(h.Wrong) > 0 && slices.ContainsFunc(r.nodes, (*node).isFlipped) {
		return h.Wrong
	}
	r.history.Note(h)
	return nil
}

// unfinishedChanges describes the moves and drains that have not ended.
func unfinishedChanges(s *status.ClusterStatus) (list []string) {
	if n := s.Placement.Moving; n > 0 {
		list = append(list, fmt.Sprintf("the replicas of %d queues are still being changed", n))
	}
	for _, n := range s.Notices {
		if n.Reason == control.ReasonBlocked || n.Reason == status.ReasonLearnerSilent {
			list = append(list, fmt.Sprintf("%s is %s: %s", n.Object, n.State, n.Message))
		}
	}
	return list
}
