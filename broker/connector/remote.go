package connector

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/internal/host/slowlock"
	"weida/internal/host/wait"
)

const (
	probeDefault = 10 * time.Second
	// callTimeout bounds a call to the other broker that waits for its answer.
	callTimeout = 30 * time.Second
	// drainTimeout bounds each wait for the messages in flight when an attempt ends. Those that finish are not repeated.
	drainTimeout = 2 * time.Second
	// abandonTimeout is how long a driver's calls may outlast their context before its connection is closed under them.
	abandonTimeout = 5 * time.Second
	// quietTime is how long a connector that failed at a message must be idle before it is Ready again.
	quietTime = time.Second
)

// remote implements Connector for the protocol of a driver.
type remote struct {
	*runner
	plan remotePlan

	// troubled says that the last attempt failed after it had connected. A new connection then proves nothing: the
	// connector starts with one message, and is Ready when that has moved or when it is idle.
	troubled bool
	used     map[string]bool // the producer ids that a source has opened
	// ungrouped has the positions that an earlier release may have stored without the group of header.GroupEntry.
	ungrouped sync.Map

	// After a source has found that its topic was created again:
	reported    string // the new topic's marker
	replacement string // what the basis says about it

	secrets *strings.Replacer // guarded by mu
	cause   string            // guarded by mu; of the error in the status
}

func newRemote(o Options, d driver.Driver) *remote {
	o.Probe = cmp.Or(max(o.Probe, 0), probeDefault)
	if o.Queue == nil {
		o.Queue = func() QueueInfo { return QueueInfo{} }
	}
	c := &remote{runner: newRunner(o), used: make(map[string]bool), secrets: strings.NewReplacer()}
	c.describe = c.describeLocked
	c.clean = c.cleanLocked
	c.plan, c.bad = parseRemote(o.Spec, d)
	return c
}

// describeLocked returns the status text of an error. The text stays the same while the cause does.
func (c *remote) describeLocked(err error, again bool) string {
	cause := causeOf(err)
	if again && cause == c.cause {
		return c.status.Message
	}
	c.cause = cause
	return c.cleanLocked(err.Error())
}

// cleanLocked removes secrets and control characters from a text.
func (c *remote) cleanLocked(text string) string { return printable(c.secrets.Replace(text)) }

// Run implements Connector.
func (c *remote) Run(ctx context.Context) error { return c.run(ctx, c.attempt) }

func (c *remote) attempt(ctx context.Context) error {
	troubled := c.troubled
	c.troubled = false
	err := c.connect(ctx, troubled)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (c *remote) connect(ctx context.Context, troubled bool) error {
	credentials, err := c.plan.credentials.read(c.o.Files, c.o.Dir)
	if err != nil {
		return err
	}
	c.update(func(*Status) { c.secrets = redactor(credentials) })
	cl, err := client.Dial(ctx, c.o.Client)
	if err != nil {
		return err
	}
	defer cl.Close()
	o := driver.Options{
		Name: c.name(), Credentials: credentials, Window: c.plan.window,
		Evidence: c.plan.claim.evidence, Losses: c.plan.claim.losses,
	}
	if c.plan.source {
		return c.importMessages(ctx, cl, o, troubled)
	}
	return c.exportMessages(ctx, cl, o, troubled)
}

// name is driver.Options.Name.
func (c *remote) name() string {
	cluster := strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
			return r
		}
		return '-'
	}, c.o.Cluster)
	if cluster == "" {
		return "weida-" + c.id()
	}
	return "weida-" + cluster + "-" + c.id()
}

// found shows the other broker's guarantee, and compares the spec with it.
func (c *remote) found(g driver.Guarantee) error {
	e := c.plan.claim.given(g)
	losses := joinLosses(c.plan.claim.needed(e, g))
	basis := g.Basis
	if c.replacement != "" {
		basis = strings.TrimSuffix(basis, ".") + "; " + c.replacement
	}
	c.update(func(s *Status) {
		s.Evidence, s.Losses, s.Basis = e.String(), losses, c.cleanLocked(basis)
	})
	return c.plan.claim.check(g)
}

// connected starts the moving of messages, and returns how many may be in flight at first.
func (c *remote) connected(troubled bool) int {
	if c.troubled = true; troubled {
		return 1
	}
	c.running(0)
	return c.plan.window
}

// quiet returns a ticker for the checks of an idle connector.
func (c *remote) quiet() *time.Ticker { return time.NewTicker(min(quietTime, c.o.Probe)) }

// ready ends a failure.
func (c *remote) ready() {
	if c.Status().Phase != control.Ready {
		c.running(0)
	}
}

// connection is a driver.Source or a driver.Sink.
type connection interface {
	io.Closer
	Guarantee() driver.Guarantee
}

// closer returns a function that closes conn once. It closes conn by itself if the attempt outlasts work for too long.
func closer(work context.Context, conn connection) (closeNow func()) {
	closed := make(chan struct{})
	closeNow = slowlock.OnceFunc(func() {
		_ = conn.Close() // the other broker repeats whatever it has not settled
		close(closed)
	})
	context.AfterFunc(work, func() {
		if !wait.Within(closed, abandonTimeout) {
			closeNow()
		}
	})
	return closeNow
}

// probe checks the guarantee of conn periodically, and returns why the attempt must end.
func (c *remote) probe(ctx context.Context, conn connection) error {
	p, ok := conn.(driver.Prober)
	if !ok {
		<-ctx.Done()
	}
	for wait.Sleep(ctx, c.o.Probe); ctx.Err() == nil; wait.Sleep(ctx, c.o.Probe) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		g, err := p.Probe(call)
		cancel()
		if err != nil {
			return &remoteError{"check the other broker", err}
		}
		if err := c.found(g); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Forget implements Connector. It leaves the other broker alone.
func (c *remote) Forget(ctx context.Context) error {
	if c.bad != nil || c.plan.route.routed() {
		return nil // it never ran, or the queues' leaders remove its producers
	}
	cl, err := client.Dial(ctx, c.o.Client)
	if err != nil {
		return err
	}
	defer cl.Close()
	if c.plan.source {
		err = c.retire(ctx, cl)
	} else {
		err = cl.Unsubscribe(ctx, c.plan.queue, c.id())
	}
	if isNoQueue(err) {
		return nil
	}
	return err
}

// retire removes a source's producers, several at a time.
func (c *remote) retire(ctx context.Context, cl *client.Client) (err error) {
	ids := maps.Clone(c.used)
	ids[c.id()] = true
	if c.o.Producers != nil {
		var all []string
		all, err = c.o.Producers(ctx)
		for _, id := range all {
			if hash, ok := strings.CutPrefix(id, c.id()+"-"); ok && len(hash) == partitionHashLength {
				ids[id] = true
			}
		}
	}
	for group := range slices.Chunk(slices.Sorted(maps.Keys(ids)), 32) {
		errs := make([]error, len(group))
		var all sync.WaitGroup
		for i, id := range group {
			all.Go(func() { errs[i] = cl.Retire(ctx, c.plan.queue, id) })
		}
		all.Wait()
		err = errors.Join(err, errors.Join(errs...))
	}
	return err
}

// signal wakes one goroutine. Signals that come before it looks count as one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) send() {
	wait.Notify(s)
}

// wait returns false if ctx has ended.
func (s signal) wait(ctx context.Context) bool {
	wait.For(ctx, s)
	return ctx.Err() == nil
}
