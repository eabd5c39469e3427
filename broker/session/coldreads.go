package session

import (
	"context"
	"sync/atomic"
	"time"

	"weida/internal/host/wait"

	"golang.org/x/time/rate"
)

const (
	// A reader is cold while it is more than warmMessages behind. At most coldReadsMax of a node read at once.
	warmMessages = 1024
	coldReadsMax = 4
	// While the node takes publishes, cold reads get the time of its processors divided by coldShareDivisor. Sending
	// what they have read takes about twice as much again.
	coldShareDivisor = 6
	// coldCostMax is the most that one read counts. A longer one has waited for the disk.
	coldCostMax = time.Millisecond
	// publishesLinger is how long after a publish cold reads are limited.
	publishesLinger = time.Second
)

// coldReads keeps the readers that catch up from delaying a node's producers.
type coldReads struct {
	reading      chan struct{} // has an element for each read
	share        *rate.Limiter // of nanoseconds
	published    atomic.Bool   // since the last read
	limitedUntil atomic.Pointer[time.Time]
}

func newColdReads(processors int) *coldReads {
	perSecond := rate.Limit(time.Duration(processors) * time.Second / coldShareDivisor)
	burst := int(coldCostMax) * max(processors/coldShareDivisor, 1)
	return &coldReads{reading: make(chan struct{}, coldReadsMax), share: rate.NewLimiter(perSecond, burst)}
}

func (c *coldReads) notePublish() {
	if !c.published.Load() { // a store by each producer would be contended
		c.published.Store(true)
	}
}

// begin waits until a read may begin. It returns false if ctx ends first.
func (c *coldReads) begin(ctx context.Context) bool {
	return wait.Acquire(ctx, c.reading)
}

// end ends a read, and returns how long its reader must pause.
func (c *coldReads) end(took time.Duration, now time.Time) time.Duration {
	<-c.reading
	if c.published.Swap(false) {
		c.limitedUntil.Store(new(now.Add(publishesLinger)))
	}
	if until := c.limitedUntil.Load(); until == nil || now.After(*until) {
		return 0
	}
	return c.share.ReserveN(now, int(min(took, coldCostMax))).DelayFrom(now)
}
