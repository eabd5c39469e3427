package control

import (
	"strings"

	"weida/broker/wire/routing"
)

// quotaUsage keeps the counts of the quotas while queues, exchanges and bindings come and go. It is derived. The zero
// value is empty.
type quotaUsage struct {
	byMatch map[string]*QuotaAmounts // by the spec.match of each quota
	shares  map[uint64]quotaShare    // by uid
}

// quotaShare is what one queue or exchange adds to each quota that covers its name.
type quotaShare struct {
	name     string // "" if it adds nothing
	exchange bool
	bindings int // that lead to it
}

// shareOf returns the share of a queue or an exchange. Both may be nil.
func (s *State) shareOf(q *Queue, e *Exchange) quotaShare {
	switch routes := &s.exchanges.routes; {
	case e != nil:
		return quotaShare{e.Metadata.Name, true, routes.LenTo(e.Metadata.UID)}
	case q != nil && !q.Spec.Delays && !q.Spec.IsPool && !q.isDiscarded():
		return quotaShare{q.Metadata.Name, false, routes.LenTo(q.Metadata.UID)}
	}
	return quotaShare{}
}

// count adds the share to the counts of a quota (by = 1), or subtracts it (by = -1).
func (share quotaShare) count(used *QuotaAmounts, spec QuotaSpec, by int) {
	if share.name == "" || !spec.Covers(share.name) {
		return
	}
	used.Bindings += uint64(by * share.bindings)
	if !share.exchange {
		used.Queues += uint64(by)
	} else if spec.countsExchange(share.name) {
		used.Exchanges += uint64(by)
	}
}

// of returns the counts of a spec. It reads all shares unless a quota has the same match.
func (u *quotaUsage) of(spec QuotaSpec) (used QuotaAmounts) {
	if kept := u.byMatch[spec.Match]; kept != nil {
		return *kept
	}
	for _, share := range u.shares {
		share.count(&used, spec, 1)
	}
	return used
}

// follow keeps the counts of these quotas, and no others.
func (u *quotaUsage) follow(quotas quotaTable) {
	kept := make(map[string]*QuotaAmounts, len(quotas))
	for _, q := range quotas {
		kept[q.Spec.Match] = new(u.of(q.Spec))
	}
	u.byMatch = kept
}

// set replaces the share of a queue or an exchange.
func (u *quotaUsage) set(uid uint64, share quotaShare) {
	old := u.shares[uid]
	if old == share {
		return
	}
	u.count(old, -1)
	u.count(share, 1)
	delete(u.shares, uid)
	if share.name != "" {
		insert(&u.shares, uid, share)
	}
}

// count looks up each match that could cover the share's name, so its cost does not depend on the number of quotas.
func (u *quotaUsage) count(share quotaShare, by int) {
	if len(u.byMatch) == 0 {
		return
	}
	countFor := func(match string) {
		if used := u.byMatch[match]; used != nil {
			share.count(used, QuotaSpec{Match: match}, by)
		}
	}
	name := strings.TrimPrefix(share.name, routing.DelayQueuePrefix)
	countFor(routing.DefaultHostPattern)
	if !strings.Contains(name, "*") { // otherwise no match is this very name
		countFor(name)
	}
	for i := range len(name) + 1 {
		countFor(name[:i] + "*")
	}
}
