package queue

import (
	"cmp"
	"math"
	"slices"
)

// MessageGroup describes a message group to an operator.
type MessageGroup struct {
	Messages uint64  // all that belong to it
	Blocked  uint64  // those that wait for earlier ones
	Oldest   Message // the one with the lowest offset among those that are not blocked
	Last     Message // the last blocked one, or else Oldest
	Held     []Held  // the open deliveries
}

// GroupSelection chooses the message groups of a list.
type GroupSelection struct {
	Limit  int
	Oldest bool   // those with the oldest messages come first, and otherwise those with the most
	Hash   uint64 // if it is not 0, only this group
}

// MessageGroups counts the message groups.
func (s *State) MessageGroups() int { return s.groups.byHash.len }

// MessageGroups returns the chosen message groups, and the number of all. It looks at every group.
func (v *View) MessageGroups(choice GroupSelection) (list []MessageGroup, total int) {
	m := &v.s.groups
	type entry struct{ hash, oldest, messages uint64 }
	order := func(a, b entry) int {
		if choice.Oldest {
			return cmp.Compare(a.oldest, b.oldest)
		}
		return cmp.Or(cmp.Compare(b.messages, a.messages), cmp.Compare(a.oldest, b.oldest))
	}
	var best []entry
	for _, c := range [...]*column{&m.owner, &m.later} {
		for offset, hash := range c.all {
			g, _ := m.byHash.get(hash)
			e := entry{hash, offset, g.messages()}
			at, _ := slices.BinarySearchFunc(best, e, order)
			same := func(x entry) bool { return x.hash == hash }
			if at == choice.Limit || choice.Hash != 0 && hash != choice.Hash || slices.ContainsFunc(best[:at], same) {
				continue
			}
			best = slices.Insert(slices.DeleteFunc(best, same), at, e)
			best = best[:min(len(best), choice.Limit)]
		}
	}
	at := func(offset uint64) Message {
		stored, _ := v.s.backlog.present.get(offset)
		return v.s.describe(offset, stored)
	}
	index := make(map[uint64]int)
	for i, e := range best {
		g, _ := m.byHash.get(e.hash)
		if g.blocked == 0 {
			g.last = e.oldest
		}
		list = append(list, MessageGroup{Messages: e.messages, Blocked: g.blocked, Oldest: at(e.oldest), Last: at(g.last)})
		index[e.hash] = i
	}
	for held := range v.Held(0, math.MaxUint64) {
		hash, _ := m.owner.get(held.Offset)
		if i, ok := index[hash]; ok {
			list[i].Held = append(list[i].Held, held)
		}
	}
	return list, m.byHash.len
}
