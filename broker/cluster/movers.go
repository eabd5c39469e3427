package cluster

import (
	"context"
	"sync"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/queue/mover"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// moverLinger is how long a mover that has nothing to do keeps its goroutine and its producer.
const moverLinger = time.Second

// redriveRetry is the pause of a redrive whose target has not answered yet.
const redriveRetry = 200 * time.Millisecond

// Movers runs an mover.Mover for each queue that this node leads and that has messages to move. Any goroutine may
// call its exported methods.
type Movers struct {
	registry *registry.Registry
	catchUp  func(context.Context) bool                    // Manager.CatchUp
	isFull   func(context.Context, control.Exclusive) bool // Config.RequesterIsFull
	skip     func(uid uint64) bool                         // Config.SkipCopy
	client   moverClient
	orphans  orphans // sweeps while the movers run

	awaitRoutes func(string) // Config.AwaitRoutes

	mu      sync.Mutex
	tasks   *tasks                       // guarded by mu; nil unless the node runs
	running map[*engine.Queue]*moverTask // guarded by mu
}

// moverTask is the goroutine that moves the messages of one queue.
type moverTask struct {
	wake chan struct{} // there may be new work
	jobs chan func(context.Context, *mover.Mover)
	done chan struct{}
}

func (ms *Movers) start() {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.tasks, ms.running = newTasks(), make(map[*engine.Queue]*moverTask)
	ms.tasks.run(ms.orphans.run)
	ms.tasks.run(ms.orphans.sweepOpened)
}

func (ms *Movers) stop() {
	ms.mu.Lock()
	t := ms.tasks
	ms.tasks = nil
	ms.mu.Unlock()
	if t != nil {
		t.stop()
	}
}

// due is engine.Options.MoveDue.
func (ms *Movers) due(q *engine.Queue) {
	if t := ms.taskOf(q); t != nil {
		wait.Notify(t.wake)
	}
}

// taskOf returns the queue's task, which it starts if necessary. It returns nil unless this node serves the queue.
func (ms *Movers) taskOf(q *engine.Queue) *moverTask {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	t := ms.running[q]
	if t == nil && ms.tasks != nil && servedTerm(q) != nil {
		t = &moverTask{
			wake: make(chan struct{}, 1), jobs: make(chan func(context.Context, *mover.Mover)), done: make(chan struct{}),
		}
		ms.running[q] = t
		ms.tasks.run(func(ctx context.Context) { ms.run(ctx, q, t) })
	}
	return t
}

// servedTerm returns the term in which this node leads a queue, or nil.
func servedTerm(q *engine.Queue) *engine.LeaderTerm {
	if wait.Closed(q.Gone()) {
		return nil
	}
	return q.Leadership().Local
}

// run serves one leader term after another, until the queue has nothing to move or another node leads it.
func (ms *Movers) run(ctx context.Context, q *engine.Queue, t *moverTask) {
	defer close(t.done)
	for again := true; again; {
		if term := servedTerm(q); term != nil {
			ms.serve(ctx, q, term, t)
		}
		ms.mu.Lock() // a call of due either comes before this check or starts a new task
		if again = ctx.Err() == nil && servedTerm(q) != nil && q.MoveDue(); !again {
			delete(ms.running, q)
		}
		ms.mu.Unlock()
	}
}

// serve runs a Mover until the term ends or it has been idle for moverLinger.
func (ms *Movers) serve(ctx context.Context, q *engine.Queue, term *engine.LeaderTerm, t *moverTask) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-term.Done():
		case <-q.Gone():
		case <-ctx.Done():
		}
		cancel()
	}()
	ms.client.acquire()
	defer ms.client.release()
	port := ms.newPort(q)
	defer port.dials.close()
	m := mover.New(q, port)
	defer m.Close()
	for ctx.Err() == nil {
		pause, idle := m.Step(ctx)
		var wake <-chan struct{} // new work does not shorten the wait after a failure
		if rest := m.Rest(pause); idle {
			pause, wake = moverLinger, t.wake
		} else if rest < pause && wait.Sleep(ctx, rest) {
			pause, wake = pause-rest, t.wake
		}
		select {
		case job := <-t.jobs:
			job(ctx, m)
		case <-time.After(pause):
			if idle {
				return
			}
		case <-wake:
		case <-ctx.Done():
		}
	}
}

// Redrive runs a part of a redrive on the queue's Mover. The code wire.LedElsewhere means that the part is to be asked
// for again: this node does not lead the queue, a target has stopped answering, or ctx has ended.
//
// Redrive waits for a target that does not answer, so that the Mover can move dead letters meanwhile.
func (ms *Movers) Redrive(ctx context.Context, q *engine.Queue, req mover.RedriveRequest) mover.RedriveResult {
	for began := time.Now(); ; {
		res := ms.tryRedrive(ctx, q, req)
		switch {
		case res.Code != wire.NoQuorum || time.Since(began) >= moveReconnect:
			return res
		case len(res.Moved) > 0: // the caller must count them first
			res.Code, res.Detail = wire.LedElsewhere, ""
			return res
		}
		if !wait.Sleep(ctx, redriveRetry) {
			return res
		}
	}
}

func (ms *Movers) tryRedrive(ctx context.Context, q *engine.Queue, req mover.RedriveRequest) mover.RedriveResult {
	res := mover.RedriveResult{Next: req.Start, End: req.End, Code: wire.LedElsewhere}
	ms.runJob(ctx, q, func(ctx context.Context, m *mover.Mover) {
		res = m.Redrive(ctx, req)
		if res.Code != 0 && res.Code != wire.MutationIndeterminate && ctx.Err() != nil {
			res.Code, res.Detail = wire.LedElsewhere, "" // it was interrupted, and can be asked for again
		}
	})
	return res
}

// runJob calls job with the queue's Mover, and with a context that also ends with the leader term. It returns false
// without that call if this node does not lead the queue, or ctx ends first.
func (ms *Movers) runJob(ctx context.Context, q *engine.Queue, job func(context.Context, *mover.Mover)) bool {
	done := make(chan struct{})
	run := func(termCtx context.Context, m *mover.Mover) {
		defer close(done)
		both, cancel := context.WithCancel(termCtx)
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		job(both, m)
	}
	for {
		t := ms.taskOf(q)
		if t == nil {
			return false
		}
		select {
		case t.jobs <- run:
			<-done
			return true
		case <-t.done:
		case <-ctx.Done():
			return false
		}
	}
}
