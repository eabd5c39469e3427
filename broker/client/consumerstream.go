package client

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"sync"

	"weida/broker/endpoint/bodystream"
	"weida/broker/wire"
)

// consumerStream is one stream of a Consumer. Its counters count from the start of the subscription.
type consumerStream struct {
	*opened
	origin *origin // the source of large bodies; its ctx ends with the stream, or with Close
	cancel context.CancelFunc
	writer sync.WaitGroup

	// guarded by Consumer.mu
	buf       []byte // frames to write
	limit     uint64 // the most credit to grant, from ConsumerOptions.Limit
	granted   uint64
	received  uint64 // deliveries read from the stream
	taken     uint64 // deliveries passed to the application
	withdrawn bool   // the broker has taken back the credit
	over      bool   // reading has ended
	writing   bool   // the writer runs, or has ended the stream or failed
	manual    manualCredit
	fetch     fetchWindow
	seen      *wire.Redelivery // the notice for the next delivery, or nil

	knowsPolicy bool // a delivery was taken, which any POLICY has preceded
}

// attach makes o the current stream and grants credit on it, counted from the subscription's deliveries so far. last is
// the stream that ended with cause, or nil. attach returns false if the consumer must end instead.
func (k *Consumer) attach(o *opened, last *consumerStream, cause error) bool {
	delivered := o.answer.Delivered
	a := &consumerStream{opened: o, received: delivered, taken: delivered, granted: max(o.answer.Limit, delivered)}
	a.gather = func(b []byte) []byte { return append(b, a.buf...) }
	a.manual.asked, a.fetch = a.granted, fetchWindow{limit: k.window, size: k.window}
	k.mu.Lock()
	defer k.mu.Unlock()
	var inHand uint64
	if k.current != nil && k.strictLocked() {
		inHand = 1
	}
	if last != nil && !k.resumeLocked(a, last, cause) {
		_ = o.stream.Close() // ends the subscription; an error means that the stream has ended already
		o.finish()
		return false
	}
	lifetime, end := context.WithCancel(o.link.conn.Context())
	a.cancel = end
	a.origin = &origin{bodies: &o.link.bodies, ctx: lifetime, lost: func(err error) error { return k.bodyLost(a, err) }}
	a.limit = math.MaxUint64
	if k.o.Limit > 0 {
		a.limit = delivered + k.o.Limit - k.handed
	}
	if k.ending {
		abandon(o.stream)
	}
	if a.channel != nil {
		a.channel.SetReceiver(func(data []byte) (int, bool) { return k.receiveNow(a, data) })
	}
	if stream, ok := o.stream.(bodystream.Pollable); ok {
		stream.SetNonblocking()
	}
	k.stream = a
	k.policy = wire.Policy{}
	k.reconcileLocked(a)
	k.restoreCreditLocked(a)
	if k.withdrawing {
		k.withdrawLocked(a)
	} else if k.cancelling {
		k.askForDrainedLocked(a, k.cancelFrame)
	}
	k.grantLocked(a, inHand)
	k.startWriterLocked(a)
	k.wakeLocked()
	return true
}

// grantLocked raises the credit limit once half of the credit is used. It never lowers the limit, which an earlier
// consumer of the subscription may have set higher. inHand is how many of the taken deliveries still use credit.
func (k *Consumer) grantLocked(a *consumerStream, inHand uint64) {
	if k.o.Manual {
		k.grantAllowedLocked(a)
		return
	}
	credit := k.credit
	if k.o.TimedCredit > 0 && (k.policy.AckTimeout > 0 || !a.knowsPolicy) {
		credit = uint64(k.o.TimedCredit)
	}
	want := min(a.taken+credit-inHand, a.limit)
	if want > a.granted && ((want-a.granted)*2 >= credit || want == a.limit) && !k.withdrawing {
		a.granted = want
		a.buf = wire.Append(a.buf, &wire.Credit{Limit: want})
		k.writeNowLocked(a)
	}
}

// run reads the current stream and its replacements, until one ends for good. While a stream in memory has nothing to
// read, run returns, and the stream calls it again.
func (k *Consumer) run() {
	for {
		a := k.stream
		cause := k.readFrames(a)
		if cause == nil {
			bodystream.AfterReadable(a.frames, k.run)
			return
		}
		k.endStream(a)
		if err := k.replace(a, cause); err != nil {
			k.fail(err)
			k.ended.Done()
			return
		}
	}
}

// replace opens the next stream after one that has ended with cause.
func (k *Consumer) replace(last *consumerStream, cause error) error {
	if !k.detach(last, cause) {
		return cause
	}
	o, err := k.c.reopen(k.ctx, k.queue, k.o.Patience, last.link, cause, k.opening())
	if err == nil && !k.attach(o, last, cause) {
		return cause
	}
	return err
}

// endStream releases a stream whose reading has ended.
func (k *Consumer) endStream(a *consumerStream) {
	a.cancel()
	k.mu.Lock()
	a.over = true
	k.changed.Broadcast()
	k.mu.Unlock()
	abandon(a.stream)
	a.writer.Wait()
	a.finish()
}

func (k *Consumer) fail(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.err = err
	k.wakeLocked()
	k.cancel()
}

// startWriterLocked starts a goroutine if there is something to write. An idle consumer has none.
func (k *Consumer) startWriterLocked(a *consumerStream) {
	if !a.writing && !a.over && (len(a.buf) > 0 || k.ending) {
		a.writing = true
		a.writer.Go(func() { k.write(a) })
	}
}

// write writes until no frame is left. It then ends the stream if the consumer is ending.
func (k *Consumer) write(a *consumerStream) {
	for {
		k.mu.Lock()
		out, ending := a.buf, k.ending
		a.buf, a.writing = nil, len(out) > 0 || ending
		k.mu.Unlock()
		if len(out) == 0 {
			if ending {
				_ = a.stream.Close() // an error means that the stream has ended already
			}
			return
		}
		if _, err := a.stream.Write(out); err != nil {
			return // the reader sees the failure too
		}
	}
}

// readFrames handles the broker's frames, and returns why the stream has ended. It returns nil if a read would block.
func (k *Consumer) readFrames(a *consumerStream) error {
	for {
		f, err := a.reader.Next()
		if errors.Is(err, bodystream.ErrWouldBlock) {
			return nil
		}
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
		return k.extended(f)
	case *wire.Policy:
		k.setPolicy(f)
		return nil
	case *wire.CreditWithdrawn:
		k.creditWithdrawn(a)
		return nil
	case *wire.Drained:
		return k.drained(a, f)
	case *wire.Sync:
		return k.synced(a)
	case *wire.Redelivery:
		k.noteRedelivery(a, *f)
		return nil
	case *wire.TimedOut:
		k.timedOut(f)
		return nil
	}
	return frameError(f, "on a consumer stream")
}

func (k *Consumer) readEnded(a *consumerStream, err error) error {
	k.mu.Lock()
	ending := k.ending
	k.mu.Unlock()
	switch {
	case ending:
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
	d.consumer, d.stream, d.size = k, a, f.Size()
	if d.large != nil {
		d.verified.resume = func(n int64, cause error) *largeBody { return k.continueBody(d, n, cause) }
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	d.epoch = k.epoch
	d.seen = a.seen != nil && a.seen.Offset == d.Offset
	a.seen = nil
	if k.ending {
		d.discard()
		return nil
	}
	if a.received == a.granted {
		d.discard()
		return protocolError("more deliveries than the credit allows")
	}
	a.received++
	if k.withdrawing || a.manual.unwanted() {
		k.refuseLocked(a, d)
		return nil
	}
	if k.o.Gate != nil && !k.o.Gate.Keep(d) {
		k.allowed = min(k.allowed, k.handed+uint64(len(k.ready)))
		k.refuseFurtherLocked(a)
		k.refuseLocked(a, d)
		return nil
	}
	a.manual.backlog = max(a.manual.backlog, 1) - 1
	d.behind = a.manual.backlog
	k.ready = append(k.ready, d)
	k.wakeLocked()
	return nil
}

func (k *Consumer) noteRedelivery(a *consumerStream, f wire.Redelivery) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a.seen = &f
}

func (k *Consumer) settled(f *wire.Settled) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.IndexFunc(k.settling, func(s pendingSettle) bool { return s.id() == settle{f.Offset, f.Attempt} })
	if i < 0 {
		return protocolError("SETTLED for offset %d, which this consumer did not settle", f.Offset)
	}
	switch s := &k.settling[i]; {
	case s.Verb == wire.Withdraw: // if it had no effect, the delivery has timed out
	case f.Code == wire.StaleSettle && s.repeat, // the queue knows no repeat once another consumer has the subscription
		f.Code == wire.OK && s.doubtful:
		k.staleLocked(s.id(), &wire.Error{Code: wire.ConnectionLost, Detail: "The first answer to the settle was lost"})
	case f.Code != wire.OK:
		k.staleLocked(s.id(), &wire.Error{Code: f.Code})
	case s.ended:
		k.staleLocked(s.id(), &wire.Error{Code: wire.StaleSettle})
	}
	if f.Code != wire.StoreFailed {
		k.mayRevert = false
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
