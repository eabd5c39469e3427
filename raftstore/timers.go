package raftstore

// timerList holds the deadlines of a shard's groups, one for each group. All times are ticks of the host.
//
// Most deadlines are postponed before they come. That changes only the group's own timer, which moves to its new slot
// when the old one is due.
type timerList struct {
	slots map[int64][]*groupHandle // by tick
	done  int64                    // the slots up to this tick are empty
}

// timer is the deadline of one group.
type timer struct {
	at    int64 // 0 for none
	slot  int64 // is not after at; 0 if the group is in no slot
	place int   // in that slot
}

func (l *timerList) any() bool { return len(l.slots) > 0 }

// set replaces the deadline of a group. 0 means none, and one that has passed comes at the next tick.
func (l *timerList) set(m *groupHandle, at int64) {
	t := &m.timer
	if at != 0 {
		at = max(at, l.done+1)
	}
	t.at = at
	if t.slot != 0 && t.slot <= at {
		return
	}
	l.remove(m)
	if at != 0 {
		t.slot = at
		t.place = len(l.slots[at])
		l.slots[at] = append(l.slots[at], m)
	}
}

func (l *timerList) remove(m *groupHandle) {
	t := &m.timer
	if t.slot == 0 {
		return
	}
	slot := l.slots[t.slot]
	last := len(slot) - 1
	slot[t.place] = slot[last]
	slot[t.place].timer.place = t.place
	slot[last] = nil
	l.slots[t.slot] = slot[:last]
	if last == 0 {
		delete(l.slots, t.slot)
	}
	t.slot = 0
}

// expire removes the groups whose deadlines have come, and appends them to due.
func (l *timerList) expire(now int64, due []*groupHandle) []*groupHandle {
	for ; l.done < now && l.any(); l.done++ {
		slot := l.slots[l.done+1]
		delete(l.slots, l.done+1)
		for _, m := range slot {
			m.timer.slot = 0
			if m.timer.at > now {
				l.set(m, m.timer.at)
			} else {
				due = append(due, m)
			}
		}
	}
	l.done = now
	return due
}

// earliest returns the earlier of two ticks, of which 0 means none.
func earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
