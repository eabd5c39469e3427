package admin

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/wire"
)

// changeLimits limits and counts the requests that change something.
type changeLimits struct {
	slots    chan struct{} // a semaphore for the changes in progress
	timeout  time.Duration
	outcomes [outcomesEnd]atomic.Uint64 // of the mutations of resources
}

// outcome is what became of a mutation.
type outcome int

const (
	outcomeDone outcome = iota
	outcomeRefused
	outcomeNotCommitted
	outcomeIndeterminate
	outcomesEnd
)

var outcomeNames = [outcomesEnd]string{"done", "refused", "not_committed", "indeterminate"}

// begin takes a slot, which the caller must return with end. It is called before a resource's body is read, which also
// limits the bodies in memory.
func (l *changeLimits) begin(c *httpapi.Call) error {
	if isInProcess(c) {
		return nil
	}
	select {
	case l.slots <- struct{}{}:
		return nil
	default:
		return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotCommitted,
			"%d changes are under way, no more are taken", cap(l.slots))
	}
}

func (l *changeLimits) end(c *httpapi.Call) {
	if !isInProcess(c) {
		<-l.slots
	}
}

// isInProcess reports whether a request comes from a listener of this node, which limits its requests itself.
func isInProcess(c *httpapi.Call) bool {
	_, ok := httpapi.InProcessCaller(c.Request)
	return ok
}

// count records the outcome of a command that was proposed.
func (l *changeLimits) count(res control.Result, err error) {
	switch {
	case err != nil && notAnswered(err).Code == wire.NotCommitted:
		l.outcomes[outcomeNotCommitted].Add(1)
	case err != nil:
		l.outcomes[outcomeIndeterminate].Add(1)
	case res.Err != nil:
		l.outcomes[outcomeRefused].Add(1)
	default:
		l.outcomes[outcomeDone].Add(1)
	}
}

// withTimeout returns the context in which the node works on a change.
func (l *changeLimits) withTimeout(c *httpapi.Call) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.Context(), l.timeout)
}
