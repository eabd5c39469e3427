package queue

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"weida/internal/varint"
)

// closeConsumer applies a CloseConsumer.
func (s *State) closeConsumer(c *Command, out []Effect) []Effect {
	sub := s.subs.get(c.Subscription)
	if i := slices.IndexFunc(s.subs.leases, func(x *subscription) bool { return x.id == c.Subscription }); i >= 0 {
		sub = s.subs.leases[i]
	}
	if sub == nil || sub.session != c.Session {
		return append(out, Effect{Kind: Refused, Reason: Gone})
	}
	out = append(out, Effect{Kind: AdminEnded, Count: s.spareDeliveries(sub, c)})
	if sub.leases { // it has ended with its last lease
		return out
	}
	at := len(out)
	if out = s.unsubscribe(sub, out); len(out) > at {
		out[at].Reason = ByAdmin
	}
	return out
}

// spareDeliveries requeues the open deliveries that a command selects, as if the consumer had seen and withdrawn them.
// A maximum length does not drop them. The result is their number.
func (s *State) spareDeliveries(sub *subscription, c *Command) uint64 {
	var open []delivery
	sub.open.from(0, func(offset uint64, attempt *uint64) bool {
		if c.Selection == nil || c.Selection.has(offset) {
			open = append(open, delivery{offset, *attempt})
		}
		return true
	})
	for _, d := range open {
		if token, polled := sub.polls.get(d.offset); polled {
			s.subs.leaseSettles.add(closedLeaseKey(d.offset, token))
		}
		s.subs.closeDelivery(sub, d.offset)
		if d.attempt == 1 {
			s.backlog.markSeen(d.offset)
		}
		s.takeBack(d.offset, d.attempt)
	}
	s.raiseSurplus()
	if !sub.leases {
		s.subs.leaseSettles.add(closedKey(c))
	}
	return uint64(len(open))
}

// closedKey identifies a closed session in subscriptionTable.leaseSettles. A later session of the subscription gets the
// same attempts again, so the settles of the closed one must not count.
func closedKey(c *Command) uint64 {
	sum := sha256.Sum256(append(varint.Append([]byte("closed"), c.Session), c.Subscription...))
	return binary.BigEndian.Uint64(sum[:])
}

// closedLeaseKey identifies a closed lease there. Its late settle must not pass for a repeat of the next lease's.
func closedLeaseKey(offset, token uint64) uint64 {
	return settleKey(&Command{Offset: offset, Token: token})
}

// HasClosedLease reports whether an operator has recently closed a poll's lease of a message. A poll that still waited
// may have got the message again.
func (s *State) HasClosedLease(offset, token uint64) bool {
	return token != 0 && s.subs.leaseSettles.has(closedLeaseKey(offset, token))
}
