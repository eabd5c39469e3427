package messages

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/cmd/weida/internal/durable"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/terminal"
)

// SubOptions are the choices of a consumer.
type SubOptions struct {
	Subscription, Settle, Out string
	Count                     uint64
	Credit                    int
	StatesCredit, JSON        bool
	Delay                     time.Duration // of a release; 0 leaves it to the queue's backoff
}

// consumerOptions makes sub follow the queue's leader. A message that is printed twice then has a stale settle, which
// sub reports. With --settle none nothing would, so a temporary subscription that holds messages ends instead.
func (f SubOptions) consumerOptions() client.ConsumerOptions {
	o := client.ConsumerOptions{Subscription: f.Subscription, Credit: f.Credit, Limit: f.Count}
	if f.Settle != "none" {
		o.Patience = remote.RetryTime
	}
	if f.removes() && f.Out == "-" && isPipe(os.Stdout) && !f.StatesCredit {
		o.TimedCredit = 1
	}
	return o
}

// removes reports whether settling takes the messages out of the queue.
func (f SubOptions) removes() bool { return f.Settle == "accept" || f.Settle == "reject" }

type settler func(*client.Delivery, context.Context) error

var settlers = map[string]settler{
	"accept":  (*client.Delivery).Accept,
	"release": (*client.Delivery).Release,
	"reject":  (*client.Delivery).Reject,
	"none":    func(*client.Delivery, context.Context) error { return nil },
}

// Consume prints and settles messages until the count is reached or ctx ends.
func Consume(ctx context.Context, cluster remote.Cluster, name string, f SubOptions) error {
	settle, ok := settlers[f.Settle]
	if !ok {
		return fmt.Errorf("--settle %q: the verbs are accept, release, reject and none", f.Settle)
	}
	if err := checkDuration("delay", f.Delay, releaseDelayMax, "nothing was consumed"); err != nil {
		return err
	}
	if f.Delay > 0 {
		if f.Settle != "release" {
			return errors.New("--delay requires --settle release; nothing was consumed")
		}
		settle = func(d *client.Delivery, ctx context.Context) error { return d.ReleaseAfter(ctx, f.Delay) }
	}
	if f.Credit < 1 {
		return errors.New("--credit must be at least 1")
	}
	if err := CheckNames(name, "subscription", f.Subscription); err != nil {
		return err
	}
	dir, err := openOutDir(f.Out, f.removes())
	if err != nil {
		return err
	}
	if f.Settle == "none" {
		var lookup sync.WaitGroup
		lookup.Go(func() { warnOfAttempts(ctx, cluster, name) })
		defer lookup.Wait()
	}
	opening := cluster.AwaitQueue(ctx, name)
	c, err := cluster.Dial(ctx)
	if err != nil {
		return opening.End(ctx, interruptedAs(ctx, err, "nothing was consumed"))
	}
	defer c.Close()
	k, err := c.Consumer(ctx, name, f.consumerOptions())
	if err = opening.End(ctx, interruptedAs(ctx, err, "nothing was consumed")); err != nil {
		return wording.AsRead(err)
	}
	defer k.Close()
	consuming, hungUp := survivingSignals(ctx)
	out := newSubOutput(consuming, os.Stdout)
	err = wording.Distinct(consume(consuming, k, out, dir, f, settle), out.Flush())
	out.withdrawUnseen(context.WithoutCancel(ctx))
	stale, ferr := k.Flush(context.WithoutCancel(ctx))
	err = consumerError(wording.Distinct(err, ferr, printStale(os.Stderr, name, stale)))
	if hungUp() {
		return exit.Silent(128 + int(syscall.SIGHUP))
	}
	return err
}

// survivingSignals keeps a closed pipe and SIGHUP from ending the process, which would cost each message that was
// fetched ahead an attempt. The returned context also ends at SIGHUP, unless that is ignored, as under nohup.
func survivingSignals(parent context.Context) (_ context.Context, hungUp func() bool) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if signal.Ignored(syscall.SIGHUP) {
		return parent, func() bool { return false }
	}
	ctx, stop := signal.NotifyContext(parent, syscall.SIGHUP)
	return ctx, func() bool {
		defer stop()
		return ctx.Err() != nil && parent.Err() == nil
	}
}

// warnOfAttempts says that --settle none can end messages, if the admin API shows that the queue limits attempts.
func warnOfAttempts(ctx context.Context, cluster remote.Cluster, name string) {
	a, err := cluster.Admin()
	if err != nil {
		return // consuming does not need the admin API
	}
	ctx, cancel := context.WithTimeout(ctx, remote.LookupTimeout)
	defer cancel()
	q, err := a.Queue(ctx, name)
	if err != nil || q.Spec.Delivery.MaxAttempts == 0 {
		return
	}
	fate := "removed"
	if q.Spec.Delivery.KeepsDeadLetters() {
		fate = "dead-lettered"
	}
	fmt.Fprintf(os.Stderr, "warning: queue/%s has maxAttempts %d, and --settle none uses up an attempt; a message "+
		"without attempts left is %s; `%s peek %s` changes nothing\n",
		wording.Visible(name), q.Spec.Delivery.MaxAttempts, fate, wording.Self(), wording.ShellQuote(name))
}

// outputSync returns the call that must succeed before written bodies are settled, or nil if none is needed.
func outputSync(dir *outDir, f SubOptions) func() error {
	if !f.removes() {
		return nil
	}
	if dir != nil {
		return dir.sync
	}
	if f.Count == 0 && isPipe(os.Stdout) {
		return pipeCheck(os.Stdout)
	}
	if info, err := os.Stdout.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return func() error { return durable.SyncFile(os.Stdout) }
}

// consume prints and settles deliveries until they end. A delivery is settled only after its output is flushed.
func consume(
	ctx context.Context, k *client.Consumer, out *subOutput, dir *outDir, f SubOptions, settle settler,
) (err error) {
	t := newSettleLoop(context.WithoutCancel(ctx), out.Writer, settle, outputSync(dir, f))
	ctx, t.failed = context.WithCancel(ctx)
	defer t.failed()
	piped := inPipe{deliveries: map[*client.Delivery]struct{}{}}
	if f.removes() && dir == nil && isPipe(os.Stdout) {
		out.pipe = os.Stdout
		t.size = out.size
		t.awaitTaken = func(o output) error {
			defer piped.remove(o.delivery)
			return out.awaitTaken(o.end, f.Count > 0, out.overdue)
		}
		go piped.keepOpen(ctx, k)
	}
	defer func() { err = wording.Distinct(err, t.end()) }()
	paced := out.pipe != nil && !f.StatesCredit
	if paced {
		defer out.fitPipe(pipeSize)
	}
	open := 0
	waiting := time.AfterFunc(terminal.Delay, func() {
		if terminal.Is(os.Stderr) {
			fmt.Fprintln(os.Stderr, "waiting for messages; press Ctrl-C to stop")
		}
	})
	defer waiting.Stop()
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		waiting.Stop()
		out.expect(d)
		if out.pipe != nil {
			piped.add(d)
		}
		err = t.take(d, func(w *bufio.Writer) error {
			out.begin()
			if !paced {
				return write(d, w, dir, f.JSON)
			}
			out.fitPipe(uint64(d.Length))
			return cmp.Or(write(d, w, dir, f.JSON), w.Flush())
		})
		if err != nil {
			return err
		}
		if paced {
			out.awaitReader(func() bool { return ctx.Err() != nil })
		}
		if open++; f.Settle == "none" && open == queue.RaisedUnsettledMax && f.Count != uint64(open) {
			fmt.Fprintf(os.Stderr, "%s: %d deliveries are open, which is the limit of a subscription. None was settled, so "+
				"all stay in the queue. Run sub with another --settle, or see the rest with `%s peek %s --from %d`\n",
				d.Queue, open, wording.Self(), d.Queue, d.Offset+1)
		}
	}
	return nil
}

// bodyError reports that the connection was lost inside a large body.
type bodyError struct {
	d   *client.Delivery
	err error
}

func (e *bodyError) Error() string {
	return fmt.Sprintf("the connection was lost inside the body of %s/%d (%d bytes), so the output is incomplete; the "+
		"message stays in the queue and is delivered again, with a higher attempt",
		e.d.Queue, e.d.Offset, e.d.Length)
}

func (e *bodyError) Unwrap() error { return e.err }

// bodyReader reads a delivery's body. It wraps connection failures in bodyError, to distinguish them from a bad body or
// a failed write.
type bodyReader struct{ d *client.Delivery }

func (b bodyReader) Read(p []byte) (int, error) {
	n, err := b.d.Body().Read(p)
	var digest *client.DigestError
	var refused *wire.Error
	switch {
	case err == nil, errors.Is(err, io.EOF), errors.Is(err, client.ErrBodyGone), errors.As(err, &digest),
		errors.As(err, &refused):
		return n, err
	}
	return n, exit.With(exit.Unreachable, &bodyError{b.d, err})
}

// printStale prints the deliveries that were not settled, or may not have been, grouping runs with the same error. The
// returned error only carries the exit status.
func printStale(stderr io.Writer, queue string, stale []client.Stale) error {
	queue = wording.Visible(queue)
	worst := 0
	for len(stale) > 0 {
		n := 1
		for n < len(stale) && stale[n].Err.Error() == stale[0].Err.Error() {
			n++
		}
		low, high := stale[0].Offset, stale[0].Offset
		for _, s := range stale[:n] {
			low, high = min(low, s.Offset), max(high, s.Offset)
		}
		which := fmt.Sprintf("%s: the delivery of offset %d", queue, low)
		if n > 1 {
			which = fmt.Sprintf("%s: %d deliveries, of offsets %d to %d,", queue, n, low, high)
		}
		if err := stale[0].Err; err.Code == wire.ConnectionLost {
			fmt.Fprintf(stderr, "%s may not be settled: the connection was lost before the answer came; unsettled messages "+
				"are delivered again, with a higher attempt\n", which)
			worst = exit.Worse(worst, exit.Indeterminate)
		} else {
			fmt.Fprintf(stderr, "%s had no settlement: %v\n", which, err)
			worst = exit.Worse(worst, exit.Refused)
		}
		stale = stale[n:]
	}
	return exit.Silent(worst)
}

// consumerError rewords a lost connection for a consumer, and drops repeated errors.
func consumerError(err error) error {
	var reworded []error
	var lost *client.LostError
	var refused *wire.Error
	var body *bodyError
	inBody := errors.As(err, &body)
	for _, e := range wording.Flatten(err) {
		switch {
		case errors.As(e, &body):
			e = exit.With(exit.Unreachable, body)
		case errors.As(e, &lost) && inBody:
			continue
		case errors.As(e, &lost):
			e = &lostConsumer{lost}
		case errors.As(e, &refused) && refused.Code == wire.Stopping:
			e = exit.With(exit.Unreachable, errStopping)
		}
		reworded = append(reworded, e)
	}
	return wording.Distinct(reworded...)
}

// errStopping reports that the node closed a consumer because it is shutting down.
var errStopping = errors.New("the node is stopping; unsettled messages stay in the queue and are delivered again, " +
	"with a higher attempt; start the command again when the node is back")

// lostConsumer words a LostError for a consumer.
type lostConsumer struct{ lost *client.LostError }

func (e *lostConsumer) Error() string {
	return fmt.Sprintf("the connection to %s ended: %v; unsettled messages stay in the queue and are delivered again, "+
		"with a higher attempt; start the command again", e.lost.Addr, e.lost.Err)
}

func (e *lostConsumer) Unwrap() error { return e.lost }
