package amqp

import (
	"context"
	"sync"

	"weida/internal/host/wait"
)

// monitor is a mutex with a condition for which a context limits the wait.
type monitor struct {
	sync.Mutex
	changed chan struct{} // nil while nobody waits
}

// await waits until a condition holds, and returns false if ctx ends first. The caller holds the mutex.
func (m *monitor) await(ctx context.Context, holds func() bool) bool {
	for ctx.Err() == nil {
		if holds() {
			return true
		}
		if m.changed == nil {
			m.changed = make(chan struct{})
		}
		changed := m.changed
		m.Unlock()
		wait.For(ctx, changed)
		m.Lock()
	}
	return false
}

// until takes the mutex, and waits for a condition. It succeeds even after the end of ctx if that holds at once.
func (m *monitor) until(ctx context.Context, holds func() bool) error {
	m.Lock()
	defer m.Unlock()
	if holds() || m.await(ctx, holds) {
		return nil
	}
	return ctx.Err()
}

// notify makes the callers of await check their conditions. The caller holds the mutex.
func (m *monitor) notify() {
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
}
