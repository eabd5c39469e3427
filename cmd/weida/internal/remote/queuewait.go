package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
)

const (
	// waitDelay is how long a command waits for a queue before it prints a reason.
	waitDelay = 2 * time.Second
	// waitInterval is the pause between lookups of the reason.
	waitInterval = time.Second
	// LookupTimeout limits one lookup.
	LookupTimeout = 2 * time.Second
)

// QueueWait prints why a command is waiting for a queue: first after waitDelay, then whenever the reason changes. It
// looks the reason up in the admin API, so a command that does not wait makes no admin request.
type QueueWait struct {
	queue    string
	stderr   io.Writer
	why      func(context.Context) string // returns "" if the queue is healthy
	delay    time.Duration
	interval time.Duration
	line     func(why string) string // words the report

	stop    context.CancelFunc
	ended   sync.WaitGroup
	printed string // the last reason printed; read only after ended
}

// AwaitQueue starts reporting on the wait to open a queue. The caller must call End.
func (r Cluster) AwaitQueue(ctx context.Context, queue string) *QueueWait {
	return r.Await(ctx, queue, nil, retrying(queue))
}

// NoWait returns a wait that reports nothing, for a command that depends on no single queue.
func NoWait() *QueueWait {
	return &QueueWait{stop: func() {}, why: func(context.Context) string { return "" }}
}

func retrying(queue string) func(why string) string {
	return func(why string) string {
		return fmt.Sprintf("queue/%s: retrying for up to %v: %s", queue, RetryTime, why)
	}
}

// Await starts reporting on any wait for a queue. line words a reason. Nothing is reported while progressed, which may
// be nil, returns true. The caller must call End or Halt.
func (r Cluster) Await(ctx context.Context, queue string, progressed func() bool, line func(why string) string,
) *QueueWait {
	w := &QueueWait{queue: queue, stderr: os.Stderr, delay: waitDelay, interval: waitInterval, line: line}
	w.why = func(ctx context.Context) string {
		if progressed != nil && progressed() {
			return ""
		}
		return r.lookupReason(ctx, queue)
	}
	w.begin(ctx)
	return w
}

func (w *QueueWait) begin(ctx context.Context) {
	ctx, w.stop = context.WithCancel(ctx)
	w.ended.Go(func() { w.run(ctx) })
}

func (w *QueueWait) run(ctx context.Context) {
	for pause := w.delay; wait.Sleep(ctx, pause); pause = w.interval {
		lookup, cancel := context.WithTimeout(ctx, LookupTimeout)
		why := w.why(lookup)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if why != "" && why != w.printed {
			fmt.Fprintln(w.stderr, wording.Visible(w.line(why)))
			w.printed = why
		}
	}
}

// RetryTime is how long the client retries, for use in messages.
const RetryTime = 30 * time.Second

// Halt stops reporting, and reports whether a reason was printed.
func (w *QueueWait) Halt() bool {
	w.stop()
	w.ended.Wait()
	return w.printed != ""
}

// End stops reporting. It adds the known reason to err, unless err already contains it.
func (w *QueueWait) End(ctx context.Context, err error) error {
	w.Halt()
	if err == nil {
		return nil
	}
	why := w.printed
	if why == "" && ctx.Err() == nil && NeedsReason(err) {
		lookup, cancel := context.WithTimeout(ctx, LookupTimeout)
		defer cancel()
		why = w.why(lookup)
	}
	if why == "" || why == noAnswer || strings.Contains(err.Error(), why) {
		return err
	}
	return fmt.Errorf("%w\nqueue/%s: %s", err, w.queue, why)
}

// NeedsReason reports whether err leaves open what is wrong with the queue.
func NeedsReason(err error) bool {
	var lost *client.LostError
	var unreachable *endpoint.UnreachableError
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return retry.Is(refused, retry.Unserved)
	}
	return errors.As(err, &lost) || errors.As(err, &unreachable)
}

// noAnswer is the reason given when the admin API cannot be reached.
const noAnswer = "no answer yet"

// Explain adds what is wrong with a queue to an error that leaves it open.
func (r Cluster) Explain(ctx context.Context, queue string, err error) error {
	return r.AwaitQueue(ctx, queue).End(ctx, err)
}

// lookupReason asks the admin API why a queue may not be answering. It returns "" for a healthy queue.
func (r Cluster) lookupReason(ctx context.Context, queue string) string {
	a, err := r.Admin()
	if err != nil {
		return noAnswer
	}
	it, err := a.Get(ctx, control.KindQueue, queue)
	switch refused, ok := errors.AsType[*adminclient.Error](err); {
	case ok && refused.Code == wire.NoSuchResource:
		return "there is no such queue"
	case ok:
		return refused.Message
	case adminclient.DialFailed(err):
		return "no node answers at " + strings.Join(a.Addresses(), ", ")
	case err != nil:
		return noAnswer
	}
	return unavailableReason(it, NodeNames(ctx, a))
}

// WaitReasons returns the conditions of a resource that can explain a wait. A notice cannot, because the queue answers.
func WaitReasons(it *adminclient.Resource) []control.Condition {
	return slices.DeleteFunc(slices.Clone(it.Status.Conditions), func(c control.Condition) bool {
		return c.Type == status.CondNotice
	})
}

// unavailableReason explains from a queue's status why it may not be answering.
func unavailableReason(it *adminclient.Resource, members map[string]string) string {
	var parts []string
	if it.Live != nil && it.Live.Trouble != "" {
		parts = append(parts, it.Live.Trouble)
	}
	if adminclient.As[control.Queue](it).Spec.Restoring {
		parts = append(parts, "its producers and its readers wait until `weida restore` has loaded it")
	}
	for _, c := range WaitReasons(it) {
		parts = append(parts, fmt.Sprintf("%s (%s): %s", c.Type, c.Reason, c.Message))
	}
	var where []string
	for _, r := range it.Status.Placement {
		where = append(where, cmp.Or(members[r.Node], "node "+r.Node))
	}
	switch {
	case it.Status.Phase == control.Pending && len(where) == 0:
		parts = append(parts, "it is not placed on any node yet")
	case it.Leader != "":
		if len(parts) > 0 {
			parts = append(parts, "the queue's leader is "+it.Leader)
		}
	case len(where) == 1:
		parts = append(parts, "it is unavailable; its only copy is on "+where[0])
	case len(where) > 1:
		parts = append(parts, "it has no leader; electing one needs a majority of its replicas: "+strings.Join(where, "; "))
	}
	return strings.Join(parts, "; ")
}
