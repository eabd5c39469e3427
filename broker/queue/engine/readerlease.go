package engine

import (
	"context"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// A lease holds a name for a reader that has no stream. Each renewal is an entry of the log, so a deposed leader renews
// nothing. A new leader keeps the name for a whole ReaderLeaseTime.

// ReaderLeaseTime is how long a lease lasts after its last renewal.
const ReaderLeaseTime = 10 * time.Second

// leaseBit marks the token of a lease. No frame can carry such a token.
const leaseBit = 1 << 63

// closedLease takes the place of a closed lease's token in the log, so that a new leader also waits for its end.
const closedLease = leaseBit

func isLease(token uint64) bool { return token&leaseBit != 0 }

// LeaseName takes or renews a lease on a name, and applies a ReaderCommand under it. Only queue.ReaderClaim takes a
// name that the lease has not had last. held is false if nothing was done, because the lease does not get the name.
// The error is wire.Unsubscribed after CloseReader. who.End is not used.
func (q *Queue) LeaseName(ctx context.Context, t *LeaderTerm, who NameHolder, c queue.Command) (
	e queue.Effect, held bool, refused *wire.Error,
) {
	who.Token |= leaseBit
	names, name := &t.readerNames, c.Reader.Name
	if names.isClosed(name, who.Token) {
		return e, false, &wire.Error{Code: wire.Unsubscribed, Detail: "An operator has closed the reader"}
	}
	if c.Reader.Action != queue.ReaderClaim && q.lastHolder(name) != who.Token {
		return e, false, nil
	}
	h := newNameHold(who)
	h.turn <- struct{}{}
	taken, holder := names.take(name, h, q.reservedFor(t, name, who.Token) > 0)
	if !taken {
		if holder == nil || holder.Token != who.Token {
			return e, false, nil
		}
		h = holder
		begun := h.beginTurn(ctx)
		if !begun {
			return e, false, nil
		}
		h.stopTimer()
	}
	defer h.endTurn()
	h.expires = q.o.Clock.Now().Add(ReaderLeaseTime)
	h.stopTimer = q.o.Clock.AfterFunc(ReaderLeaseTime, func() { q.expireLease(t, name, h) })
	c.Reader.Holder = who.Token
	e, refused = q.askInTerm(ctx, t, c)
	if refused == nil {
		refused = ReaderRefusal(e)
	}
	return e, true, refused
}

func (q *Queue) expireLease(t *LeaderTerm, name string, h *nameHold) {
	begun := h.beginTurn(t.Context())
	if !begun {
		return
	}
	defer h.endTurn()
	if !q.o.Clock.Now().Before(h.expires) {
		_ = q.endHold(t.Context(), t, name, h) // after a failure, the next leader waits for the lease once more
	}
}

// ReleaseName ends the lease with a token, if it has a name.
func (q *Queue) ReleaseName(ctx context.Context, t *LeaderTerm, name string, token uint64) *wire.Error {
	h := t.readerNames.holder(name)
	if h == nil || h.Token != token|leaseBit {
		return nil
	}
	begun := h.beginTurn(ctx)
	if !begun {
		return nil
	}
	defer h.endTurn()
	h.stopTimer()
	return q.endHold(ctx, t, name, h)
}
