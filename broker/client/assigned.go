package client

import (
	"math"
	"slices"

	"weida/broker/wire"
)

// This file lets a consumer with a paced stream get the messages that are assigned to it, where it would otherwise
// withdraw them.

// Cancel stops the queue from assigning messages to the consumer, and does not wait. Deliveries yields those that are
// assigned, and then ends. Cancel needs ConsumerOptions.Manual, and a consumer that has a Priority or is a node's own.
// For any other, it does nothing and returns false.
func (k *Consumer) Cancel() bool { return k.endAssignments(&wire.Cancel{}) }

func (k gated) Finish() bool { return k.endAssignments(&wire.Finish{}) }

// endAssignments sends a CANCEL or a FINISH, unless it has sent one before.
func (k *Consumer) endAssignments(f wire.Frame) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.window == 0 || !k.o.Manual {
		return false
	}
	if k.cancelling {
		return true
	}
	k.cancelling, k.cancelFrame = true, f
	if !k.withdrawing && k.stream != nil {
		k.askForDrainedLocked(k.stream, f)
	}
	return true
}

// cancelledLocked reports whether the last delivery before a Cancel has arrived.
func (k *Consumer) cancelledLocked() bool {
	return k.cancelling && k.stream != nil && k.stream.manual.drained == k.stream.manual.drains
}

// AllowKeeping sends the lower CREDIT and then a DRAIN. A CREDIT of 0 has another meaning, so that limit keeps nothing.
func (k gated) AllowKeeping(total uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if total >= k.allowed || total == 0 || k.window == 0 || k.withdrawing {
		k.allowLocked(total)
		return
	}
	k.allowed = total
	a := k.stream
	if a != nil && a.manual.asked <= k.wantedLocked(a) {
		k.keptUntil = max(k.keptUntil, k.handed+uint64(len(k.ready)))
		return
	}
	k.keptUntil = math.MaxUint64
	if a == nil {
		return
	}
	a.buf = wire.Append(a.buf, &wire.Credit{Limit: k.wantedLocked(a)})
	k.drainLocked(a)
	a.manual.asked = k.wantedLocked(a)
	a.manual.loweringUntil = a.manual.drains
}

func (k gated) Kept() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.handed <= k.keptUntil
}

// restoreCreditLocked puts the credit that the last stream had before the requeues that a new one repeats. The queue
// would otherwise drop those messages. Their own credit follows them, so that no later message overtakes them.
func (k *Consumer) restoreCreditLocked(a *consumerStream) {
	first := slices.IndexFunc(k.settling, func(s pendingSettle) bool { return s.Verb == wire.Release })
	if first < 0 || k.o.Gate == nil || !k.o.Gate.DropsReturned() || k.withdrawing || k.cancelling ||
		slices.ContainsFunc(k.settling, func(s pendingSettle) bool { return s.Verb == wire.Withdraw }) {
		return
	}
	wanted, later := k.wantedLocked(a), uint64(len(k.settling)-first)
	if wanted > a.granted+later {
		a.buf = append(wire.Append(nil, &wire.Credit{Limit: wanted - later}), a.buf...)
		k.askLocked(a, wanted)
	}
}

// recoverUnseenLocked gets the open deliveries that the last stream has lost. It withdraws them, unless the queue might
// then drop them.
func (k *Consumer) recoverUnseenLocked(a *consumerStream, unseen []wire.DeliveryID) {
	n := uint64(len(unseen))
	wanted := !k.withdrawing && k.handed+n <= max(k.allowed, k.keptUntil)
	k.keptUntil = min(k.keptUntil, k.handed+n)
	if k.window == 0 || k.o.Gate == nil || !k.o.Gate.DropsReturned() || !wanted {
		for _, d := range unseen {
			k.withdrawOneLocked(d)
		}
		return
	}
	a.received -= n
	a.taken -= n
	for some := range slices.Chunk(unseen, wire.SubscribedMax) {
		a.buf = wire.Append(a.buf, &wire.Resend{Open: some})
	}
}
