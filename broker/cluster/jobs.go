package cluster

import (
	"context"
	"sync"
)

// tasks is the Manager's background goroutines.
type tasks struct {
	ctx    context.Context
	cancel context.CancelFunc
	all    sync.WaitGroup
}

func newTasks() *tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, cancel: cancel}
}

// run calls f on a new goroutine. Its context ends with stop.
func (t *tasks) run(f func(context.Context)) { t.all.Go(func() { f(t.ctx) }) }

func (t *tasks) stop() {
	t.cancel()
	t.all.Wait()
}

// jobRunner does slow work for the reconciler, which must not block. It runs at most one job per queue.
type jobRunner struct {
	tasks *tasks
	done  func(uid uint64) // called when a job has ended

	mu   sync.Mutex
	jobs map[uint64]job // guarded by mu; by the queue's uid
}

// job is the state of a queue's running or latest job.
type job struct {
	running bool
	err     error // not yet returned by start
}

// start runs f in the background, unless the queue has a running job. If the previous job failed, start returns that
// error once and does not run f.
func (r *jobRunner) start(uid uint64, f func(context.Context) error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	j := r.jobs[uid]
	if j.err != nil {
		delete(r.jobs, uid)
		return j.err
	}
	if j.running || r.tasks.ctx.Err() != nil {
		return nil
	}
	if r.jobs == nil {
		r.jobs = make(map[uint64]job)
	}
	r.jobs[uid] = job{running: true}
	r.tasks.run(func(ctx context.Context) {
		err := f(ctx)
		r.mu.Lock()
		if r.jobs[uid] = (job{err: err}); err == nil {
			delete(r.jobs, uid)
		}
		r.mu.Unlock()
		r.done(uid)
	})
	return nil
}

// busy reports whether the queue has a running job.
func (r *jobRunner) busy(uid uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.jobs[uid].running
}
