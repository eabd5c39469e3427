package memory

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// OwnBytes is what each holder may have, whatever the others hold.
	OwnBytes = 32 << 10
	// SmallMax is the size up to which a holder's only message may use the last quarter of a pool.
	SmallMax = 256 << 10
	// TurnStall is how long a publish waits for memory while the holders do not take turns.
	TurnStall = 30 * time.Second
	// fullFor is how long a pool counts as full after it has denied a request.
	fullFor = 5 * time.Second
	// reviewDelay is how long after a release the waiters of other holders are looked at. One review serves many releases.
	reviewDelay = 2 * time.Millisecond
)

// Pool shares a number of bytes among holders. A holder gets more bytes if one of these rules allows it:
//
//  1. It then has at most OwnBytes.
//  2. It then has at most half of what is free of the pool's first three quarters. As the pool fills, the largest
//     holder is therefore the first to wait, and it leaves space for smaller ones.
//  3. The bytes are for its only message, which is at most SmallMax and fits into the pool.
//  4. The bytes are for its only message, and it has the overdraft. One holder at a time has that, in the order of
//     their waits. So every message gets through, and holders of unfinished messages never wait for each other.
//
// The first three rules take no lock. Concurrent requests can therefore exceed a limit by one request each.
//
// A nil Pool has no limit. All methods may be called from any goroutine.
type Pool struct {
	limit     int64
	used      atomic.Int64
	waiting   atomic.Int64 // the length of waiters
	overdraft atomic.Pointer[Holder]
	turns     atomic.Uint64 // how often the overdraft has passed to another holder
	reviewDue atomic.Bool
	waits     atomic.Uint64
	deniedAt  atomic.Pointer[time.Time]

	mu      sync.Mutex // also held to change overdraft
	waiters []*waiter  // guarded by mu; the oldest first
}

// waiter is a call of Holder.Take that waits.
type waiter struct {
	holder        *Holder
	n, unfinished int64
	granted       chan struct{}
}

// NewPool returns an empty pool of limit bytes.
func NewPool(limit int64) *Pool { return &Pool{limit: limit} }

// Stats describes a pool.
type Stats struct {
	Limit, Used int64  // bytes
	Waiting     int    // the requests that wait now
	Waits       uint64 // the requests that have had to wait
	Full        bool   // a request waits, or one was denied just now
}

// Stats returns the pool's present state.
func (p *Pool) Stats() Stats {
	s := Stats{Limit: p.limit, Used: p.used.Load(), Waiting: int(p.waiting.Load()), Waits: p.waits.Load()}
	denied := p.deniedAt.Load()
	s.Full = s.Waiting > 0 || denied != nil && time.Since(*denied) < fullFor
	return s
}

// Tight reports whether more than half of the pool is in use. Holders should then give back what they can.
func (p *Pool) Tight() bool { return p != nil && p.used.Load() > p.limit/2 }

// Starved returns the bytes for which those holders wait that have no other message.
func (p *Pool) Starved() (n int64) {
	if p == nil || p.waiting.Load() == 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.waiters {
		if w.holder.hasNoOther(w.unfinished) {
			n += w.n
		}
	}
	return n
}

// usedFor returns the bytes in use that count against a holder. Another holder's overdraft does not, because it would
// take the space that the rules leave for small holders.
func (p *Pool) usedFor(h *Holder) int64 {
	if other := p.overdraft.Load(); other != nil && other != h {
		return p.used.Load() - other.held.Load()
	}
	return p.used.Load()
}

// share returns what a holder may have by the first two rules.
func (p *Pool) share(h *Holder) int64 { return max((p.limit-p.limit/4-p.usedFor(h))/2, OwnBytes) }

func (p *Pool) noteDenial() { p.deniedAt.Store(new(time.Now())) }

// enqueue adds a waiter, and grants its request if it can.
func (p *Pool) enqueue(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// The waiter is counted before it is tried, so a concurrent release either sees it or is seen by it.
	p.waiting.Add(1)
	w.holder.waiting.Add(1)
	if !p.grantLocked(w) {
		p.waiters = append(p.waiters, w)
		p.waits.Add(1)
	}
}

// cancel removes a waiter. It returns false if the request was granted before.
func (p *Pool) cancel(w *waiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.waiters, w)
	if i >= 0 {
		p.waiters = slices.Delete(p.waiters, i, i+1)
		p.waiting.Add(-1)
		w.holder.waiting.Add(-1)
	}
	return i >= 0
}

// grantLocked ends a wait if a rule allows that.
func (p *Pool) grantLocked(w *waiter) bool {
	h := w.holder
	if !h.fits(w.n, w.unfinished) {
		if has := p.overdraft.Load(); !h.hasNoOther(w.unfinished) || has != nil && has != h {
			return false
		}
		if p.overdraft.Swap(h) != h {
			p.turns.Add(1)
		}
	}
	h.Add(w.n)
	p.endOverdraftLocked() // the holder may have released its other bytes meanwhile
	p.waiting.Add(-1)
	h.waiting.Add(-1)
	close(w.granted)
	return true
}

// endOverdraftLocked frees the overdraft if its holder is within its share again, and reports whether it did.
func (p *Pool) endOverdraftLocked() bool {
	h := p.overdraft.Load()
	return h != nil && h.Room() >= 0 && p.overdraft.CompareAndSwap(h, nil)
}

// review grants what it can to the waiters of one holder, or to all if only is nil or the overdraft has become free.
func (p *Pool) review(only *Holder) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.endOverdraftLocked() || only == nil
	p.waiters = slices.DeleteFunc(p.waiters, func(w *waiter) bool {
		return (all || w.holder == only) && p.grantLocked(w)
	})
}

// reviewSoon schedules a review of all waiters, unless one is scheduled.
func (p *Pool) reviewSoon() {
	if !p.reviewDue.Load() && p.reviewDue.CompareAndSwap(false, true) {
		time.AfterFunc(reviewDelay, func() {
			p.reviewDue.Store(false)
			p.review(nil)
		})
	}
}
