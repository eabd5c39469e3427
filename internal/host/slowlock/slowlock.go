// Package slowlock has a mutex that may be held while its holder waits for the network or a timer.
//
// In virtual time, a goroutine that waits for a sync.Mutex stops the clock, so the holder's wait would never end. A
// goroutine that waits for this mutex lets the clock advance.
package slowlock

import "sync"

// Mutex is used like sync.Mutex. The zero value is unlocked.
type Mutex struct {
	mu       sync.Mutex
	released sync.Cond // L is &mu once a goroutine has waited
	held     bool      // guarded by mu
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.held {
		if m.released.L == nil {
			m.released.L = &m.mu
		}
		m.released.Wait()
	}
	m.held = true
}

// Unlock frees the mutex.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held = false
	m.released.Signal()
}

// OnceValue is sync.OnceValue for a function that may wait.
func OnceValue[T any](f func() T) func() T {
	var mu Mutex
	once := sync.OnceValue(f)
	return func() T {
		mu.Lock()
		defer mu.Unlock()
		return once()
	}
}

// OnceFunc is sync.OnceFunc for a function that may wait.
func OnceFunc(f func()) func() {
	once := OnceValue(func() bool { f(); return true })
	return func() { once() }
}
