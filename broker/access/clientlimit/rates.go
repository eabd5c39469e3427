package clientlimit

import (
	"container/list"
	"context"
	"time"

	"weida/internal/host/wait"
)

// pauseMin is the shortest wait. The messages that may pass after it share a write of their queue's log. With a shorter
// one, a slowed fan-out costs a round of replication for nearly every copy.
const pauseMin = 200 * time.Millisecond

// Cost is what publishes count against the rates.
type Cost struct{ Messages, Bytes int64 }

// Message returns the cost of one message whose body and headers have a size.
func Message(size int64) Cost { return Cost{1, size} }

// Times returns n times the cost.
func (c Cost) Times(n int) Cost { return Cost{c.Messages * int64(n), c.Bytes * int64(n)} }

// Plus returns the sum of two costs.
func (c Cost) Plus(other Cost) Cost { return Cost{c.Messages + other.Messages, c.Bytes + other.Bytes} }

// waiters are the publishes that wait, in order of arrival. Only the first watches the buckets.
type waiters struct {
	list list.List // of chan struct{}, which wakes the publish
	cost Cost      // of all
}

func (w *waiters) add(c Cost) (_ *list.Element, wake <-chan struct{}) {
	signal := make(chan struct{}, 1)
	w.cost = w.cost.Plus(c)
	return w.list.PushBack(signal), signal
}

func (w *waiters) remove(e *list.Element, c Cost) {
	w.cost = w.cost.Plus(c.Times(-1))
	w.list.Remove(e)
	w.wakeFirst()
}

func (w *waiters) wakeFirst() {
	if first := w.list.Front(); first != nil {
		signal, _ := first.Value.(chan struct{}) // the list holds nothing else
		wait.Notify(signal)
	}
}

// Limited reports whether the client has any limit. Otherwise its publishes need not be counted.
func (a *Account) Limited() bool { return a != nil && a.limited.Load() }

// TryPublish counts a cost if that needs no wait, and reports whether it did.
func (a *Account) TryPublish(c Cost) bool {
	if !a.Limited() {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if delay, _ := a.delayLocked(now, Cost{}, c); delay > 0 || a.waiters.list.Len() > 0 {
		return false
	}
	a.takeLocked(now, c)
	return true
}

// Publish waits until the rates allow a cost, and counts it. Waits end in the order in which they began. If ctx ends
// first, Publish counts nothing and returns the error of ctx.
func (a *Account) Publish(ctx context.Context, c Cost) error {
	if !a.Limited() {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.publishLocked(ctx, c)
}

// PublishWithin is Publish that returns a *Refusal instead of waiting longer than patience. It does so at once if it
// can foresee that.
func (a *Account) PublishWithin(ctx context.Context, c Cost, patience time.Duration) error {
	if !a.Limited() {
		return nil
	}
	patient, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	a.mu.Lock()
	defer a.mu.Unlock()
	delay, cause := a.delayLocked(time.Now(), a.waiters.cost, c)
	if delay <= patience {
		err := a.publishLocked(patient, c)
		if err == nil || ctx.Err() != nil {
			return err
		}
		_, cause = a.delayLocked(time.Now(), a.waiters.cost, c)
	}
	a.refusedPublishes++
	return &cause
}

// ChargeCopies counts the copies of a routed message, except for the one that has passed the rates. It does not wait,
// but delays all publishes that have not passed yet.
func (a *Account) ChargeCopies(each Cost, copies int) {
	if !a.Limited() || copies <= 1 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.takeLocked(time.Now(), each.Times(copies-1))
}

func (a *Account) takeLocked(now time.Time, c Cost) {
	a.messages.take(now, c.Messages)
	a.bytes.take(now, c.Bytes)
	a.published.add(now, c)
}

// delayLocked returns how long a cost must wait behind others, and the limit that causes this.
func (a *Account) delayLocked(now time.Time, ahead, c Cost) (time.Duration, Refusal) {
	forMessages, forBytes := a.messages.delay(now, ahead.Messages, c.Messages), a.bytes.delay(now, ahead.Bytes, c.Bytes)
	if forBytes > forMessages || a.limits.MessagesPerSecond == 0 {
		return forBytes, Refusal{a.client, "bytesPerSecond", a.limits.BytesPerSecond}
	}
	return forMessages, Refusal{a.client, "messagesPerSecond", a.limits.MessagesPerSecond}
}

func (a *Account) publishLocked(ctx context.Context, c Cost) error {
	err := a.awaitLocked(ctx, &a.waiters, c, func(now time.Time) time.Duration {
		delay, _ := a.delayLocked(now, Cost{}, c)
		return delay
	})
	if err == nil {
		a.takeLocked(time.Now(), c)
	}
	return err
}

// awaitLocked joins some waiters, and returns once it is the first and has no delay. It unlocks mu while it waits.
func (a *Account) awaitLocked(ctx context.Context, w *waiters, c Cost, delayAt func(time.Time) time.Duration) error {
	place, wake := w.add(c)
	defer w.remove(place, c)
	for ctx.Err() == nil {
		now := time.Now()
		var due <-chan time.Time
		first := w.list.Front() == place
		if first {
			delay := delayAt(now)
			if delay == 0 {
				return nil
			}
			due = time.After(min(max(delay, pauseMin), time.Second)) // a long wait shows in slowed before its end
		}
		a.mu.Unlock()
		select {
		case <-due:
		case <-wake:
		case <-ctx.Done():
		}
		a.mu.Lock()
		if first {
			a.slowed += time.Since(now)
		}
	}
	return ctx.Err()
}
