package queue

import (
	"encoding/binary"
	"errors"
	"slices"

	"weida/internal/varint"
)

func (w *pieces) subs(t *subscriptionTable) {
	w.b = binary.AppendUvarint(w.b, uint64(len(t.list)))
	for _, sub := range t.list {
		w.b = appendText(w.b, sub.id)
		w.b = varint.Append(w.b, sub.session, sub.limit, sub.delivered)
		w.keyed(&sub.open, plainValue)
		if !w.more() {
			return
		}
	}
}

func (r *Restorer) subsCount(d *decoder) string {
	n := d.Uint()
	switch {
	case d.Err != nil:
	case n > RaisedSubscriptionsMax:
		return "more subscriptions than a queue has"
	case r.s.subs.turn > 0 && uint64(r.s.subs.turn) >= n:
		return "the round-robin position is beyond the last subscription"
	default:
		r.expect(n, "", (*Restorer).sub)
	}
	return ""
}

func (r *Restorer) sub(d *decoder) string {
	sub := &subscription{id: d.text(), session: d.Uint(), limit: d.Uint(), delivered: d.Uint()}
	n := d.Uint()
	switch {
	case d.Err != nil:
		return ""
	case r.s.subs.get(sub.id) != nil:
		return "two subscriptions of one id"
	case sub.delivered > sub.limit:
		return "a subscription beyond its credit"
	case n > min(sub.delivered, RaisedUnsettledMax) || n > 0 && sub.session == 0:
		return "more open deliveries than a subscription has"
	case sub.delivered > 0 && r.s.backlog.cursor == 0:
		return "deliveries of a queue that never assigned a message"
	}
	r.s.subs.add(sub)
	r.s.subs.unsettled += n
	r.expect(n, "an open delivery", (*Restorer).delivery)
	return ""
}

func (r *Restorer) delivery(d *decoder) string {
	return r.attempt(d, &r.s.subs.list[len(r.s.subs.list)-1].open)
}

func (w *pieces) subDetails(t *subscriptionTable) {
	w.numbers(uint64(len(t.list)))
	for _, sub := range t.list {
		w.b = varint.Append(append(w.b, sub.identity[:]...), sub.active, sub.rank, sub.timeout)
		w.b = varint.AppendBool(varint.AppendBool(varint.AppendBool(w.b, sub.stalled), sub.suspended), sub.poll)
		w.more()
	}
}

func (r *Restorer) subDetails(d *decoder) string {
	identity, active, rank, timeout := d.identity(), d.Uint(), d.Uint(), d.Uint()
	stalled, suspended, poll := d.Bool(), d.Bool(), d.Bool()
	if d.Err != nil {
		return ""
	}
	if r.detailed == len(r.s.subs.list) {
		return "there are more than subscriptions"
	}
	sub := r.s.subs.list[r.detailed]
	switch {
	case active > r.s.clock.now || rank > r.s.subs.lastRank:
		return "the time or the rank is out of range"
	case (stalled || suspended) && (sub.session == 0 || poll):
		return "only an attached stream can be stalled or suspended"
	case poll && sub.open.len > 0 || !poll && timeout != 0:
		return "a poll with open deliveries, or a timeout without a poll"
	}
	sub.identity, sub.active, sub.rank, sub.stalled, sub.suspended = identity, active, rank, stalled, suspended
	r.s.subs.setPoll(sub, poll, timeout)
	r.detailed++
	return ""
}

func (w *pieces) leases(t *subscriptionTable) {
	w.numbers(uint64(len(t.leases)))
	n := 0
	for _, sub := range t.leases {
		w.b = append(w.b, sub.identity[:]...)
		w.numbers(sub.active)
		n += sub.open.len
	}
	w.numbers(uint64(n))
	for i, sub := range t.leases {
		sub.open.from(0, func(offset uint64, attempt *uint64) bool { return w.numbers(uint64(i), offset, *attempt) })
	}
}

func (r *Restorer) leaseHolder(d *decoder) string {
	identity, active := d.identity(), d.Uint()
	switch {
	case d.Err != nil:
		return ""
	case r.s.subs.leasesOf(&identity) != nil:
		return "two have one identity"
	case active > r.s.clock.now:
		return "the time is out of range"
	}
	r.s.subs.openLeases(&identity).active = active
	return ""
}

func (r *Restorer) lease(d *decoder) string {
	holder, offset, attempt := d.Uint(), d.Uint(), d.Uint()
	switch {
	case d.Err != nil:
		return ""
	case holder >= uint64(len(r.s.subs.leases)) || r.s.subs.leases[holder].open.len == RaisedUnsettledMax:
		return "the holder is unknown or has too many"
	case r.step.done > 0 && (holder < r.value || holder == r.value && offset <= r.key):
		return outOfOrder
	case attempt == 0 || attempt > offsetMax:
		return "the attempt is out of range"
	}
	r.key, r.value = offset, holder
	treePut(&r.s.subs.leases[holder].open, offset, attempt)
	r.s.subs.unsettled++
	return r.refusePlace(offset)
}

func (t *subscriptionTable) checkLeases() error {
	for _, sub := range t.leases {
		valid := sub.open.len > 0
		sub.open.from(0, func(offset uint64, _ *uint64) bool {
			valid = t.deadlines.has(offset)
			return valid
		})
		if !valid {
			return errors.New("a lease holder without leases, or a lease without a deadline")
		}
	}
	return nil
}

// writeTokens adds one value for each subscription with a token: its index, the token, timeouts.from, and then the
// offset and attempt of each timeout.
func (t *subscriptionTable) writeTokens(add addValue) {
	var b []byte
	for i, sub := range t.list {
		if sub.token == 0 {
			continue
		}
		b = varint.Append(b[:0], uint64(i), sub.token, sub.timeouts.from)
		for _, d := range sub.timeouts.latest {
			b = varint.Append(b, d.offset, d.attempt)
		}
		if !add(b) {
			return
		}
	}
}

func (r *Restorer) token(d *decoder) string {
	i, token, t := d.Uint(), d.Uint(), timeouts{from: d.Uint()}
	for len(d.Rest) > 0 && len(t.latest) < timeoutsMax {
		t.latest = append(t.latest, delivery{d.Uint(), d.Uint()})
	}
	switch {
	case i >= uint64(len(r.s.subs.list)) || i < r.nextToken:
		return "the subscription is unknown or out of order"
	case token == 0 || r.s.subs.list[i].session == 0:
		return "the token is 0, or the subscription is not attached"
	}
	r.nextToken = i + 1
	r.s.subs.list[i].token, r.s.subs.list[i].timeouts = token, t
	return ""
}

// writePolls adds one value for each lease with a token: the index of its holder, whether that is suspended, the
// offset and the token.
func (t *subscriptionTable) writePolls(add addValue) {
	var b []byte
	more := true
	for i, holder := range t.leases {
		holder.polls.from(0, func(offset uint64, token *uint64) bool {
			b = varint.Append(varint.AppendBool(varint.Append(b[:0], uint64(i)), holder.suspended), offset, *token)
			more = add(b)
			return more
		})
		if !more {
			return
		}
	}
}

func (r *Restorer) poll(d *decoder) string {
	i, suspended, offset, token := d.Uint(), d.Bool(), d.Uint(), d.Uint()
	hasPolls := func(holder *subscription) bool { return holder.polls.len > 0 }
	if i >= uint64(len(r.s.subs.leases)) || slices.ContainsFunc(r.s.subs.leases[i+1:], hasPolls) {
		return "the holder is unknown or out of order"
	}
	holder := r.s.subs.leases[i]
	_, open := holder.open.get(offset)
	last, _, later := holder.polls.floor(offsetMax)
	switch {
	case !open || token == 0:
		return "the message is not leased, or the token is 0"
	case later && (offset <= last || suspended != holder.suspended):
		return outOfOrder
	}
	holder.suspended = suspended
	treePut(&holder.polls, offset, token)
	return ""
}
