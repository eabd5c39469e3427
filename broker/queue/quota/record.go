package quota

import (
	"slices"
	"time"
)

// workedFor is how long a queue counts as worked on after a round has seen that. A worker that polls holds no message
// between its polls.
const workedFor = 10 * time.Second

// record is what a ledger knows of one queue.
type record struct {
	name     string
	accounts []*account // of the quotas that cover it; the list is replaced, and never changed
	size     Size       // the last that a node has reported
	reported bool       // size is set
	node     uint64     // that has reported it; 0 is this one
	lent     int64      // what it has grown beyond a limit since size was reported
	workedAt time.Time  // when its consumers last had messages
	ceiling  int64      // up to which it may grow while it cuts as it takes
}

// count adds the size to the accounts a number of times, which may be negative.
func (r *record) count(times int64) {
	for _, a := range r.accounts {
		a.stored += times * r.size.Bytes
		a.unsettled += times * r.size.Unsettled
	}
}

// take replaces the size, unless a later leader has reported one.
func (r *record) take(size Size, node uint64) {
	if r.reported && (size.Term == 0 || size.Term < r.size.Term) { // a replica may be behind its last leader
		return
	}
	r.count(-1)
	r.size = size
	r.reported = true
	r.node = node
	r.count(1)
}

// ceilingDivisor gives how far a queue that cuts as it takes may grow at a full quota: by a quarter. It grows if its
// new messages are larger than the old ones, or if its backlog outlasts its history.
const ceilingDivisor = 4

// updateCeiling ends a round. The ceiling follows the size, unless the queue cuts as it takes at a full quota.
func (r *record) updateCeiling() {
	full := slices.ContainsFunc(r.accounts, func(a *account) bool { return a.limit != 0 && a.use() >= a.limit })
	if !full || !r.size.Cuts || r.ceiling == 0 {
		r.ceiling = r.size.Bytes + r.size.Bytes/ceilingDivisor + r.size.Average
	}
}

// cutsAsItTakes reports whether the queue makes room for a message by itself.
func (r *record) cutsAsItTakes(m *Message) bool {
	return r.size.Cuts && m.Bytes <= r.ceiling && r.size.Bytes+r.lent+r.growth(m) <= r.ceiling
}

// growth estimates how much a message adds to a queue that cuts as it takes.
func (r *record) growth(m *Message) int64 {
	if r.size.Average == 0 {
		return 0
	}
	return max(m.Bytes-r.size.Average, -r.lent)
}

// nearlyEmpty reports whether the queue has a consumer, and holds less than some bytes.
func (r *record) nearlyEmpty(bytes int64) bool { return r.size.Consumed && r.size.Bytes+r.lent < bytes }
