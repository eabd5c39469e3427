package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
	"weida/workload/checker"
)

// operator creates, moves, deletes and recreates queues, and transfers leadership. With more than three nodes it
// sometimes drains one.
type operator struct {
	r   *run
	rng *rand.Rand
}

// newOperator returns an operator for one goroutine. stream selects its random numbers.
func (r *run) newOperator(stream uint64) *operator {
	return &operator{r: r, rng: rand.New(rand.NewPCG(r.o.seed, stream))}
}

// work makes random changes until ctx ends.
func (g *operator) work(ctx context.Context) {
	for testbed.Sleep(ctx, time.Duration(200+g.rng.IntN(2500))*time.Millisecond) {
		s := g.r.slots[g.rng.IntN(len(g.r.slots))]
		switch v := g.rng.IntN(10); {
		case v < 4:
			g.transfer(ctx, s)
		case v < 5 && g.r.o.nodes > 3:
			g.drain(ctx)
		case s.plan == moved:
			g.move(s)
		case s.plan == switched:
			g.switchDurability(ctx, s)
		case s.plan == recreated || s.plan == shortLived:
			g.recreate(ctx, s)
		}
	}
}

// request is a call of the admin API.
type request func(context.Context, *adminclient.Client) error

// ask sends a request to a random usable node.
func (g *operator) ask(ctx context.Context, do request) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	api := g.r.anyone(g.rng)
	if api == nil {
		return &endpoint.UnreachableError{Addr: "the cluster", Err: errors.New("no node is running")}
	}
	return do(ctx, api)
}

// askWithRetry repeats a request until the answer is not a temporary error, or ctx ends.
func (g *operator) askWithRetry(ctx context.Context, do request) error {
	return testbed.Retry(ctx, func() error { return g.ask(ctx, do) })
}

// count counts a change that has succeeded, and reports whether it has.
func (g *operator) count(err error) bool {
	if err == nil {
		g.r.changes.Add(1)
	}
	return err == nil
}

// look returns a random node's view of a queue.
func (g *operator) look(ctx context.Context, name string) (q *status.Queue, err error) {
	err = g.ask(ctx, func(ctx context.Context, api *adminclient.Client) (err error) {
		q, err = api.Queue(ctx, name)
		return err
	})
	return q, err
}

// live returns the counters of a queue.
func (g *operator) live(ctx context.Context, name string) (*status.Live, error) {
	q, err := g.look(ctx, name)
	if err != nil {
		return nil, err
	}
	if q.Live == nil {
		return nil, errors.New("no node serves the queue")
	}
	return q.Live, nil
}

// changing records that a queue is about to be created, changed or deleted. It returns the function that records the
// result.
func (g *operator) changing(s *slot, do checker.Do, spec control.QueueSpec) func(fate checker.Fate, uid uint64) {
	h := g.r.history
	ref := h.Ref()
	h.Note(&checker.Change{Ref: ref, Name: s.name, Do: do, Replicas: spec.Replicas, Durability: string(spec.Durability)})
	return func(fate checker.Fate, uid uint64) { h.Note(&checker.Changed{Ref: ref, Fate: fate, UID: uid}) }
}

// apply applies a spec, and returns the queue's metadata after the change. A lagging node may still show older ones.
func (g *operator) apply(ctx context.Context, s *slot, spec control.QueueSpec) (m control.Metadata, err error) {
	err = g.askWithRetry(ctx, func(ctx context.Context, api *adminclient.Client) error {
		applied, err := api.ApplyQueue(adminclient.WithConsent(ctx), s.name, spec)
		if err == nil {
			m = applied.Metadata
		}
		return err
	})
	return m, err
}

// create creates a queue and waits until it is ready.
func (g *operator) create(ctx context.Context, s *slot) error {
	spec := g.r.spec(s, s.most, g.rng)
	spec.Pool = s.pool
	changed := g.changing(s, checker.Apply, spec)
	made, err := g.apply(ctx, s, spec)
	if err != nil {
		changed(checker.Unknown, 0)
		return fmt.Errorf("make queue %s: %w", s.name, err)
	}
	changed(checker.Done, made.UID)
	err = wait.Poll(ctx, 100*time.Millisecond, func() error {
		q, err := g.look(ctx, s.name)
		if err == nil && (q.Metadata.UID != made.UID || q.Status.ObservedGeneration != q.Metadata.Generation ||
			q.Status.Phase != control.Ready) {
			err = fmt.Errorf("uid %d, generation %d, %+v", q.Metadata.UID, q.Metadata.Generation, q.Status)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("queue %s was made and is not ready: %w", s.name, err)
	}
	s.assign(made.UID, spec)
	return nil
}

// recreate deletes the queue of a name, if any, and creates a new one. It first ends the old queue's sessions, so that
// every session belongs to exactly one queue.
func (g *operator) recreate(ctx context.Context, s *slot) {
	for s.Clear(); !s.Idle(); {
		time.Sleep(10 * time.Millisecond)
	}
	changed := g.changing(s, checker.Delete, control.QueueSpec{})
	// The request is idempotent, and its answer says when the queue is gone.
	for err := g.delete(ctx, s); !testbed.NotFound(err); err = g.delete(ctx, s) {
		if err != nil && !testbed.Temporary(err) {
			g.r.wrong("delete queue %s: %v", s.name, err)
		}
		if !testbed.Sleep(ctx, 100*time.Millisecond) {
			changed(checker.Unknown, 0)
			return
		}
	}
	if s.deleted == s.last { // already recorded; this deletion removed a queue whose creation had no answer
		changed(checker.Refused, 0)
	} else {
		changed(checker.Done, s.last)
	}
	s.deleted = s.last
	if err := g.create(ctx, s); err != nil && ctx.Err() == nil {
		g.r.wrong("%v", err)
	}
}

func (g *operator) delete(ctx context.Context, s *slot) error {
	return g.askWithRetry(ctx, func(ctx context.Context, api *adminclient.Client) error {
		return testbed.DeleteQueue(ctx, api, s.name)
	})
}

// move changes the replicas of a queue, or of its pool. The cluster does that gradually, so the history's Change ends
// only when the move is complete.
func (g *operator) move(s *slot) {
	moved := g.r.sharing(s)
	s = moved[0]
	if s.Current() == nil || g.r.o.nodes == 1 || !s.moving.CompareAndSwap(false, true) {
		return
	}
	counts := []int{1, 3}
	if g.r.o.nodes >= 5 {
		counts = append(counts, 5)
	}
	spec := g.r.spec(s, counts[g.rng.IntN(len(counts))], g.rng)
	changed := make(map[uint64]func(checker.Fate, uint64)) // by uid
	for _, x := range moved {
		changed[x.last] = g.changing(x, checker.Apply, spec)
	}
	watcher := g.r.newOperator(g.rng.Uint64())
	g.r.moves.Go(func() {
		defer s.moving.Store(false)
		fate := checker.Done
		if err := watcher.reshape(g.r.all, s, spec); err != nil {
			fate = checker.Unknown
		}
		for uid, end := range changed {
			end(fate, uid)
		}
	})
}

// reshape applies a spec and waits until it is in effect.
func (g *operator) reshape(ctx context.Context, s *slot, spec control.QueueSpec) error {
	if s.pool != "" {
		return g.reshapePool(ctx, s.pool, spec)
	}
	wanted, err := g.apply(ctx, s, spec)
	if !g.count(err) {
		return err
	}
	return wait.Poll(ctx, 100*time.Millisecond, func() error {
		q, err := g.look(ctx, s.name)
		if err == nil && (q.Metadata.Generation < wanted.Generation || q.Status.ObservedGeneration != q.Metadata.Generation) {
			err = errors.New("the spec is not in effect")
		}
		return err
	})
}

func (g *operator) transfer(ctx context.Context, s *slot) {
	group := status.QueueGroup(s.name)
	if g.rng.IntN(10) == 0 {
		group = status.ControlName
	} else if q, err := g.look(ctx, s.name); err == nil && !q.HasGroup() {
		group = status.PoolGroup(q.Spec.Pool)
	}
	g.count(g.ask(ctx, func(ctx context.Context, api *adminclient.Client) error {
		_, err := api.TransferLeader(ctx, group, g.r.names[g.rng.IntN(len(g.r.names))], false)
		return err
	}))
}

// drain drains a node and then lets it hold replicas again.
func (g *operator) drain(ctx context.Context) {
	name := g.r.names[g.rng.IntN(len(g.r.names))]
	change := func(verb control.Verb) request {
		return func(ctx context.Context, api *adminclient.Client) error {
			_, err := api.ChangeNode(ctx, verb, name, adminclient.ChangeOptions{})
			return err
		}
	}
	g.count(g.ask(ctx, change(control.NodeDrain)))
	testbed.Sleep(ctx, time.Duration(g.rng.IntN(4000))*time.Millisecond)
	g.count(g.askWithRetry(ctx, change(control.NodeUndrain)))
}
