// Package pause notices that this process has not run, as after SIGSTOP or the migration of a virtual machine.
package pause

import (
	"context"
	"sync"
	"time"

	"weida/internal/host/wait"
)

const (
	// shortest is the time without a look that counts as a pause.
	shortest = time.Second
	// interval is the time between two looks of Run.
	interval = shortest / 4
)

// Watch remembers the end of the last pause. The zero value has seen none, and sees none until Run is called.
type Watch struct {
	mu     sync.Mutex
	looked time.Time // guarded by mu; zero unless Run runs
	ended  time.Time // guarded by mu
}

// Run looks for pauses until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	w.setLooked(time.Now())
	defer w.setLooked(time.Time{})
	for wait.Tick(ctx, interval) {
		w.look(time.Now())
	}
}

func (w *Watch) setLooked(t time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.looked = t
}

// EndedWithin reports whether a pause has ended less than d ago. It also sees one that Run has not noticed yet.
func (w *Watch) EndedWithin(d time.Duration) bool { return w.look(time.Now()) < d }

// look returns the time since the end of the last pause.
func (w *Watch) look(now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.looked.IsZero() {
		if now.Sub(w.looked) > shortest {
			w.ended = now
		}
		w.looked = now
	}
	return now.Sub(w.ended)
}
