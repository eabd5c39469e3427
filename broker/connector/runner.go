package connector

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// runner is the retry loop and the status, which all protocols share.
type runner struct {
	o   Options
	bad error // why the spec is invalid
	// describe returns the status text of an error. again says that the status has the error's reason already. It is
	// called with mu held.
	describe func(err error, again bool) string
	// clean makes a text fit to be shown. It is called with mu held.
	clean func(string) string

	mu     sync.Mutex
	status Status // guarded by mu
}

func newRunner(o Options) *runner {
	return &runner{
		o: o, describe: func(err error, _ bool) string { return err.Error() }, clean: printable,
		status: Status{Phase: control.Pending, Reason: "NotStarted", Message: "it was not started yet; nothing was moved"},
	}
}

// id is the name of its producer, or of its subscription. By this form the queue exempts a sink from maxAttempts.
func (c *runner) id() string { return fmt.Sprintf("connector-%d", c.o.UID) }

// resumeTimeout is how long a sink tries to resume its subscription. Its attempt then fails, and its status says why.
const resumeTimeout = 10 * time.Second

// consumerOptions returns the options of a sink's consumer.
func (c *runner) consumerOptions(credit int) client.ConsumerOptions {
	return client.ConsumerOptions{Subscription: c.id(), Credit: credit, Patience: resumeTimeout}
}

// Status implements Connector.
func (c *runner) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

// run repeats attempt, which returns nil if ctx ended or nothing is left to do.
func (c *runner) run(ctx context.Context, attempt func(context.Context) error) error {
	if c.bad != nil {
		c.reportError(c.bad)
		return c.bad
	}
	if err := whyWaiting(c.o.Spec); err != nil {
		c.reportError(err)
		<-ctx.Done()
		return nil
	}
	for n := 0; ; n++ {
		before := c.Status().Messages
		c.update(func(s *Status) { s.Attempts++ })
		err := attempt(ctx)
		switch {
		case err == nil && ctx.Err() == nil:
			c.update(func(s *Status) { s.Phase, s.Reason, s.Message, s.Done = control.Ready, "", "", true })
			return nil
		case err == nil || ctx.Err() != nil && errors.Is(err, ctx.Err()):
			return nil
		case errors.Is(err, errDisconnected): // the next attempt reports a queue that stays away
			n = -1
			continue
		}
		if c.Status().Messages > before {
			n = 0
		}
		// A rotation or an interruption is reported only if the next attempt moves nothing either.
		if _, interrupted := errors.AsType[interruptedError](err); n > 0 || !interrupted && !errors.Is(err, errRotated) {
			c.reportError(err)
		}
		if known, ok := errors.AsType[*driver.Error](err); ok && known.Final {
			<-ctx.Done()
		}
		wait.Sleep(ctx, c.backoff(n))
		if ctx.Err() != nil {
			return nil
		}
	}
}

// backoff is the pause after n attempts in a row that moved nothing.
func (c *runner) backoff(n int) time.Duration {
	most := min(backoffFirst<<min(n, 16), c.o.BackoffMax)
	return most/2 + time.Duration(c.o.Jitter()*float64(most/2))
}

func (c *runner) update(change func(*Status)) {
	c.mu.Lock()
	was := c.status
	change(&c.status)
	now := c.status
	c.mu.Unlock()
	if was.Phase == now.Phase && was.Reason == now.Reason && was.Done == now.Done {
		return
	}
	if c.o.Changed != nil {
		c.o.Changed(now)
	}
	if c.o.Wake != nil {
		c.o.Wake()
	}
}

// rejected counts and reports a message that was rejected.
func (c *runner) rejected(where string, why error) {
	c.mu.Lock()
	c.status.Rejected++
	where, cause := c.clean(where), c.clean(why.Error())
	c.mu.Unlock()
	if c.o.Rejected != nil {
		c.o.Rejected(where, cause)
	}
}

func (c *runner) running(position uint64) {
	c.update(func(s *Status) {
		s.Phase, s.Reason, s.Message, s.Position, s.Done = control.Ready, "", "", position, false
	})
}

// reportError puts an error into the status.
func (c *runner) reportError(err error) {
	phase, reason := conditionOf(err)
	if reason == "NotOffered" && c.o.Spec.Direction == "source" {
		err = fmt.Errorf("%w; change spec.evidence or the queue", err)
	}
	if isRefusal(err, wire.Unroutable) {
		err = fmt.Errorf("%w; the source waits at this message; bind a queue for its key, or add %q to the spec's loss "+
			"to drop such messages", err, lossUnroutable)
	}
	c.update(func(s *Status) { s.Phase, s.Reason, s.Message = phase, reason, c.describe(err, reason == s.Reason) })
}
