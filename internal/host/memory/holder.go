package memory

import (
	"cmp"
	"context"
	"math"
	"sync/atomic"
	"time"
)

// Holder counts what one connection, stream or request has of a pool. Its user releases all that it has taken or added.
// A nil Holder has no limit. All methods may be called from any goroutine.
type Holder struct {
	pool    *Pool
	held    atomic.Int64
	waiting atomic.Int64 // its waiters in the pool
}

// NewHolder returns a holder that has nothing.
func (p *Pool) NewHolder() *Holder {
	if p == nil {
		return nil
	}
	return &Holder{pool: p}
}

// Held returns the bytes that the holder has.
func (h *Holder) Held() int64 {
	if h == nil {
		return 0
	}
	return h.held.Load()
}

// Room returns how many more bytes the holder could take now for further messages. It is negative if the holder has
// more than its share.
func (h *Holder) Room() int64 {
	if h == nil {
		return math.MaxInt64
	}
	return h.pool.share(h) - h.held.Load()
}

// hasNoOther reports whether the holder has next to nothing beside its unfinished bytes.
func (h *Holder) hasNoOther(unfinished int64) bool { return h.held.Load()-unfinished <= OwnBytes }

// fits reports whether one of the pool's first three rules allows n more bytes.
func (h *Holder) fits(n, unfinished int64) bool {
	return n <= h.Room() ||
		h.hasNoOther(unfinished) && unfinished+n <= SmallMax && h.pool.usedFor(h)+n <= h.pool.limit
}

// TryTake takes n bytes if that needs neither a wait nor the overdraft.
func (h *Holder) TryTake(n int64) bool {
	if h != nil && !h.fits(n, 0) {
		h.pool.noteDenial()
		return false
	}
	h.Add(n)
	return true
}

// Take waits until the holder may have n more bytes, and takes them. It fails only if ctx ends. unfinished is the part
// of the holder's bytes that it cannot release before it gets more. With n = 0, Take waits until the holder has no more
// than its share.
func (h *Holder) Take(ctx context.Context, n, unfinished int64) error {
	if h == nil || h.fits(n, unfinished) {
		h.Add(n)
		return nil
	}
	w := h.wait(n, unfinished)
	select {
	case <-w.granted:
	case <-ctx.Done():
		if h.pool.cancel(w) {
			return ctx.Err()
		}
	}
	return nil
}

// TakeInTurn is h.Take that also fails once no holder has got the overdraft for TurnStall. A wait therefore lasts
// for as long as the holders before it move on.
func TakeInTurn(ctx context.Context, h *Holder, n, unfinished int64) error {
	if h == nil || h.fits(n, unfinished) {
		h.Add(n)
		return nil
	}
	w := h.wait(n, unfinished)
	for {
		turns := h.pool.turns.Load()
		select {
		case <-w.granted:
			return nil
		case <-ctx.Done():
		case <-time.After(TurnStall):
			if h.pool.turns.Load() != turns {
				continue
			}
		}
		if h.pool.cancel(w) {
			return cmp.Or(ctx.Err(), context.DeadlineExceeded)
		}
		return nil
	}
}

func (h *Holder) wait(n, unfinished int64) *waiter {
	h.pool.noteDenial()
	w := &waiter{holder: h, n: n, unfinished: unfinished, granted: make(chan struct{})}
	h.pool.enqueue(w)
	return w
}

// Add counts n bytes that are in memory already, whatever the limit.
func (h *Holder) Add(n int64) {
	if h != nil {
		h.held.Add(n)
		h.pool.used.Add(n)
	}
}

// Release gives back n bytes. It does not wait.
func (h *Holder) Release(n int64) {
	if h == nil || n == 0 {
		return
	}
	p := h.pool
	h.Add(-n)
	if h.waiting.Load() > 0 || p.overdraft.Load() == h {
		p.review(h)
	}
	if p.waiting.Load() > 0 {
		p.reviewSoon()
	}
}
