package base

import "sync"

// Pool runs slow jobs off the shards. After Spawn it uses up to Limit goroutines, which exit when the queue is empty.
// Until then, RunInline runs the jobs in the order of submission. The queue needs no limit, because each group submits
// only a few jobs at a time.
type Pool struct {
	Limit int

	mu sync.Mutex
	// guarded by mu
	queue   []func()
	running int
	workers *sync.WaitGroup // nil until Spawn
}

// Submit queues a job. It never blocks.
func (p *Pool) Submit(run func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = append(p.queue, run)
	p.growLocked()
}

// Spawn makes goroutines, counted in wg, run the queued jobs and all later ones.
func (p *Pool) Spawn(wg *sync.WaitGroup) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.workers = wg
	for range p.queue {
		p.growLocked()
	}
}

// Spawned reports whether goroutines run the jobs. If not, a caller that waits for a job must call RunInline.
func (p *Pool) Spawned() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.workers != nil
}

// RunInline runs the queued jobs on the caller's goroutine and reports whether there were any. After Spawn it does
// nothing.
func (p *Pool) RunInline() bool {
	p.mu.Lock()
	var batch []func()
	if p.workers == nil {
		batch, p.queue = p.queue, nil
	}
	p.mu.Unlock()
	for _, run := range batch {
		run()
	}
	return len(batch) > 0
}

func (p *Pool) growLocked() {
	if p.workers == nil || p.running >= p.Limit {
		return
	}
	p.running++
	p.workers.Go(p.work)
}

func (p *Pool) work() {
	for {
		p.mu.Lock()
		if len(p.queue) == 0 {
			p.running--
			p.mu.Unlock()
			return
		}
		run := p.queue[0]
		p.queue[0] = nil
		if p.queue = p.queue[1:]; len(p.queue) == 0 {
			p.queue = nil
		}
		p.mu.Unlock()
		run()
	}
}
