package amqp

import (
	"context"
	"sync"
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
		select {
		case <-changed:
		case <-ctx.Done():
		}
		m.Lock()
	}
	return false
}

// notify makes the callers of await check their conditions. The caller holds the mutex.
func (m *monitor) notify() {
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
}
