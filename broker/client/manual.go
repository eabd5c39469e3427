package client

import (
	"context"

	"weida/broker/wire"
)

// This file has the credit of a consumer with ConsumerOptions.Manual.

// manualCredit is the part of a consumerStream that only such a consumer uses. Its fields are guarded by Consumer.mu.
type manualCredit struct {
	asked   uint64 // the credit limit in force; a DRAIN lowers it to the deliveries so far
	drains  uint64 // DRAIN and CANCEL frames sent
	drained uint64 // their answers
	// unwantedUntil is a count of drained. The deliveries that arrive before it is reached are withdrawn.
	unwantedUntil uint64
	// loweringUntil is such a count too. The deliveries before it are kept, and the credit does not rise.
	loweringUntil uint64
	backlog       uint64 // the ready messages in the last answer, less the deliveries since

	syncs, synced uint64 // SYNC frames sent, and their answers
}

// Allow sets how many deliveries a consumer with ConsumerOptions.Manual gets in all, counted from its beginning. If
// total is lower than before, the messages that were fetched ahead return to the queue and use up no attempt.
func (k *Consumer) Allow(total uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.allowLocked(total)
}

func (k *Consumer) allowLocked(total uint64) {
	lowered := total < k.allowed
	k.allowed = total
	if lowered {
		k.keptUntil = 0
	}
	a := k.stream
	if a == nil {
		return
	}
	exceeds := a.manual.lowering() || max(a.manual.asked, a.received) > k.wantedLocked(a)
	if lowered && exceeds && !k.withdrawing {
		k.refuseUntakenLocked(a)
	}
	k.grantLocked(a, 0)
}

// Sync waits until the credit of the last Allow counts for every message that is published afterwards. It returns at
// once, or early, if the consumer has lost its stream; the next stream begins with that credit. It does nothing unless
// the consumer has a Priority or is a node's own. The error is ctx's, or the reason why the consumer ended.
func (k *Consumer) Sync(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.stream
	if a == nil || k.window == 0 {
		return k.err
	}
	m, lost := &a.manual, func() bool { return a.over || k.withdrawing }
	mayAsk := func() bool { return lost() || (!m.unwanted() && (!m.lowering() || k.wantedLocked(a) <= m.asked)) }
	if err := waitFor(ctx, k.changed, &k.err, mayAsk); err != nil || lost() {
		return err
	}
	if want := min(k.wantedLocked(a), a.limit); want > max(m.asked, a.received) { // a small step was saved for later
		k.askLocked(a, want)
	}
	m.syncs++
	sent := m.syncs
	a.buf = wire.Append(a.buf, &wire.Sync{})
	k.writeNowLocked(a)
	return waitFor(ctx, k.changed, &k.err, func() bool { return lost() || m.synced >= sent })
}

func (k *Consumer) synced(a *consumerStream) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if a.manual.synced == a.manual.syncs {
		return protocolError("SYNC without a request")
	}
	a.manual.synced++
	k.changed.Broadcast()
	return nil
}

// Pause is Allow(0), and waits until the messages that were fetched ahead have returned to the queue. Unlike after
// Withdraw, the consumer still counts as one, and an exclusive one keeps others out.
//
// Pause needs ConsumerOptions.Manual. Its errors are those of Withdraw.
func (k *Consumer) Pause(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.o.Manual {
		return outOfRange("Pause needs a consumer with manual credit")
	}
	k.allowed = 0
	var asked *consumerStream
	return waitFor(ctx, k.changed, &k.err, func() bool {
		a := k.stream
		switch {
		case a == nil || k.err != nil:
			return false
		case k.withdrawing:
			return a.withdrawn && len(k.settling) == 0
		case a != asked: // a stream that resumes may begin with credit
			asked = a
			k.refuseUntakenLocked(a)
		}
		return !a.manual.unwanted() && len(k.settling) == 0
	})
}

// refuseUntakenLocked takes back the credit, and withdraws all deliveries that the application has not taken.
func (k *Consumer) refuseUntakenLocked(a *consumerStream) {
	k.refuseFurtherLocked(a)
	for _, d := range k.ready {
		k.refuseLocked(a, d)
	}
	k.dropReadyLocked()
}

// refuseFurtherLocked takes back the credit. The deliveries that are on their way are withdrawn when they arrive.
func (k *Consumer) refuseFurtherLocked(a *consumerStream) {
	k.drainLocked(a)
	a.manual.unwantedUntil = a.manual.drains
}

// wantedLocked returns the credit limit that gives the application the deliveries that it has allowed.
func (k *Consumer) wantedLocked(a *consumerStream) uint64 {
	return a.taken + k.allowed - min(k.allowed, k.handed)
}

// grantAllowedLocked raises the credit limit to what the application has allowed. It saves a small step for later
// while the queue has much unused credit.
func (k *Consumer) grantAllowedLocked(a *consumerStream) {
	m, want := &a.manual, min(k.wantedLocked(a), a.limit)
	asked := max(m.asked, a.received)
	if want > asked && (want-asked)*4 >= asked-a.received && !k.withdrawing && !m.unwanted() && !m.lowering() {
		k.askLocked(a, want)
	}
}

func (m *manualCredit) unwanted() bool { return m.drained < m.unwantedUntil }
func (m *manualCredit) lowering() bool { return m.drained < m.loweringUntil }

func (k *Consumer) askLocked(a *consumerStream, limit uint64) {
	if k.cancelling {
		return
	}
	a.manual.asked, a.granted = limit, max(a.granted, limit)
	a.buf = wire.Append(a.buf, &wire.Credit{Limit: limit})
	k.writeNowLocked(a)
}

func (k *Consumer) drainLocked(a *consumerStream) { k.askForDrainedLocked(a, &wire.Drain{}) }

// askForDrainedLocked sends a DRAIN or a CANCEL.
func (k *Consumer) askForDrainedLocked(a *consumerStream, f wire.Frame) {
	a.manual.asked = 0
	a.manual.drains++
	a.buf = wire.Append(a.buf, f)
	k.writeNowLocked(a)
}

// refuseLocked withdraws a delivery that the application has not taken.
func (k *Consumer) refuseLocked(a *consumerStream, d *Delivery) {
	a.taken++
	k.fetchBeyondLocked(d)
	d.discard()
	k.withdrawOneLocked(d.wireID())
}

func (k *Consumer) drained(a *consumerStream, f *wire.Drained) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if a.manual.drained == a.manual.drains {
		return protocolError("DRAINED without a DRAIN")
	}
	a.manual.drained++
	a.manual.backlog = f.Ready
	if a.manual.drained == a.manual.loweringUntil {
		k.keptUntil = min(k.keptUntil, k.handed+uint64(len(k.ready)))
		k.askLocked(a, a.manual.asked) // an older leader has taken back all credit
	}
	k.grantLocked(a, 0)
	k.changed.Broadcast()
	if k.cancelling {
		k.wakeLocked()
	}
	return nil
}

// Pull takes one message if the queue has one for this consumer now, and otherwise returns nil. ready is the number of
// messages that remain ready. Read a large body before the next call. Close the consumer after an error.
//
// Pull needs ConsumerOptions.Manual, and replaces Allow and Deliveries. The errors are those of Deliveries and ctx's.
func (k *Consumer) Pull(ctx context.Context) (d *Delivery, ready uint64, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.o.Manual {
		return nil, 0, outOfRange("Pull needs a consumer with manual credit")
	}
	k.discardLocked()
	defer context.AfterFunc(ctx, k.wakeAll)()
	var asked *consumerStream
	for {
		switch a := k.stream; {
		case k.withdrawing:
			return nil, 0, ErrClosed
		case len(k.ready) > 0:
			if d := k.takeLocked(); d != nil {
				return d, d.behind, nil
			}
			continue
		case k.err != nil:
			return nil, 0, k.err
		case ctx.Err() != nil:
			return nil, 0, ctx.Err()
		case a == nil:
		case a != asked:
			asked = a
			k.drainLocked(a) // for the count, because the second answer waits behind a large body
			k.askLocked(a, a.received+1)
			k.drainLocked(a)
		case a.manual.drained == a.manual.drains:
			return nil, a.manual.backlog, nil
		}
		k.changed.Wait()
	}
}
