package raftstore

import (
	"slices"

	"weida/segment"
)

const (
	// backlogMax is the backlog at which groups wait. One more entry or response to a request still fits into 4 MiB.
	backlogMax = 5 << 19
	// frameOverhead is an upper bound on what a transport adds to a payload frame.
	frameOverhead = 16
)

// payloadLink shares a shard's payload stream to one node among the shard's groups. Groups that find it full get their
// turns in order. Only the shard uses it.
type payloadLink struct {
	// up and backlog are read once between two sends of the outbox, and current says that they have been.
	current bool
	up      bool
	backlog int // bytes in the transport

	unsent   int // bytes in the outbox
	reserved int // bytes of the responses that workers are reading
	waiters  []*linkWaiter
	rate     commitRate // of the groups that have a member on the node
	delay    delayScore
	slow     bool // proposals do not wait for this link
}

// linkWaiter is a group's place in the queues of the links.
type linkWaiter struct {
	wake    func()         // schedules a round for the group
	queued  []*payloadLink // the links at which it waits
	granted []*payloadLink // the links on which it is its turn
}

// link returns the payload stream to a node.
func (o *outbox) link(h *Host, n NodeID) *payloadLink {
	l := &o.to(n).link
	if l.current {
		return l
	}
	l.current = true
	l.backlog = h.o.Transport.PayloadBacklog(n, o.shard)
	_, l.up = h.epochOf(n)
	l.slow = l.slow && (l.delay.exceeded(h.clock.Load()) || !l.idle())
	return l
}

// grantTurns ends a round. It wakes as many waiting groups as each link has space for.
func (o *outbox) grantTurns(h *Host) {
	for _, g := range o.list {
		if len(g.link.waiters) > 0 {
			o.link(h, g.to).grant()
		}
		g.link.current = false
	}
}

func (l *payloadLink) grant() {
	for space := backlogMax - l.load(); space > 0 && len(l.waiters) > 0; space -= segment.BatchMax {
		w := l.waiters[0]
		l.waiters[0], l.waiters = nil, l.waiters[1:]
		w.queued = slices.DeleteFunc(w.queued, func(x *payloadLink) bool { return x == l })
		if !slices.Contains(w.granted, l) {
			w.granted = append(w.granted, l)
		}
		w.wake()
	}
}

func (l *payloadLink) load() int { return l.backlog + l.unsent + l.reserved }

// takes reports whether one more entry or response fits.
func (l *payloadLink) takes() bool { return l.load() < backlogMax }

// idle reports whether the link is at most a quarter full.
func (l *payloadLink) idle() bool { return l.load() <= backlogMax/4 }

// hasSpace reports whether a group may send now, without overtaking one that waits.
func (l *payloadLink) hasSpace(w *linkWaiter) bool {
	return l.takes() && (len(l.waiters) == 0 || slices.Contains(w.granted, l))
}

// await queues a group for a turn. One that could not use its turn keeps the first place.
func (l *payloadLink) await(w *linkWaiter) {
	if slices.Contains(w.queued, l) {
		return
	}
	w.queued = append(w.queued, l)
	if slices.Contains(w.granted, l) {
		l.waiters = slices.Insert(l.waiters, 0, w)
	} else {
		l.waiters = append(l.waiters, w)
	}
}

// sent counts bytes that were put into the outbox.
func (l *payloadLink) sent(bytes int) { l.unsent += bytes }

// delayed notes a tick at which proposals wait for this link alone.
func (l *payloadLink) delayed(now int64) {
	l.delay.add(now, &l.rate)
	l.slow = l.delay.exceeded(now)
}

// leave takes a group out of all queues.
func (w *linkWaiter) leave() {
	for _, l := range w.queued {
		l.waiters = slices.DeleteFunc(l.waiters, func(x *linkWaiter) bool { return x == w })
	}
	w.queued, w.granted = nil, nil
}
