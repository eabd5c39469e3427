package quota

import (
	"slices"
	"sync/atomic"

	"weida/broker/control"
)

const (
	// reserveDivisor and reserveMin give the reserve of a quota: a tenth of its limit, and at least 64 KiB.
	reserveDivisor, reserveMin = 10, 64 << 10
	// emptyMax is the most bytes with which a queue counts as nearly empty. A small reserve lowers it.
	emptyMax = 64 << 10
)

// account has the bytes of one quota. Ledger.mu guards all fields but released.
type account struct {
	uid   uint64
	name  string
	spec  control.QuotaSpec
	limit int64 // 0 if the quota has no limit of bytes

	// These are totals of the charges of this node.
	charged  int64
	released atomic.Int64 // the messages that are stored, or have failed
	sampling int64        // released, when the last round began
	sampled  int64        // released, when the last finished round began; stored includes those messages

	// A round sets these.
	stored    int64    // the sizes of the queues
	elsewhere int64    // the charges that other nodes have not released
	unsettled int64    // the part of stored that consumers have
	worked    []string // the queues whose consumers have messages
	// base is where the reserve begins. That is the limit, unless the use was higher when it reached the limit, as it is
	// after the limit was lowered. base then falls with the use.
	base  int64
	based bool // the use has been at the limit since base was set

	// debt is what all nodes have admitted without room, as far as the use still has it. The reserve begins above it.
	//
	// A flood could otherwise keep the quota from draining.
	debt     int64
	lastUse  int64            // the use at the end of the previous round
	borrowed int64            // the total that this node has added to debt
	others   map[uint64]int64 // that total of each other node, as it has last reported it

	lent    int64 // the charges beyond the limit since the last round
	refused uint64
}

func (a *account) setSpec(spec control.QuotaSpec) {
	if spec != a.spec {
		a.spec, a.limit = spec, int64(spec.Bytes)
		a.base, a.based = max(a.limit, a.use()), false
		a.debt = 0
	}
}

func (a *account) use() int64 { return a.stored + a.elsewhere + a.charged - a.sampled }

func (a *account) reserve() int64 { return max(a.limit/reserveDivisor, reserveMin) }

// newDebt takes the total that another node has borrowed, and returns how much of it is new.
func (a *account) newDebt(node uint64, total int64) int64 {
	last, known := a.others[node]
	a.others[node] = total
	switch {
	case !known:
		return 0
	case total < last: // the node has started again
		return total
	}
	return total - last
}

// updateBase ends a round, in which the other nodes have reported some new debt.
func (a *account) updateBase(newDebt int64) {
	use := a.use()
	if a.based {
		a.base = max(a.limit, min(a.base, use-a.debt))
	} else {
		a.base = max(a.limit, use-a.lent-newDebt)
	}
	// One round can miss the messages that are stored between the samples of two nodes.
	a.debt = min(a.debt, max(max(use, a.lastUse)-a.base, 0)) + newDebt
	a.lastUse = use
	a.based = use >= a.limit
	a.lent = 0
}

// hasRoom reports whether the quota takes a message for a queue without debt.
func (a *account) hasRoom(m *Message, r *record) bool {
	return a.fits(m) || r.cutsAsItTakes(m) || a.lends(m, r)
}

// exceeds reports whether a message that does not wait can never fit.
func (a *account) exceeds(m *Message) bool { return m.Bytes > a.limit && !m.Waits }

// isWorker reports whether a publisher may consume a queue of the quota that is being worked on.
func (a *account) isWorker(p Publisher) bool { return slices.ContainsFunc(a.worked, p.MayConsume) }

// fits reports whether a message is within the limit. One that waits needs only one free byte. It could otherwise wait
// for ever behind smaller ones.
func (a *account) fits(m *Message) bool {
	return a.limit == 0 || a.use()+m.Bytes <= a.limit || (m.Waits && a.use() < a.limit)
}

// lends reports whether a message for a queue may use the reserve.
func (a *account) lends(m *Message, r *record) bool {
	left, origin := a.base+a.debt+a.reserve()-a.use(), m.From.Origin()
	if origin == FromDelivery { // a worker may publish a result for each delivery before it settles any
		left += min(a.unsettled, a.base)
	}
	nearlyEmpty := r.nearlyEmpty(min(emptyMax, a.reserve()/4)) // such as one for replies, or for commands to workers
	switch {
	case origin == FromQueue:
		return left+a.base > 0 || nearlyEmpty
	case left <= 0 || a.exceeds(m):
		return false
	case nearlyEmpty:
		return true
	case origin == FromProducer, origin == FromClient && left <= a.reserve()/2:
		return false
	}
	return a.isWorker(m.From)
}

// wantsRound reports whether this node has charged so much since the last round that the next one should not wait.
// Nodes that fill a quota together then take ever smaller steps.
func (a *account) wantsRound() bool {
	unsampled := a.charged - a.sampled
	changed := a.released.Load() != a.sampling
	return a.limit != 0 && changed && 4*unsampled >= a.limit-a.stored-a.elsewhere
}
