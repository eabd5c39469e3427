package checker

import (
	"fmt"

	"weida/internal/varint"
	"weida/raftstore"
)

// This file reads the log of a pool. It shares no code with package pool, so that it can find a fault there.

// The first bytes of a pool's snapshot, and of its commands.
const (
	poolSnapshot = 0x71
	poolHead     = 0xf1 // the next items belong to a queue
	poolJoin     = 0xf2
	poolLeave    = 0xf3
)

func isPoolCommand(b []byte) bool { return len(b) > 0 && b[0] >= poolHead }

// queue returns the queue that a pool's log names by a uid, or nil if that is no member.
func (d *diskGroup) queue(uid uint64) *diskQueue {
	if uid == 0 {
		return d.own
	}
	return d.members[uid]
}

// restorePool reads a pool's snapshot after its first byte.
func (d *diskGroup) restorePool(b []byte) error {
	r := varint.Reader{Rest: b}
	d.leftAt = r.Uint()
	for len(r.Rest) > 0 {
		uid := r.Uint()
		r.Take(r.Uint()) // the name
		if uid != 0 {
			d.members[uid] = d.newQueue(uid)
		}
		if err := d.restore(d.queue(uid), r.Take(r.Uint())); err != nil {
			return fmt.Errorf("queue %d: %w", uid, err)
		}
	}
	return r.End()
}

// applyPool applies the items of a pool's latest entry. A queue leaves after all of them.
func (d *diskGroup) applyPool(items []raftstore.Item) error {
	var leaving []uint64
	for len(items) > 0 {
		r := varint.Reader{Rest: items[0].Command}
		kind, uid, number := r.Byte(), r.Uint(), r.Uint() // the count of a head's items, or a registry version
		items = items[1:]
		switch q := d.queue(uid); {
		case kind == poolHead && number <= uint64(len(items)):
			if q != nil {
				if err := d.apply(q, items[:number]); err != nil {
					return err
				}
			}
			items = items[number:]
		case kind == poolJoin && q == nil && number >= d.leftAt:
			d.members[uid] = d.newQueue(uid)
			if lost := r.Bool(); lost {
				d.members[uid].state.RecordLoss(uint64(d.term))
			}
		case kind == poolLeave:
			d.leftAt = max(d.leftAt, number)
			leaving = append(leaving, uid)
		case kind != poolJoin:
			return fmt.Errorf("a pool's command of kind %d is malformed", kind)
		}
	}
	for _, uid := range leaving {
		delete(d.members, uid)
	}
	return nil
}
