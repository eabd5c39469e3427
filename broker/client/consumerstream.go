package client

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"sync"

	"weida/broker/wire"
)

// consumerStream is one stream of a Consumer. Its counters count from the start of the subscription.
type consumerStream struct {
	*opened
	origin *origin // the source of large bodies; its ctx ends with the stream, or with Close
	cancel context.CancelFunc

	buf       []byte       // guarded by Consumer.mu; frames to write
	frame     wire.Settle  // guarded by Consumer.mu; reused for encoding
	policy    wire.Policy  // guarded by Consumer.mu
	extending []*extension // guarded by Consumer.mu; unanswered, in order
	limit     uint64       // guarded by Consumer.mu; the most credit to grant, from ConsumerOptions.Limit
	granted   uint64       // guarded by Consumer.mu
	received  uint64       // guarded by Consumer.mu; deliveries read from the stream
	taken     uint64       // guarded by Consumer.mu; deliveries passed to the application
	over      bool         // guarded by Consumer.mu; reading has ended
	writing   bool         // guarded by Consumer.mu; the writer has taken frames that it has not written yet
}

// attach makes o the current stream and grants credit on it, counted from the subscription's deliveries so far.
func (k *Consumer) attach(o *opened) {
	delivered := o.answer.Delivered
	a := &consumerStream{opened: o, received: delivered, taken: delivered, granted: max(o.answer.Limit, delivered)}
	lifetime, end := context.WithCancel(o.link.conn.Context())
	a.cancel = end
	a.origin = &origin{bodies: &o.link.bodies, ctx: lifetime, lost: func(err error) error { return k.bodyLost(a, err) }}
	k.mu.Lock()
	defer k.mu.Unlock()
	a.limit = math.MaxUint64
	if k.o.Limit > 0 {
		a.limit = delivered + k.o.Limit - k.handed
	}
	if k.closing {
		abandon(o.stream)
	}
	k.stream = a
	k.grantLocked(a)
}

// grantLocked raises the credit limit once half of the credit is used. It never lowers the limit, which an earlier
// consumer of the subscription may have set higher.
func (k *Consumer) grantLocked(a *consumerStream) {
	credit := uint64(k.o.Credit)
	want := min(a.taken+credit, a.limit)
	if want > a.granted && ((want-a.granted)*2 >= credit || want == a.limit) {
		a.granted = want
		a.buf = wire.Append(a.buf, &wire.Credit{Limit: want})
		k.writeNowLocked(a)
	}
}

// run serves the current stream and its replacements, until one ends for good.
func (k *Consumer) run() {
	for {
		a := k.stream
		cause := k.serve(a)
		if !k.detach(a, cause) {
			k.fail(cause)
			return
		}
		o, err := k.c.reopen(k.ctx, k.queue, k.o.Patience, a.link, cause, k.opening())
		if err != nil {
			k.fail(err)
			return
		}
		k.attach(o)
	}
}

// serve writes and reads until the stream ends, and returns the reason.
func (k *Consumer) serve(a *consumerStream) error {
	if a.channel != nil {
		a.channel.SetReceiver(func(data []byte) (int, bool) { return k.receiveNow(a, data) })
	}
	var writer sync.WaitGroup
	writer.Go(func() { k.write(a) })
	stop := context.AfterFunc(k.ctx, a.cancel)
	err := k.readFrames(a)
	stop()
	a.cancel()
	k.mu.Lock()
	a.over = true
	k.work.Broadcast()
	k.changed.Broadcast()
	k.mu.Unlock()
	abandon(a.stream)
	writer.Wait()
	a.finish()
	return err
}

// detach cleans up after a stream that ended with cause, and reports whether to reopen it. The queue redelivers the
// unsettled messages.
func (k *Consumer) detach(a *consumerStream, cause error) bool {
	if isStopping(cause) {
		k.c.retire(a.link)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closing || !k.resumesLocked(cause) {
		return false
	}
	k.stream = nil
	k.clearLocked()
	for _, s := range k.settling {
		k.staleLocked(s, &wire.Error{Code: wire.ConnectionLost, Detail: causeOf(cause)})
	}
	k.settling, k.held = nil, 0
	k.changed.Broadcast()
	return true
}

// resumesLocked reports whether ConsumerOptions.Patience allows a new stream after one that ended with cause.
func (k *Consumer) resumesLocked(cause error) bool {
	_, lost := errors.AsType[*LostError](cause)
	switch {
	case k.o.Patience < 0:
		return false
	case k.o.Subscription != "":
		return lost || isStopping(cause) || leaderLost(cause)
	}
	return leaderLost(cause) && (!k.cautious || k.held == 0 && len(k.settling) == 0)
}

func (k *Consumer) fail(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.err = err
	k.changed.Broadcast()
	k.cancel()
}

func (k *Consumer) write(a *consumerStream) {
	var spare []byte
	for {
		k.mu.Lock()
		a.writing = false
		for len(a.buf) == 0 && !k.closing && !a.over {
			k.work.Wait()
		}
		out := a.buf
		a.buf, a.writing = spare[:0], true
		k.mu.Unlock()
		if len(out) == 0 {
			_ = a.stream.Close() // an error means that the stream has ended already
			return
		}
		if _, err := a.stream.Write(out); err != nil {
			return // the reader sees the failure too
		}
		spare = out
	}
}

// readFrames handles the broker's frames until the stream ends.
func (k *Consumer) readFrames(a *consumerStream) error {
	for {
		f, err := a.reader.Next()
		if err != nil {
			return k.readEnded(a, err)
		}
		if err := k.handle(a, f); err != nil {
			return err
		}
	}
}

// handle handles one frame without waiting. A frame that ends the stream with an error changes nothing.
func (k *Consumer) handle(a *consumerStream, f wire.Frame) error {
	switch f := f.(type) {
	case *wire.Deliver:
		return k.deliver(a, f)
	case *wire.Settled:
		return k.settled(f)
	case *wire.Extended:
		return k.extended(a, f)
	case *wire.Policy:
		k.setPolicy(a, f)
		return nil
	case *wire.TimedOut:
		k.timedOut(f)
		return nil
	}
	return frameError(f, "on a consumer stream")
}

func (k *Consumer) readEnded(a *consumerStream, err error) error {
	k.mu.Lock()
	closing := k.closing
	k.mu.Unlock()
	switch {
	case closing:
		return ErrClosed
	case errors.Is(err, io.EOF):
		return a.link.lost(errors.New("the broker ended the stream"))
	}
	return a.link.lost(err)
}

func (k *Consumer) deliver(a *consumerStream, f *wire.Deliver) error {
	d, err := newDelivery(k.queue, f, a.origin)
	if err != nil {
		return err
	}
	d.consumer, d.stream = k, a
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closing {
		d.discard()
		return nil
	}
	if a.received == a.granted {
		d.discard()
		return protocolError("more deliveries than the credit allows")
	}
	a.received++
	k.ready = append(k.ready, d)
	k.changed.Broadcast()
	return nil
}

func (k *Consumer) settled(f *wire.Settled) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.Index(k.settling, settle{f.Offset, f.Attempt})
	if i < 0 {
		return protocolError("SETTLED for offset %d, which this consumer did not settle", f.Offset)
	}
	if f.Code != wire.OK {
		k.staleLocked(k.settling[i], &wire.Error{Code: f.Code})
	}
	if i > 0 {
		copy(k.settling[1:i+1], k.settling[:i])
	}
	if k.settling = k.settling[1:]; len(k.settling) == 0 {
		k.settling = nil
	}
	k.changed.Broadcast()
	return nil
}

// bodyLost returns the error for a body whose stream did not arrive.
func (k *Consumer) bodyLost(a *consumerStream, err error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closing {
		return ErrBodyGone
	}
	return a.link.lost(err)
}
