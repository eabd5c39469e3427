package engine

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// BatchMax bounds the messages or commands of one proposal.
const BatchMax = 256

// retryAfter is how long a command that the log did not take waits for its next attempt, if nothing else is written.
const retryAfter = time.Second

// proposer hands proposals to the group and remembers each one until the group appends or drops it.
type proposer struct {
	group   raftstore.Group
	clock   Clock
	time    *queueClock
	spec    *atomic.Pointer[control.QueueSpec]
	version func() uint32
	log     *slog.Logger
	tags    atomic.Uint64
	// logged is the highest cluster version that an applied command needed. Only the shard changes it.
	logged atomic.Uint32
	// ordersDeaths says that a Tick with OrdersDeaths has been applied. Only the shard changes it.
	ordersDeaths atomic.Bool
	held         heldAccepts

	mu       sync.Mutex
	pending  map[uint64]*proposal // guarded by mu; by tag
	retries  []queue.Command      // guarded by mu
	timerSet bool                 // guarded by mu; a timer will propose the retries
	progress signal               // guarded by mu
}

// propose hands items to the group. If it returns nil, the proposal is appended or dropped exactly once.
func (r *proposer) propose(p *proposal, items []raftstore.Item) error {
	if err := r.proposeHeld(); err != nil {
		return err
	}
	return r.submit(p, items)
}

// submit is propose without the held accepts.
func (r *proposer) submit(p *proposal, items []raftstore.Item) error {
	tag := r.tags.Add(1)
	p.began = r.clock.Now()
	items = r.stamped(p, items)
	p.items, p.written = len(items), r.mayBeWritten(p)
	r.mu.Lock()
	r.pending[tag] = p
	r.mu.Unlock()
	err := r.group.Propose(&raftstore.Batch{Tag: tag, Items: items, Written: p.written && !p.flush, Free: p.free})
	if err != nil {
		r.lost(r.take(tag))
	} else if p.tick != 0 {
		r.time.proposed(p.began)
	}
	return err
}

func (r *proposer) proposeCommands(p *proposal, commands ...queue.Command) error {
	items, err := r.encode(p, commands)
	if err != nil {
		return err
	}
	return r.propose(p, items)
}

// encode returns the items for commands, and notes in p what they need.
func (r *proposer) encode(p *proposal, commands []queue.Command) ([]raftstore.Item, error) {
	items := make([]raftstore.Item, len(commands))
	for i, c := range commands {
		if c.Extended() {
			if err := r.checkVersion(&c); err != nil {
				return nil, err
			}
			if p.need == tickIfDue {
				p.need = tickAlways
			}
			c.Delay = notEarly(c.Delay)
		}
		p.flush = p.flush || c.Kind == queue.Claim && r.outlivesProcess() || c.Kind == queue.EndMove
		items[i].Command = c.Append(nil)
	}
	return items, nil
}

// outlivesProcess reports whether the queue takes messages again after a power cut.
func (r *proposer) outlivesProcess() bool {
	return r.spec.Load().Lifetime.Exclusive == control.Exclusive{}
}

// take removes a pending proposal and returns it.
func (r *proposer) take(tag uint64) *proposal {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.pending[tag]
	if p == nil {
		panic("bug: engine: the group answered a proposal that is not pending")
	}
	delete(r.pending, tag)
	return p
}

// proposeWithRetry proposes commands that must reach the log eventually. If the inbox is full or the group drops them,
// they are proposed again after the next write, and every retryAfter. On any other error they are given up.
func (r *proposer) proposeWithRetry(commands ...queue.Command) error {
	return r.proposeBatches(tickIfDue, commands)
}

// proposeBatches is proposeWithRetry with a choice of Ticks for the first attempt.
func (r *proposer) proposeBatches(need tickNeed, commands []queue.Command) error {
	for len(commands) > 0 {
		batch := commands[:min(len(commands), BatchMax)]
		err := r.proposeCommands(&proposal{need: need, dropped: func(error) { r.retryLater(batch) }}, batch...)
		switch {
		case errors.Is(err, raftstore.ErrFull):
			r.retryLater(commands)
			return nil
		case err != nil:
			return err
		}
		commands = commands[len(batch):]
	}
	return nil
}

// proposeCleanup is proposeWithRetry for commands that the next leader, or the next start, proposes again if they fail.
func (r *proposer) proposeCleanup(commands ...queue.Command) {
	r.cleanUp(tickIfDue, commands...)
}

func (r *proposer) cleanUp(need tickNeed, commands ...queue.Command) {
	if err := r.proposeBatches(need, commands); err != nil && !IsNotLeader(err) {
		log := r.log
		if len(commands) == 1 && commands[0].Subscription != "" {
			log = log.With("subscription", commands[0].Subscription)
		}
		log.Info("cannot detach departed consumers; the next leader or the next start detaches them", "err", err)
	}
}

func (r *proposer) retryLater(commands []queue.Command) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.retries = append(r.retries, commands...)
	if r.timerSet {
		return
	}
	r.timerSet = true
	r.clock.AfterFunc(retryAfter, func() {
		r.mu.Lock()
		r.timerSet = false
		r.mu.Unlock()
		r.retry()
	})
}

func (r *proposer) retry() { r.proposeCleanup(r.takeRetries()...) }

func (r *proposer) takeRetries() []queue.Command {
	r.mu.Lock()
	defer r.mu.Unlock()
	commands := r.retries
	r.retries = nil
	return commands
}

func (r *proposer) nextProgress() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.progress.next()
}

func (r *proposer) signalProgress() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.progress.fire()
}

func (r *proposer) counts() (pending, retries int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pending), len(r.retries)
}

// signal wakes all waiters by closing a channel, which exists only while somebody waits. Its owner locks it.
type signal struct{ c chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) fire() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// Progress returns a channel that is closed the next time proposals may have been answered or a full inbox may have
// free space.
func (q *Queue) Progress() <-chan struct{} { return q.proposer.nextProgress() }

// RetryWhileFull calls propose until it returns something other than raftstore.ErrFull, and waits for Progress between
// calls. It returns raftstore.ErrStopped if ctx ends first.
func (q *Queue) RetryWhileFull(ctx context.Context, propose func() error) error {
	for {
		progress := q.Progress()
		if err := propose(); !errors.Is(err, raftstore.ErrFull) {
			return err
		}
		if !wait.For(ctx, progress) {
			return raftstore.ErrStopped
		}
	}
}

// Propose puts one command into the log. Unless Propose fails, done is called once, on the shard, and must not block.
// It gets the command's first effect once the entry is as durable as the queue is; the zero Effect means there is none.
func (q *Queue) Propose(c queue.Command, done func(queue.Effect, *wire.Error)) error {
	release := func() {}
	if c.Kind == queue.SetPolicy && c.Policy != nil {
		release = q.expectPolicy(c.Policy)
	}
	err := q.proposer.proposeCommands(&proposal{
		durable: func(e queue.Effect) { release(); done(e, nil) },
		dropped: func(err error) { release(); done(queue.Effect{}, Refusal(err)) },
		unknown: func(err error) { release(); done(queue.Effect{}, indeterminate(err)) },
	}, c)
	if err != nil {
		release()
	}
	return err
}

// Ask is the blocking form of Propose.
func (q *Queue) Ask(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error) {
	return await(ctx, q, func(done func(queue.Effect, *wire.Error)) error { return q.Propose(c, done) })
}

// await calls propose until the inbox takes the proposal, and waits for its result.
func await[T any](ctx context.Context, q *Queue, propose func(done func(T, *wire.Error)) error) (T, *wire.Error) {
	type result struct {
		value T
		err   *wire.Error
	}
	var none T
	results := make(chan result, 1)
	done := func(value T, err *wire.Error) { results <- result{value, err} }
	if err := q.RetryWhileFull(ctx, func() error { return propose(done) }); err != nil {
		return none, Refusal(err)
	}
	select {
	case r := <-results:
		return r.value, r.err
	case <-ctx.Done():
		return none, &wire.Error{Code: wire.Stopping}
	}
}
