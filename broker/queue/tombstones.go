package queue

import (
	"crypto/sha256"
	"encoding/binary"
)

// TombstonesMax limits the ended producer ids that a queue remembers. It remembers at least the last half as many.
const TombstonesMax = 1_000_000

// tombstones maps the hashes of producer ids that were deleted or retired to their next sequence at that time. A
// tombstone stays when its id is registered again. When the young generation is full, it replaces the old one.
type tombstones struct{ young, old tree[uint64] }

func hashID(id string) uint64 {
	sum := sha256.Sum256([]byte(id))
	return binary.BigEndian.Uint64(sum[:])
}

// next returns the lowest sequence that an id may use.
func (t *tombstones) next(id string) uint64 {
	if t.young.len+t.old.len == 0 {
		return 1
	}
	hash := hashID(id)
	young, _ := t.young.get(hash)
	old, _ := t.old.get(hash)
	return max(young, old, 1)
}

// add remembers an id. One that never used a sequence needs no tombstone.
func (t *tombstones) add(id string, next uint64) {
	if next <= 1 {
		return
	}
	if t.young.len >= TombstonesMax/2 {
		t.old, t.young = t.young, tree[uint64]{}
	}
	t.young.put(hashID(id), next)
}

// Vacant reports whether a registered id has stored nothing since it was deleted or retired. Any identity may take such
// an id, so that a late retry by its former owner does not take it back.
func (s *State) Vacant(id string) bool {
	slot, ok := s.slots[id]
	if !ok {
		return false
	}
	p, _ := s.producers.get(slot)
	return len(p.known) == 0 && p.low > 1 && p.low == s.tombstones.next(id)
}
