// Package wait waits until a time has passed or its context ends.
package wait

import (
	"context"
	"sync"
	"time"
)

// Sleep waits for d, and returns false if ctx ends first. If d is not positive, it does not wait.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Repeat calls f after d, and again after each time that f returns, until ctx ends. It has no goroutine between the
// calls. The function that it returns waits for the last call, and must be called after ctx has ended.
func Repeat(ctx context.Context, d time.Duration, f func() time.Duration) (join func()) {
	var mu sync.Mutex
	var timer *time.Timer // guarded by mu
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(d, func() {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() == nil {
			timer.Reset(f())
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
	}
}
