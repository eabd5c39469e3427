//go:build full

package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

const brief = 20 * time.Millisecond

// awaitTimeouts waits until so many deliveries of the queue have timed out.
func (h workNode) awaitTimeouts(n uint64) {
	h.T.Helper()
	h.Until(fmt.Sprint(n, " deliveries have timed out"), func() bool { return h.Live("demo").TimedOut >= n })
}

// A release with a delay holds the message back. An extension gives a delivery a deadline, after which it is stale.
func TestReleaseAfterAndExtend(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, ctx := newWorkNode(t, control.DeliveryPolicy{}), t.Context()
		h.publish(client.Message{Headers: traced})
		k, taken := h.consume(t, client.ConsumerOptions{Credit: 1})
		first, began := taken.get(0), time.Now()
		refusedWith(t, first.Extend(ctx, 0), wire.OutOfRange)
		refusedWith(t, first.ReleaseAfter(ctx, -brief), wire.OutOfRange)
		h.Check(errors.Join(first.Extend(ctx, time.Hour), first.ReleaseAfter(ctx, brief)))
		second := taken.get(0)
		if second.Attempt != 2 || time.Since(began) < brief || !slices.Equal(second.Headers, traced) {
			t.Errorf("after %v: %+v", time.Since(began), second)
		}
		refusedWith(t, first.Extend(ctx, time.Hour), wire.StaleSettle)
		h.Check(second.Extend(ctx, brief))
		third := taken.get(0)
		refusedWith(t, second.Extend(ctx, time.Hour), wire.StaleSettle)
		h.Check(errors.Join(second.Accept(ctx), third.Accept(ctx), third.Accept(ctx)))
		stale, err := k.Flush(ctx)
		if err != nil || len(stale) != 2 || stale[0].Attempt != 2 || stale[1].Attempt != 3 {
			t.Errorf("stale settles %+v, %v", stale, err)
		}
		k.Close()
		if err := third.Extend(ctx, time.Hour); !errors.Is(err, client.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

// Deliveries that time out while the application does not read use up the whole credit. When it reads again, it
// gets every message.
func TestTimeoutsKeepTheCredit(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const messages = 4
		h, ctx := newWorkNode(t, control.DeliveryPolicy{AckTimeout: control.Duration(brief)}), t.Context()
		for range messages {
			h.publish(client.Message{})
		}
		k, _ := h.consume(t, client.ConsumerOptions{Credit: messages})
		h.awaitTimeouts(messages)
		if err := h.Nodes[0].MakeQueue(ctx, "demo", control.QueueSpec{}); err != nil { // no further timeouts
			t.Fatal(err)
		}
		for d, err := range k.Deliveries(ctx) {
			if err == nil {
				err = d.Accept(ctx) // stale, if the notice of its timeout came too late
			}
			if _, flushErr := k.Flush(ctx); err != nil || flushErr != nil {
				t.Fatal(err, flushErr)
			}
			if live := h.Live("demo"); live.Present() == 0 {
				if live.Accepted != messages || d.Attempt < 2 {
					t.Errorf("%+v after %+v", live, d)
				}
				break
			}
		}
	})
}

// On a queue with an ack timeout, a credit of 1 fetches nothing ahead. A delivery that has timed out in the consumer's
// buffer is dropped there, and uses up none of its Limit.
func TestNotices(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t)
		k, b := s.consumer(client.ConsumerOptions{Credit: 1, Limit: 2}, 0, 0)
		taken := s.pull(k)
		b.credit(1)
		b.send(&wire.Policy{AckTimeout: 1000}, delivery(0, "a"))
		d := taken.get(0)
		must(t, d.Accept(s.ctx))
		b.settle(0, wire.Accept, wire.OK) // no CREDIT comes before it
		got := make(chan *client.Delivery)
		go func() { d, _, _ := taken.next(); got <- d }()
		b.credit(2)
		b.send(delivery(1, "b"))
		<-got
		b.closes(k)

		k, b = s.consumer(client.ConsumerOptions{Credit: 2, Limit: 2}, 0, 0)
		taken = s.pull(k)
		b.credit(2)
		b.send(&wire.Policy{AckTimeout: 1000}, delivery(0, "a"), delivery(1, "b"), &wire.TimedOut{Offset: 1, Attempt: 1})
		extended := make(chan error)
		d = taken.get(0)
		go func() { extended <- d.Extend(s.ctx, time.Microsecond) }()
		if f, ok := b.next().(*wire.Extend); !ok || f.Timeout != 1 {
			t.Fatalf("%+v", f)
		}
		b.send(&wire.Extended{Attempt: 1})
		if err := <-extended; err != nil { // so the notice has arrived
			t.Fatal(err)
		}
		go func() { d, _, _ := taken.next(); got <- d }()
		b.credit(3)
		b.send(delivery(2, "c"))
		if d := <-got; d == nil || d.Offset != 2 {
			t.Errorf("got %+v", d)
		}
		b.closes(k)
	})
}

// A handler gets the headers, asks for a delay, and loses its message and its context when it hangs.
func TestWorkWithAPolicy(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, control.DeliveryPolicy{AckTimeout: control.Duration(time.Hour)})
		h.publish(client.Message{Headers: traced})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var last time.Time
		err := h.cl.Work(ctx, "demo", func(ctx context.Context, job client.Job) error {
			if job.Headers.Get("trace") != traced[0].Value || job.Attempt > 1 && time.Since(last) < brief {
				t.Errorf("%v after the last attempt: %+v", time.Since(last), job)
			}
			last = time.Now()
			switch job.Attempt {
			case 1:
				return fmt.Errorf("busy: %w", client.RetryAfter(brief))
			case 2:
				return errors.New("failed")
			case 3:
				if err := job.Extend(ctx, brief); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
				if <-ctx.Done(); !errors.Is(context.Cause(ctx), client.ErrTimedOut) {
					t.Errorf("the context ended with %v", context.Cause(ctx))
				}
				return nil // too late
			}
			stop()
			return nil
		})
		if live := h.Live("demo"); !errors.Is(err, context.Canceled) || live.Present() != 0 || live.TimedOut != 1 {
			t.Errorf("%+v, %v", live, err)
		}
	})
}

// receive returns the deliveries of one receive, whose bodies it reads.
func (h workNode) receive(o client.ReceiveOptions) (list []*client.Delivery) {
	h.T.Helper()
	for d, err := range h.cl.Receive(h.Ctx, "demo", o) {
		if err == nil {
			_, err = io.Copy(io.Discard, d.Body())
		}
		h.Check(err)
		list = append(list, d)
	}
	return list
}

// Leases outlast their connection and a restart, and each settlement has its own result.
func TestReceiveAndSettle(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, ctx := newWorkNode(t, control.DeliveryPolicy{}), t.Context()
		began := time.Now()
		if got := h.receive(client.ReceiveOptions{Wait: brief}); len(got) > 0 || time.Since(began) < brief {
			t.Fatalf("after %v, an empty queue gave %+v", time.Since(began), got)
		}
		for _, size := range []int{0, wire.InlineMax + 1, 5, 5} {
			h.publish(client.Message{Bytes: make([]byte, size), Headers: traced})
		}
		got := h.receive(client.ReceiveOptions{Max: 3, AckTimeout: time.Hour})
		if len(got) != 3 || !slices.Equal(got[1].Headers, traced) {
			t.Fatalf("received %+v", got)
		}
		h.cl.Close()
		h.Restart(0)
		h.cl = h.Client()
		earlier, later := got[0].Receipt(), got[0].Receipt()
		earlier.Group--
		later.Group++
		if codes, err := h.cl.Settle(ctx, "demo", []client.Settlement{{Receipt: later, Verb: wire.Reject}}); err != nil ||
			codes[0] != wire.StaleSettle {
			t.Errorf("the receipt of another queue: %v, %v", codes, err)
		}
		codes, err := h.cl.Settle(ctx, "demo", []client.Settlement{
			{Receipt: earlier, Verb: wire.Reject},
			{Receipt: got[0].Receipt(), Verb: wire.Accept},
			{Receipt: got[0].Receipt(), Extend: time.Hour},
			{Receipt: got[1].Receipt(), Verb: wire.Release, Delay: time.Hour},
			{Receipt: got[2].Receipt(), Extend: brief},
		})
		if want := []wire.Code{wire.StaleSettle, wire.OK, wire.StaleSettle, wire.OK, wire.OK}; !slices.Equal(codes, want) {
			t.Fatalf("settled with %v, %v; want %v", codes, err, want)
		}
		for range 2 { // the last message, and the one whose extension runs out
			d := h.receive(client.ReceiveOptions{Wait: time.Minute, AckTimeout: time.Hour})[0]
			if err := d.Accept(ctx); err != nil || d.Offset+d.Attempt != 4 {
				t.Errorf("%+v: %v", d, err)
			}
			if err := d.Accept(ctx); err != nil {
				t.Errorf("a repeated accept: %v", err)
			}
			refusedWith(t, d.Release(ctx), wire.StaleSettle)
		}
		if live := h.Live("demo"); live.Present() != 1 || live.Delayed != 1 {
			t.Errorf("%+v", live)
		}
	})
}

// More settlements than one proposal or one window holds are all answered.
func TestManySettlements(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newWorkNode(t, control.DeliveryPolicy{})
		h.publish(client.Message{})
		receipt := h.receive(client.ReceiveOptions{AckTimeout: time.Hour})[0].Receipt()
		list := slices.Repeat([]client.Settlement{{Receipt: receipt, Extend: time.Hour}}, 1500)
		codes, err := h.cl.Settle(t.Context(), "demo", append(list, client.Settlement{Receipt: receipt, Verb: wire.Accept}))
		if err != nil || !slices.Equal(codes, make([]wire.Code, len(list)+1)) {
			t.Errorf("%v, %v", slices.Compact(codes), err)
		}
	})
}

func TestInvalidLeaseRequests(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newScript(t) // it answers nothing, so nothing may be sent
		for _, o := range []client.ReceiveOptions{
			{Max: -1}, {Max: wire.ReceiveMax + 1}, {Wait: time.Hour}, {AckTimeout: -1},
		} {
			var err error
			for _, err = range s.c.Receive(s.ctx, "demo", o) {
				break
			}
			refusedWith(t, err, wire.OutOfRange)
		}
		for _, bad := range []client.Settlement{
			{},
			{Verb: 9},
			{Verb: wire.Accept, Extend: 1},
			{Verb: wire.Accept, Delay: 1},
			{Extend: -1},
			{Verb: wire.Accept, Receipt: client.Receipt{Offset: 1 << 63}},
		} {
			_, err := s.c.Settle(s.ctx, "demo", []client.Settlement{bad})
			refusedWith(t, err, wire.OutOfRange)
		}
	})
}
