//go:build full

package clienttest_test

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// oneAttempt removes a message at any attempt that fails.
var oneAttempt = control.DeliveryPolicy{MaxAttempts: 1}

func (h workNode) fill(n int) {
	for range n {
		h.publish(client.Message{})
	}
}

func (h workNode) expect(ready, accepted, exhausted uint64) {
	h.T.Helper()
	if l := h.Live("demo"); l.Ready != ready || l.Accepted != accepted || l.Exhausted != exhausted || l.Unsettled != 0 {
		h.T.Errorf("want %d ready, %d accepted, %d exhausted: %+v", ready, accepted, exhausted, l)
	}
}

// More deliveries wait than settles may be unanswered.
func TestCloseWithdrawsWhatWasFetchedAhead(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, oneAttempt)
		const n = 3000
		p, err := h.cl.Producer(t.Context(), "demo", client.ProducerOptions{Want: written})
		for i := 0; i < n && err == nil; i++ {
			err = p.Send(t.Context(), client.Message{}, nil)
		}
		if err != nil || p.Close(t.Context()) != nil {
			t.Fatal(err)
		}
		for _, patience := range []time.Duration{0, -1} {
			k, taken := h.consume(t, client.ConsumerOptions{Credit: n, Patience: patience})
			d := taken.get(0)
			if err := d.Withdraw(t.Context()); err != nil || d.Attempt != 1 {
				t.Fatalf("attempt %d: %v", d.Attempt, err)
			}
			refusedWith(t, d.Accept(t.Context()), wire.StaleSettle)
			k.Close()
			h.expect(n, 0, 0)
		}
	})
}

func TestWithdrawKeepsWhatWasTaken(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, oneAttempt)
		h.fill(2)
		h.publish(client.Message{Bytes: make([]byte, 4<<20)})
		h.fill(1)
		k, taken := h.consume(t, client.ConsumerOptions{})
		d := taken.get(0)
		if err := k.Withdraw(t.Context()); err != nil || h.Live("demo").Ready != 3 {
			t.Fatalf("%+v, %v", h.Live("demo"), err)
		}
		for d, err := range k.Deliveries(t.Context()) {
			t.Fatalf("after Withdraw: %+v, %v", d, err)
		}
		h.Check(d.Accept(t.Context()))
		k.Close()
		h.expect(3, 1, 0)
	})
}

func TestReceiveWithdrawsWhatIsNotTaken(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, oneAttempt)
		h.fill(5)
		for d, err := range h.cl.Receive(t.Context(), "demo", client.ReceiveOptions{Max: 10}) {
			if err != nil || d.Accept(t.Context()) != nil {
				t.Fatal(err)
			}
			break
		}
		h.expect(4, 1, 0)
	})
}

func TestWorkFinishesItsJobWhenStopped(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, control.DeliveryPolicy{})
		h.fill(3)
		ctx, stop := context.WithCancel(t.Context())
		err := h.cl.Work(ctx, "demo", func(ctx context.Context, _ client.Job) error {
			for h.Live("demo").Unsettled < 2 { // one is fetched ahead
				time.Sleep(time.Millisecond)
			}
			stop()
			for h.Live("demo").Unsettled > 1 {
				time.Sleep(time.Millisecond)
			}
			return ctx.Err()
		})
		if !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		h.expect(2, 1, 0)
		if _, taken := h.consume(t, client.ConsumerOptions{}); taken.get(1).Attempt != 1 {
			t.Error("the message that was fetched ahead has used an attempt")
		}
	})
}

func TestWorkEndsAHandlerAtTheStopTimeout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, oneAttempt)
		h.fill(2)
		ctx, stop := context.WithCancel(t.Context())
		_ = h.cl.WorkWith(ctx, "demo", client.WorkOptions{StopTimeout: brief}, func(ctx context.Context, _ client.Job) error {
			stop()
			<-ctx.Done()
			return ctx.Err()
		})
		h.expect(1, 0, 1)
	})
}

func TestPanicIsAFailedAttempt(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, control.DeliveryPolicy{MaxAttempts: 3})
		h.fill(1)
		ctx, stop := context.WithCancel(t.Context())
		var reported []error
		o := client.WorkOptions{OnError: func(_ client.Job, err error) { reported = append(reported, err) }}
		_ = h.cl.WorkWith(ctx, "demo", o, func(_ context.Context, job client.Job) error {
			switch job.Attempt {
			case 1:
				panic("boom")
			case 2:
				runtime.Goexit()
			}
			stop()
			return nil
		})
		if len(reported) != 2 || !errors.Is(reported[0], client.ErrPanicked) ||
			!strings.Contains(reported[0].Error(), "boom\n") || !strings.Contains(reported[0].Error(), "work_test.go") {
			t.Errorf("reported %v", reported)
		}
		h.expect(0, 1, 0)
	})
}

// A worker runs as many handlers as it may, and fetches nothing ahead on a queue that limits attempts.
func TestWorkConcurrency(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, oneAttempt)
		const concurrency = 4
		h.fill(3 * concurrency)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		started, finish := make(chan uint64), make(chan struct{})
		var worker sync.WaitGroup
		worker.Go(func() {
			_ = h.cl.WorkWith(ctx, "demo", client.WorkOptions{Concurrency: concurrency},
				func(_ context.Context, job client.Job) error {
					started <- job.Offset
					<-finish
					return nil
				})
		})
		var offsets []uint64
		for round := range uint64(2) {
			for range concurrency {
				offsets = append(offsets, <-started)
			}
			h.fill(1) // follows any credit in the log
			if l := h.Live("demo"); l.Unsettled != concurrency || l.Accepted != round*concurrency {
				t.Errorf("round %d: %+v", round, l)
			}
			if round == 1 {
				stop()
			}
			for range concurrency {
				finish <- struct{}{}
			}
		}
		worker.Wait()
		if slices.Sort(offsets); len(slices.Compact(offsets)) != 2*concurrency {
			t.Errorf("handled %v", offsets)
		}
		h.expect(concurrency+2, 2*concurrency, 0)
		refusedWith(t, h.cl.WorkWith(t.Context(), "demo", client.WorkOptions{Concurrency: -1}, nil), wire.OutOfRange)
	})
}

// The ack timeout is set while the handler runs. The deadline is extended up to the limit, and then passes.
func TestWorkExtendsUpToItsLimit(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, oneAttempt)
		h.fill(1)
		const ackTimeout, limit = 1500 * time.Millisecond, 4 * time.Second
		ctx, stop := context.WithCancel(t.Context())
		_ = h.cl.WorkWith(ctx, "demo", client.WorkOptions{ExtendLimit: limit}, func(ctx context.Context, _ client.Job) error {
			defer stop()
			began := time.Now()
			policy := control.DeliveryPolicy{MaxAttempts: 1, AckTimeout: control.Duration(ackTimeout)}
			if err := h.Nodes[0].MakeQueue(ctx, "demo", control.QueueSpec{Delivery: policy}); err != nil {
				t.Error(err)
			}
			<-ctx.Done()
			if !errors.Is(context.Cause(ctx), client.ErrTimedOut) || time.Since(began) < limit {
				t.Errorf("the job ended after %v with %v", time.Since(began), context.Cause(ctx))
			}
			return nil
		})
		h.expect(0, 0, 1)
	})
}
