package declare

import (
	"context"
	"sync"
	"sync/atomic"
)

// concurrentMax limits the changes that one request has under way. They share their flushes.
const concurrentMax = 32

// Each calls a function for all items, several at a time. After an error it begins no further call.
func Each[T any](items []T, do func(*T) error) error {
	var workers sync.WaitGroup
	var taken atomic.Int64
	failed, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	for range min(len(items), concurrentMax) {
		workers.Go(func() {
			for n := taken.Add(1); n <= int64(len(items)) && failed.Err() == nil; n = taken.Add(1) {
				if err := do(&items[n-1]); err != nil {
					fail(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(failed)
}
