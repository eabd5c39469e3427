package queue

import "errors"

// The limits of a queue's subscriptions. All replicas must apply the same ones, so a queue has the first two until a
// command has RaisesLimits.
const (
	// UnsettledMax bounds the open deliveries of one subscription, whatever its credit.
	UnsettledMax = 1 << 16
	// SubscriptionsMax bounds the subscriptions of a queue, attached or not. As many identities may hold leases.
	SubscriptionsMax = 1024

	// RaisedUnsettledMax replaces UnsettledMax from cluster version 8 on.
	RaisedUnsettledMax = 1 << 20
	// RaisedSubscriptionsMax replaces the limit on subscriptions from cluster version 8 on.
	RaisedSubscriptionsMax = 1 << 14
)

func (t *subscriptionTable) unsettledMax() int {
	if t.raised {
		return RaisedUnsettledMax
	}
	return UnsettledMax
}

func (t *subscriptionTable) subscriptionsMax() int {
	if t.raised {
		return RaisedSubscriptionsMax
	}
	return SubscriptionsMax
}

// checkLimits is called at the end of a snapshot, which says only then which limits apply.
func (t *subscriptionTable) checkLimits() error {
	if len(t.list) > t.subscriptionsMax() {
		return errors.New("more subscriptions than a queue has")
	}
	for sub := range t.all {
		if sub.open.len > t.unsettledMax() {
			return errors.New("more open deliveries than a subscription has")
		}
	}
	return nil
}

func (r *Restorer) raisedLimits(d *decoder) string {
	if r.s.subs.raised || d.Byte() != 1 {
		return "the value is repeated or not 1"
	}
	r.s.subs.raised = true
	return ""
}
