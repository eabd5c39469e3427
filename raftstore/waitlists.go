package raftstore

import (
	"errors"
	"slices"

	"weida/fsync"
)

// waitLists are the groups of a shard that need another round although no message or proposal may come for them. The
// shard's goroutine owns them.
type waitLists struct {
	timers   []shardGroup // wait for a tick of the host's clock
	shortage []shardGroup // wait for descriptors or memory, the longest first
	snapshot []shardGroup // wait for the host's snapshot slot, the longest first
	// quietUntil is the tick before which no further shortage is reported.
	quietUntil int64
}

// waitState is what one group waits for, and in which of the lists it is.
type waitState struct {
	timer        int64 // tick of its next round; 0 for none
	shortage     bool  // its last round met one
	snapshotSlot bool  // its last round found the slot taken
	jobsAfter    int64 // tick before which no job begins, after one met a shortage; 0 for none

	inTimers, inShortage, inSnapshot bool
}

// shortageQuietTicks is the least time between two reports of a shortage by one shard.
const shortageQuietTicks = 60 * ticksPerSecond

func (w *waitLists) any() bool { return len(w.timers)+len(w.shortage)+len(w.snapshot) > 0 }

// note puts a group, at the end of its round, into the lists for what it waits for.
func (w *waitLists) note(m shardGroup) {
	g := m.common()
	st := &g.wait
	if g.closed() || g.halted != nil {
		st.timer, st.shortage, st.snapshotSlot = 0, false, false
		return
	}
	err := g.log.TakeShortage()
	st.shortage = err != nil
	st.timer = earliest(earliest(g.space.due, g.checkpoint.due), st.jobsAfter)
	w.timers = enlist(w.timers, m, st.timer != 0, &st.inTimers)
	w.shortage = enlist(w.shortage, m, st.shortage, &st.inShortage)
	w.snapshot = enlist(w.snapshot, m, st.snapshotSlot, &st.inSnapshot)
	if err == nil || errors.Is(err, fsync.ErrShortage) { // to wait for the store's own limit is normal
		return
	}
	if now := g.host.clock.Load(); now >= w.quietUntil {
		w.quietUntil = now + shortageQuietTicks
		g.host.o.Event(Event{Kind: Shortage, Group: g.id, Err: err})
	}
}

func enlist(list []shardGroup, m shardGroup, waits bool, listed *bool) []shardGroup {
	if !waits || *listed {
		return list
	}
	*listed = true
	return append(list, m)
}

// earliest returns the earlier of two ticks, of which 0 means none.
func earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// resume calls join for the groups whose wait is over. A shortage is tried again at every tick, and after every flush,
// which frees descriptors.
func (w *waitLists) resume(h *Host, ticked, flushed bool, join func(shardGroup)) {
	w.shortage = keep(w.shortage, func(m shardGroup) bool {
		st := &m.common().wait
		if st.inShortage = st.shortage; st.shortage && (ticked || flushed) {
			join(m)
		}
		return st.inShortage
	})
	if ticked {
		now := h.clock.Load()
		w.timers = keep(w.timers, func(m shardGroup) bool {
			st := &m.common().wait
			if st.timer != 0 && st.timer <= now {
				join(m)
			}
			st.inTimers = st.timer != 0
			return st.inTimers
		})
	}
	for len(w.snapshot) > 0 && h.snapshotSlotFree() {
		m := w.snapshot[0]
		w.snapshot[0], w.snapshot = nil, w.snapshot[1:]
		st := &m.common().wait
		waits := st.snapshotSlot
		st.inSnapshot, st.snapshotSlot = false, false
		if waits {
			join(m)
			break
		}
	}
}

// shortageFirst reorders the groups of a round so that those which have waited longest for a descriptor come first.
func (w *waitLists) shortageFirst(groups []shardGroup) []shardGroup {
	if len(w.shortage) == 0 {
		return groups
	}
	first := slices.DeleteFunc(slices.Clone(w.shortage), func(m shardGroup) bool { return !m.common().inRound })
	return slices.Insert(slices.DeleteFunc(groups, func(m shardGroup) bool { return m.common().wait.inShortage }), 0, first...)
}

// shortageTries bounds how often a call is repeated that cannot wait for a later round.
const shortageTries = 300

// awaitShortage reports whether a call that failed with err for the try-th time, from 0, is to be repeated, and pauses
// if so.
func (h *Host) awaitShortage(err error, try int) bool {
	if !fsync.IsShortage(err) || try >= shortageTries {
		return false
	}
	if h.o.Pause != nil {
		h.o.Pause()
	}
	return true
}
