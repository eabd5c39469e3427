package exchange

import (
	"context"
	"time"

	"weida/internal/host/wait"
)

// A publisher may go on at another node while its last node keeps a confirmed copy. The later copy must not overtake
// that one. A target therefore asks each other node with a note for its queue when it has confirmed its oldest kept
// copy. No two nodes can wait for each other: a copy begins before it is confirmed, and no answer is too early.
//
// The asking node converts that time with a fresh reading of the other's clock. The result is late by at most the delay
// of a reply, which is less than a client needs to connect. The node catches up with the control log for the first copy
// of each connection, so that it knows every note. Ordering the copies by their notes would be simpler, but fails a
// publisher that moves to a node whose note is the older one.

const (
	// exactTurns is how often a target waits for other nodes before it takes turnSlack. Busy nodes would otherwise take
	// turns for each copy, until their notes are overdue.
	exactTurns = 256
	// turnSlack is how much later than a kept copy another may then begin, and still overtake it. That never applies to
	// a copy that was confirmed before the other's publisher began.
	turnSlack = 100 * time.Millisecond
	// askPauseMax limits the time between two questions.
	askPauseMax = 250 * time.Millisecond
	// cutOffWaitMax limits the wait of a node that cannot see the notes. It then has the queue's connection closed.
	cutOffWaitMax = 15 * time.Second
)

// turns is what a target knows about the kept copies of other nodes. Only target.run uses it.
type turns struct {
	clearUntil time.Time // no such copy was confirmed before this time
	taken      int       // the copies that have waited since the queue was last without notes of other nodes
	opened     time.Time // the notes that clearUntil rests on are no older
	cutOffAt   time.Time // since when the node cannot see the notes; or zero
	closed     bool      // the queue's connection was closed for that
}

// awaitTurn waits until no other node keeps a copy for the queue that it has confirmed before c began.
func (t *target) awaitTurn(ctx context.Context, c messageCopy) error {
	if !t.queue.isExclusive() || t.hasTurn(ctx, c) {
		return nil
	}
	began, held := time.Now(), false
	for {
		waited := time.Since(began)
		if waited >= overdueTime && !held {
			held = true
			defer t.router.keeper.hold(t.queue.uid)()
		}
		if !wait.Sleep(ctx, min(time.Millisecond+waited/4, askPauseMax)) {
			return ctx.Err()
		}
		if t.hasTurn(ctx, c) {
			t.turns.taken++
			return nil
		}
	}
}

// hasTurn reports whether a copy may be sent. A node that does not answer may have an earlier one.
func (t *target) hasTurn(ctx context.Context, c messageCopy) bool {
	if c.opened.After(t.turns.opened) { // its publisher may come from a node whose note is not known here yet
		if !t.router.follower.reach(c.opened) && t.router.o.OthersAreMajority() {
			return t.hasWaitedCutOff(ctx)
		}
		t.turns = turns{taken: t.turns.taken, opened: c.opened}
	}
	began := c.began
	if t.turns.taken >= exactTurns {
		began = began.Add(-min(turnSlack, began.Sub(c.opened)))
	}
	if began.Before(t.turns.clearUntil) {
		return true
	}
	until, keepers := time.Now(), t.router.o.OtherKeepers(t.queue.uid)
	if len(keepers) == 0 {
		t.turns.taken = 0
	}
	for _, node := range keepers {
		switch oldest, err := t.router.o.OldestKept(ctx, node, t.queue.uid); {
		case err != nil:
			return false
		case oldest.IsZero():
		case oldest.Before(began):
			return false
		case oldest.Before(until):
			until = oldest
		}
	}
	t.turns.clearUntil = until
	return true
}

// hasWaitedCutOff reports whether the order no longer matters, because the queue's connection is closed.
func (t *target) hasWaitedCutOff(ctx context.Context) bool {
	if t.turns.cutOffAt.IsZero() {
		t.turns.cutOffAt = time.Now()
	}
	if !t.turns.closed && time.Since(t.turns.cutOffAt) >= cutOffWaitMax {
		t.turns.closed = t.router.o.ReportMissed(ctx, t.queue.uid)
	}
	return t.turns.closed
}

// OldestKept returns when this node has confirmed the oldest copy that it keeps for the queue with a uid. The time is
// zero if it keeps none.
func (r *Router) OldestKept(uid uint64) time.Time {
	k := &r.keeper
	k.mu.Lock()
	defer k.mu.Unlock()
	if a := k.absent[uid]; a != nil && a.kept.Len() > 0 {
		return a.kept.Front().Value.(time.Time)
	}
	return time.Time{}
}

// hold makes the queue with a uid count as absent until the result is called. Its publishers then do not wait.
func (k *keeper) hold(uid uint64) (release func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held[uid]++
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.held[uid]--
		if k.held[uid] == 0 {
			delete(k.held, uid)
		}
	}
}
