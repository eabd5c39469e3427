package client

import (
	"context"
	"errors"
	"maps"
	"slices"

	"weida/broker/wire"
)

// This file carries a Consumer's deliveries and settles from one stream to the next, and withdraws the deliveries that
// the application has not taken.

// detach cleans up after a stream that ended with cause, and reports whether to reopen it.
func (k *Consumer) detach(a *consumerStream, cause error) bool {
	if isStopping(cause) {
		k.c.leave(a.link)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ending || k.token == 0 || !interrupted(cause) {
		return false
	}
	k.stream = nil
	k.dropReadyLocked()
	k.settling = slices.DeleteFunc(k.settling, func(s pendingSettle) bool { return !s.outlivesStream() })
	for i := range k.settling {
		k.settling[i].repeat = true
	}
	k.changed.Broadcast()
	return true
}

// interrupted reports whether a stream ended with its connection, its node or its leader.
func interrupted(cause error) bool {
	_, lost := errors.AsType[*LostError](cause)
	return lost || isStopping(cause) || leaderLost(cause)
}

// openSet has the deliveries that a subscription lists as open. It is empty unless the subscription was resumed.
type openSet map[wire.DeliveryID]bool

func newOpenSet(list []wire.DeliveryID) openSet {
	open := make(openSet, len(list))
	for _, id := range list {
		open[id] = true
	}
	return open
}

// lacks also compares the term, because a power cut can give an offset to another message.
func (o openSet) lacks(id settle, term uint64) bool {
	return !o[wire.DeliveryID{Offset: id.offset, Attempt: id.attempt, Term: term}]
}

// mayKeepOnlyLocked reports whether the consumer may go on with only the open deliveries. The application could get the
// messages of the others twice.
func (k *Consumer) mayKeepOnlyLocked(open openSet) bool {
	if k.o.Subscription != "" || !k.cautious {
		return true
	}
	for id, h := range k.held {
		if open.lacks(id, h.term) {
			return false
		}
	}
	return !slices.ContainsFunc(k.settling, func(s pendingSettle) bool { return open.lacks(s.id(), s.Term) })
}

// keepOnlyLocked gives up the deliveries that the application has taken, except for the open ones. The queue delivers
// them again. An open one must stay, because reconcileLocked would withdraw it as unseen.
func (k *Consumer) keepOnlyLocked(open openSet, cause error) {
	k.epoch++
	maps.DeleteFunc(k.held, func(id settle, h heldDelivery) bool { return open.lacks(id, h.term) })
	if k.current != nil && k.lostLocked(k.current) {
		k.discardLocked()
	}
	lost := func(s pendingSettle) bool { return open.lacks(s.id(), s.Term) }
	for _, s := range k.settling {
		if lost(s) {
			k.staleLocked(s.id(), &wire.Error{Code: wire.ConnectionLost, Detail: causeOf(cause)})
		}
	}
	k.settling = slices.DeleteFunc(k.settling, lost)
	k.extending = slices.DeleteFunc(k.extending, func(x *extension) bool {
		return open.lacks(settle{x.frame.Offset, x.frame.Attempt}, x.frame.Term)
	})
}

// resumeLocked continues on a what the stream last began, which ended with cause. It returns false if deliveries
// were lost and the application must learn of that.
func (k *Consumer) resumeLocked(a, last *consumerStream, cause error) bool {
	// A queue with one replica delivers before it flushes, so a power cut can take back deliveries.
	kept := a.subscribed.Resumed && a.received >= last.received
	if !kept {
		open := newOpenSet(a.subscribed.Open)
		if !k.mayKeepOnlyLocked(open) {
			return false
		}
		k.keepOnlyLocked(open, cause)
	}
	if !kept || a.received == 0 { // without a delivery, a missed start looks like a resume
		k.mayRevert = a.answer.Offer.Replicas <= 1
	}
	for _, x := range k.extending {
		a.buf = wire.Append(a.buf, &x.frame)
	}
	for i := range k.settling {
		a.buf = wire.Append(a.buf, &k.settling[i].Settle)
	}
	if k.own.DelaysLonger && len(k.settling) > 0 { // Flush may be waiting, so the leader must not hold them again
		a.buf = wire.Append(a.buf, &wire.Credit{})
	}
	return true
}

// reconcileLocked compares the deliveries that a resumed subscription has open with those that the application has.
// The ones that the application has not seen are delivered again with the same attempt.
func (k *Consumer) reconcileLocked(a *consumerStream) {
	seen := make(map[settle]bool, len(k.held)+len(k.settling)) // true if it is open
	for id := range k.held {
		seen[id] = false
	}
	for _, s := range k.settling {
		seen[s.id()] = false
	}
	var unseen []wire.DeliveryID
	for _, d := range a.subscribed.Open {
		id := settle{d.Offset, d.Attempt}
		if _, ok := seen[id]; ok {
			seen[id] = true
		} else {
			unseen = append(unseen, d)
		}
	}
	for i := range k.settling {
		if s := &k.settling[i]; k.mayRevert && !seen[s.id()] {
			s.doubtful = true
		}
	}
	k.recoverUnseenLocked(a, unseen)
	a.subscribed.Open = nil
	for id, open := range seen {
		if !open {
			k.timeOutLocked(id)
		}
	}
}

// Withdraw stops the deliveries. It returns the messages that were fetched ahead to the queue, where they use up no
// attempt, and waits until the broker has done that. Deliveries then ends. The deliveries that the application has
// taken stay open until it settles them or calls Close.
//
// Close withdraws too, so Withdraw is for an application that needs time to finish its work. The error is ctx's, or the
// reason why the consumer ended.
func (k *Consumer) Withdraw(ctx context.Context) error {
	k.beginWithdraw()
	k.mu.Lock()
	defer k.mu.Unlock()
	return waitFor(ctx, k.changed, &k.err, func() bool {
		a := k.stream
		return a != nil && a.withdrawn && len(k.settling) == 0
	})
}

// beginWithdraw is Withdraw without the wait.
func (k *Consumer) beginWithdraw() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.withdrawing && k.stream != nil {
		k.withdrawLocked(k.stream)
	}
	k.withdrawing = true
	k.wakeLocked()
}

// withdrawLocked takes back the credit of a stream, and withdraws the deliveries that wait in ready.
func (k *Consumer) withdrawLocked(a *consumerStream) {
	a.buf = wire.Append(a.buf, &wire.WithdrawCredit{})
	k.writeNowLocked(a)
	for _, d := range k.ready {
		k.withdrawOneLocked(d.wireID())
	}
	k.dropReadyLocked()
}

func (k *Consumer) withdrawOneLocked(d wire.DeliveryID) {
	f := wire.Settle{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term, Verb: wire.Withdraw}
	k.sendSettleLocked(pendingSettle{Settle: f})
}

func (k *Consumer) creditWithdrawn(a *consumerStream) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a.withdrawn = true
	k.changed.Broadcast()
}
