package queue

import "slices"

// This file takes selected messages out of the order of their groups, and puts them back; see selection.go.

// admitSelected admits the blocked messages at some offsets, which rise, beyond the concurrency of their groups. It
// looks only in the groups with some hashes, or in all if one is 0. It returns when the delay of each ends.
func (m *messageGroups) admitSelected(offsets, hashes []uint64) (dues map[uint64]uint64) {
	wanted := make(map[uint64]bool)
	for _, offset := range offsets {
		if m.next.has(offset) {
			wanted[offset] = true
		}
	}
	dues = make(map[uint64]uint64, len(wanted))
	search := func(hash uint64, g *messageGroup) bool {
		previous, offset := g.first, g.first
		for left := g.blocked; left > 0 && len(dues) < len(wanted); left-- {
			next, _ := m.next.get(offset)
			if wanted[offset] {
				m.admitBlocked(hash, previous, offset)
				dues[offset], _ = m.due.take(offset)
			} else {
				previous = offset
			}
			offset = next
		}
		return len(dues) < len(wanted)
	}
	if slices.Contains(hashes, 0) {
		before := m.byHash.freeze()
		before.from(0, search)
		return dues
	}
	for _, hash := range hashes {
		g, _ := m.byHash.get(hash)
		search(hash, &g)
	}
	return dues
}

// admitBlocked admits a blocked message. previous is the one before it, unless it is the first.
func (m *messageGroups) admitBlocked(hash, previous, offset uint64) {
	g := m.edit(hash)
	switch next, _ := m.next.take(offset); offset {
	case g.first:
		g.first = next
	case g.last:
		m.next.put(previous, previous)
		g.last = previous
	default:
		m.next.put(previous, next)
	}
	g.blocked--
	g.admitted++
	m.owner.put(offset, hash)
}

// admitLater admits a message that has yet to join its group. It returns false for any other.
func (m *messageGroups) admitLater(offset uint64) bool {
	hash, waits := m.later.take(offset)
	if waits {
		g := m.edit(hash)
		g.later--
		g.admitted++
		m.owner.put(offset, hash)
	}
	return waits
}

// revokeAdmission undoes admitBlocked or admitLater for a message whose delay ends at due.
func (s *State) revokeAdmission(hash, offset, due uint64) {
	g := s.groups.edit(hash)
	g.admitted--
	s.groups.owner.take(offset)
	if due > s.clock.now && g.concurrency > 1 {
		s.backlog.delays.add(offset, 0, due)
		s.groups.later.put(offset, hash)
		s.expiries.resume(offset)
		g.later++
		return
	}
	if due != 0 {
		s.groups.due.put(offset, due)
	}
	s.groups.insertBlocked(g, offset)
}

// insertBlocked blocks a message before the first blocked one of its group that has a higher offset.
func (m *messageGroups) insertBlocked(g *messageGroup, offset uint64) {
	switch {
	case g.blocked == 0 || g.last < offset:
		m.block(g, offset)
		return
	case offset < g.first:
		m.next.put(offset, g.first)
		g.first = offset
	default:
		previous := g.first
		next, _ := m.next.get(previous)
		for ; next < offset; next, _ = m.next.get(previous) {
			previous = next
		}
		m.next.put(previous, offset)
		m.next.put(offset, next)
	}
	g.blocked++
}
