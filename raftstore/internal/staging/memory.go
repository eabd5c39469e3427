package staging

import (
	"sync/atomic"

	"weida/segment"
)

// Budget limits the inline bytes that all replicas of a node hold before they can append them. It is safe for
// concurrent use. A nil Budget has no limit.
type Budget struct {
	Limit int64
	used  atomic.Int64
	// arrived says that a body has arrived since the last Tick, and flowing that one arrived in the tick before.
	arrived, flowing atomic.Bool
}

// Tick is called once per tick of the node.
func (b *Budget) Tick() { b.flowing.Store(b.arrived.Swap(false)) }

func (b *Budget) noteArrival() {
	if b != nil && !b.arrived.Load() {
		b.arrived.Store(true)
	}
}

// receiving reports whether inline bodies are arriving for any replica of the node.
func (b *Budget) receiving() bool { return b != nil && b.flowing.Load() }

// guaranteedBytes is what each holder may use however full the budget is, so that no group can starve another. It fits
// a leader's smallest window and one more entry with a medium body.
const guaranteedBytes = segment.BatchMax + segment.MediumBatchMax

// Fits reports whether a holder that has held bytes may take n more.
func (b *Budget) Fits(held, n int64) bool {
	return b == nil || held+n <= guaranteedBytes || b.used.Load()+n <= b.Limit
}

// Add records that n more bytes are held. A negative n returns bytes.
func (b *Budget) Add(n int64) {
	if b != nil && n != 0 {
		b.used.Add(n)
	}
}

// reserve accounts for the content of a new item, and evicts others as needed. It returns false if the item does not
// fit and nothing more may be evicted.
func (a *Area) reserve(it *item) bool {
	n := int64(len(it.Payload))
	for {
		full := n > 0 && (a.bytes+n > a.bytesMax || !a.o.Budget.Fits(a.bytes, n))
		if it.claim == nil {
			full = full || a.unclaimed.len >= a.countMax || it.File != nil && a.files >= filesMax
		}
		if !full {
			a.bytes += n
			a.o.Budget.Add(n)
			return true
		}
		switch victim := a.victim(it); {
		case victim == nil:
			return false
		case victim.claim == nil:
			a.drop(victim)
		default: // an inline body; its claim stays, so it is requested again
			a.release(victim)
			victim.claim.inFlight, victim.claim.expected, victim.claim.due = false, false, a.tick+retryTicks
		}
	}
}

// victim chooses what to evict for an item, or nil. The first choice is the oldest unclaimed body, if it is stale or
// the item is claimed. A claimed item may otherwise evict an inline body of the latest entry after its own.
func (a *Area) victim(it *item) *item {
	if old := a.unclaimed.first; old != nil && (it.claim != nil || a.tick-old.arrivedAt >= staleTicks) {
		return old
	}
	if it.claim == nil {
		return nil
	}
	var last *item
	for x := range a.claimed.all {
		if len(x.Payload) > 0 && x.claim.index > it.claim.index && (last == nil || x.claim.index >= last.claim.index) {
			last = x
		}
	}
	return last
}

// release takes the content out of an item and returns its bytes to the budget.
func (a *Area) release(it *item) (c Content) {
	c, it.Content = it.Content, Content{}
	a.bytes -= int64(len(c.Payload))
	a.o.Budget.Add(-int64(len(c.Payload)))
	return c
}
