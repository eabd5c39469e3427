// Package wait lets a goroutine sleep until a time has passed or its context ends.
package wait

import (
	"context"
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
