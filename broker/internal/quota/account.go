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
	worked    []string // the queues whose consumers have messages
	// base is where the reserve begins. That is the limit, unless the use was higher when it reached the limit, as it is
	// after the limit was lowered. base then falls with the use.
	base  int64
	based bool // the use has been at the limit since base was set

	lent    int64 // the charges beyond the limit since the last round
	refused uint64
}

func (a *account) setSpec(spec control.QuotaSpec) {
	if spec != a.spec {
		a.spec, a.limit = spec, int64(spec.Bytes)
		a.base, a.based = max(a.limit, a.use()), false
	}
}

func (a *account) use() int64 { return a.stored + a.elsewhere + a.charged - a.sampled }

func (a *account) reserve() int64 { return max(a.limit/reserveDivisor, reserveMin) }

// updateBase ends a round.
func (a *account) updateBase() {
	if a.based {
		a.base = max(a.limit, min(a.base, a.use()))
	} else {
		a.base = max(a.limit, a.use()-a.lent)
	}
	a.based, a.lent = a.use() >= a.limit, 0
}

// fits reports whether a message is within the limit. One that waits needs only one free byte. It could otherwise wait
// for ever behind smaller ones.
func (a *account) fits(m *Message) bool {
	return a.limit == 0 || a.use()+m.Bytes <= a.limit || (m.Waits && a.use() < a.limit)
}

// lends reports whether a message for a queue may use the reserve.
func (a *account) lends(m *Message, r *record) bool {
	left, origin := a.base+a.reserve()-a.use(), m.From.Origin()
	nearlyEmpty := r.nearlyEmpty(min(emptyMax, a.reserve()/4)) // such as one for replies, or for commands to workers
	switch {
	case origin == FromQueue:
		return left+a.base > 0 || nearlyEmpty
	case left <= 0 || (m.Bytes > a.limit && !m.Waits):
		return false
	case nearlyEmpty:
		return true
	case origin == FromProducer, origin == FromClient && left <= a.reserve()/2:
		return false
	}
	return slices.ContainsFunc(a.worked, m.From.MayConsume)
}

// wantsRound reports whether this node has charged so much since the last round that the next one should not wait.
// Nodes that fill a quota together then take ever smaller steps.
func (a *account) wantsRound() bool {
	unsampled := a.charged - a.sampled
	changed := a.released.Load() != a.sampling
	return a.limit != 0 && changed && 4*unsampled >= a.limit-a.stored-a.elsewhere
}
