package amqp

import (
	"context"
	"maps"
	"sync"
	"time"

	"weida/broker/wire/amqp/frame"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
)

// A reader cannot return what it has fetched ahead, so the node bounds the sum of their windows and their number.
const (
	// BudgetPerReader is how many bytes of its memory budget a node needs for each reader.
	BudgetPerReader = 256 << 10
	// readerWindowsDivisor gives the part of the budget that the windows share.
	readerWindowsDivisor = 4 * memory.PoolDivisor
	// readerWindowDivisor gives the part of what is left of that which a new reader gets, within the bounds below.
	readerWindowDivisor              = 16
	readerWindowMin, readerWindowMax = memory.OwnBytes, 512 << 10
	// readerReview is the time between two checks that the readers may go on.
	readerReview = time.Second
)

// nodeReaders has the readers of all connections.
type nodeReaders struct {
	budget memory.Budget

	mu      sync.Mutex
	all     map[*reader]*connection // guarded by mu
	windows int64                   // guarded by mu; their sum
}

// add gives a reader its window, or returns the exception for a limit.
func (t *nodeReaders) add(r *reader, c *connection) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if most := int(t.budget.Part(BudgetPerReader)); len(t.all) >= most || c.account.readers >= most-most/4 {
		return frame.ChannelError(frame.ResourceError, "the node's memory budget allows %d readers, and %d of one client; "+
			"cancel some, or use another node", most, most-most/4)
	}
	left := t.budget.Part(readerWindowsDivisor) - t.windows
	r.window, r.ahead = min(max(left/readerWindowDivisor, readerWindowMin), readerWindowMax), t.budget.Outgoing.NewHolder()
	t.all[r] = c
	t.windows += r.window
	c.account.readers++
	return nil
}

func (t *nodeReaders) remove(r *reader) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all[r].account.readers--
	t.windows -= r.window
	delete(t.all, r)
}

// review halts the readers that have lost their queue or their permission, until ctx ends. A reader's source reports
// that only after the messages that it has fetched ahead.
func (t *nodeReaders) review(ctx context.Context, catchUp func(context.Context) bool) {
	for wait.Tick(ctx, readerReview) {
		t.mu.Lock()
		all := maps.Clone(t.all)
		t.mu.Unlock()
		maps.DeleteFunc(all, func(r *reader, c *connection) bool { return c.whyUnreadable(r) == nil })
		if len(all) == 0 || !catchUp(ctx) { // a registry that is being replayed proves nothing
			continue
		}
		for r, c := range all {
			if err := c.whyUnreadable(r); err != nil {
				r.halt(err)
			}
		}
	}
}
