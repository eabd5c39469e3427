package raftstore

import (
	"sync/atomic"

	"weida/wal"
)

// reserveRetryTicks is the pause after the reserve file could not be created, as under a quota.
const reserveRetryTicks = 60 * ticksPerSecond

// reserveKeeper decides when the store holds its reserve file. A full disk alone does not release it, because the
// program that filled the disk would take that space too. It is released for a refused append, which may be a purge,
// and by taskRunner.run for a task that frees space.
type reserveKeeper struct {
	useful  atomic.Bool // some log has been large enough to free space
	needed  atomic.Bool // an append was refused since the last step
	retryAt int64       // tick; owned by the poller
}

// step creates or removes the file. It runs on the disk's poller.
func (k *reserveKeeper) step(store *wal.Store, now int64) {
	if k.needed.Swap(false) {
		store.ReleaseReserve()
	} else if k.useful.Load() && now >= k.retryAt && store.HoldReserve() != nil {
		k.retryAt = now + reserveRetryTicks
	}
}
