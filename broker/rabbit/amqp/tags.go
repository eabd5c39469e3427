package amqp

import (
	"slices"
	"sync"

	"weida/broker/wire/amqp/frame"
)

// deliveryTags numbers the deliveries of a channel, and has those that the client must settle.
type deliveryTags struct {
	link *channelLink

	mu      sync.Mutex
	last    uint64     // guarded by mu
	unacked unackedSet // guarded by mu

	uncommitted unackedList // guarded by mu; those that an open transaction settles
}

// send gives a message the next delivery tag, and reports whether the writer has taken it. u is zero for a message
// that needs no ack.
func (t *deliveryTags) send(m content, u unacked) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	u.tag = t.last + 1
	switch method := m.method.(type) {
	case *frame.BasicDeliver:
		method.DeliveryTag = u.tag
	case *frame.BasicGetOk:
		method.DeliveryTag = u.tag
	}
	if !t.link.sendContent(m) {
		return false
	}
	t.last = u.tag
	if !isGap(u) {
		t.unacked.add(u)
	}
	return true
}

// take removes the deliveries that a client settles.
func (t *deliveryTags) take(tag uint64, multiple bool) (unackedList, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	list, known := t.unacked.take(tag, multiple)
	if !known {
		return nil, mismatch("unknown delivery tag %d", tag)
	}
	return list, nil
}

// hasUnacked reports whether the client has a delivery to settle.
func (t *deliveryTags) hasUnacked() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.unacked.list) > t.unacked.gaps
}

func (t *deliveryTags) takeAll() unackedList {
	all, _ := t.take(0, true) // that tag is always known
	return all
}

// restore undoes take.
func (t *deliveryTags) restore(list unackedList) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unacked.restore(list)
}

// addUncommitted records deliveries that take has removed, and that stay open until the end of a transaction.
func (t *deliveryTags) addUncommitted(list unackedList) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.uncommitted = append(t.uncommitted, list...)
}

func (t *deliveryTags) clearUncommitted() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.uncommitted = nil
}

// unsettled returns the deliveries that are open in their queues. The list may have gaps.
func (t *deliveryTags) unsettled() unackedList {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Concat(t.unacked.list, t.uncommitted)
}
