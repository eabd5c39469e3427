package raftstore

import (
	"container/list"
	"sync"
	"sync/atomic"
)

// electionSlotsMax limits the elections and leadership transfers that a node has begun and not finished. Each needs
// several flushes in a row on every voter. Without a limit, thousands of them would delay each other beyond the
// election timeout, and all begin again.
const electionSlotsMax = 64

// priority orders the groups that wait for a slot. The lowest value goes first.
type priority uint8

const (
	priorityControl   priority = iota // the group is prompt; it gets a slot even if none is free
	priorityRequested                 // a client waits for the group
	priorityInUse                     // the group has had a proposal lately
	priorityIdle
	priorityLast // the group has a leader, or has failed to elect one for an election timeout
	priorities
)

// electionSlots hands out a node's slots by priority, and within a priority in order of arrival. Any goroutine may call
// it.
type electionSlots struct {
	mu sync.Mutex
	// guarded by mu
	free    int                   // negative while priorityControl exceeds the limit
	waiting [priorities]list.List // of *slotClaim; all are empty while free is positive
}

// exhausted reports whether no slot is free.
func (s *electionSlots) exhausted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.free <= 0
}

// slotClaim is one group's claim to a slot. Only the group's shard calls it.
type slotClaim struct {
	slots *electionSlots
	wake  func() // is called, by any goroutine, when a claim that has waited gets its slot

	open bool        // it waits for a slot or holds one
	held atomic.Bool // written under slots.mu
	// guarded by slots.mu
	place    *list.Element // nil unless it waits
	priority priority
}

// acquire reports whether the claim holds a slot. If it does not, it waits with priority p.
func (c *slotClaim) acquire(p priority) bool {
	s := c.slots
	s.mu.Lock()
	defer s.mu.Unlock()
	c.open = true
	switch {
	case c.held.Load(), c.place != nil && c.priority == p:
	case s.free > 0 || p == priorityControl:
		c.dequeue()
		c.held.Store(true)
		s.free--
	default:
		c.dequeue()
		c.place, c.priority = s.waiting[p].PushBack(c), p
	}
	return c.held.Load()
}

// release gives up the slot, or the wait for one.
func (c *slotClaim) release() {
	if !c.open {
		return
	}
	c.open = false
	var next *slotClaim
	c.slots.mu.Lock()
	if c.dequeue(); c.held.Swap(false) {
		next = c.slots.passOn()
	}
	c.slots.mu.Unlock()
	if next != nil {
		next.wake()
	}
}

// dequeue ends the wait. The caller holds slots.mu.
func (c *slotClaim) dequeue() {
	if c.place != nil {
		c.slots.waiting[c.priority].Remove(c.place)
		c.place = nil
	}
}

// passOn gives a released slot to the first waiting claim and returns that claim, or nil. The caller holds mu.
func (s *electionSlots) passOn() *slotClaim {
	s.free++
	for p := range s.waiting {
		if first := s.waiting[p].Front(); first != nil && s.free > 0 {
			c := first.Value.(*slotClaim)
			c.dequeue()
			c.held.Store(true)
			s.free--
			return c
		}
	}
	return nil
}

// transferSlot is the slot of a leader that transfers its leadership. It covers the transferee's election.
type transferSlot struct {
	claim slotClaim
	until int64 // tick at which the slot is released in any case
}

// begin reports whether a transfer may begin now. Otherwise the group gets a round when it may.
func (t *transferSlot) begin(p priority, until int64) bool {
	ok := t.claim.acquire(p)
	if ok {
		t.until = until
	}
	return ok
}

// step releases a slot whose transfer has ended, or was not begun.
func (t *transferSlot) step(inProgress bool, now int64) {
	if t.claim.held.Load() && (!inProgress || now >= t.until) {
		t.until = 0
		t.claim.release()
	}
}
