package routing

import (
	"hash/maphash"
	"slices"
)

// keyIndex maps keys to the ids of their targets. It is a hash table with linear probing. Unlike a Go map it keeps all
// keys in one array and a single target in its slot, so a lookup in a large table reads only two places in memory.
type keyIndex struct {
	slots   []slot // the length is zero or a power of two
	used    int
	keys    []byte // each key follows its length in one byte
	garbage int    // bytes of keys that were removed
	lists   slab[[]uint32]
}

type slot struct {
	hash   uint32
	key    uint32 // where the key's first byte is in keys; 0 in an empty slot
	target uint32 // an id, or isList and the number of a sorted list of ids
}

const isList = 1 << 31

// seed is random, so that nobody can choose keys that collide. No result depends on it.
var seed = maphash.MakeSeed()

func (x *keyIndex) keyOf(s *slot) []byte { return x.keys[s.key : s.key+uint32(x.keys[s.key-1])] }

// probe returns the slot of a key, or the empty slot where it belongs. The table must have slots.
func (x *keyIndex) probe(key []byte) (i, hash uint32) {
	hash = uint32(maphash.Bytes(seed, key))
	mask := uint32(len(x.slots) - 1)
	for i = hash & mask; ; i = (i + 1) & mask {
		if s := &x.slots[i]; s.hash == hash && s.key != 0 && string(x.keyOf(s)) == string(key) || s.key == 0 {
			return i, hash
		}
	}
}

// appendTargets appends the targets of a key to ids.
func (x *keyIndex) appendTargets(ids []uint32, key []byte) []uint32 {
	if x.used == 0 {
		return ids
	}
	i, _ := x.probe(key)
	switch s := &x.slots[i]; {
	case s.key == 0:
		return ids
	case s.target&isList == 0:
		return append(ids, s.target)
	default:
		return append(ids, x.lists.items[s.target&^isList]...)
	}
}

// add adds a target to a key. A target that is added twice is listed twice.
func (x *keyIndex) add(key string, target uint32) {
	if 5*(x.used+1) > 4*len(x.slots) {
		x.rebuild(max(4, 2*len(x.slots)))
	}
	i, hash := x.probe([]byte(key))
	s := &x.slots[i]
	if s.key == 0 {
		x.keys = append(x.keys, byte(len(key)))
		*s = slot{hash, uint32(len(x.keys)), target}
		x.keys = append(x.keys, key...)
		x.used++
		return
	}
	if s.target&isList == 0 {
		s.target = isList | x.lists.add([]uint32{s.target})
	}
	list := &x.lists.items[s.target&^isList]
	*list = withID(*list, target)
}

// remove removes a target that the key has.
func (x *keyIndex) remove(key string, target uint32) {
	i, _ := x.probe([]byte(key))
	if s := &x.slots[i]; s.target&isList != 0 {
		number := s.target &^ isList
		list := withoutID(x.lists.items[number], target)
		x.lists.items[number] = list
		if len(list) == 1 {
			s.target = list[0]
			x.lists.remove(number)
		}
		return
	}
	x.vacate(i)
	x.used--
	x.garbage += 1 + len(key)
	switch {
	case x.used == 0:
		*x = keyIndex{}
	case x.used < len(x.slots)/8:
		x.rebuild(len(x.slots) / 2)
	case x.garbage > len(x.keys)/2+len(x.slots):
		x.rebuild(len(x.slots))
	}
}

// vacate empties a slot. It moves later slots back, so that no probe ends before its key.
func (x *keyIndex) vacate(gap uint32) {
	mask := uint32(len(x.slots) - 1)
	for i := (gap + 1) & mask; x.slots[i].key != 0; i = (i + 1) & mask {
		if (i-x.slots[i].hash)&mask >= (i-gap)&mask {
			x.slots[gap], gap = x.slots[i], i
		}
	}
	x.slots[gap] = slot{}
}

// rebuild copies the table into one with a number of slots and without garbage.
func (x *keyIndex) rebuild(size int) {
	slots, keys, mask := make([]slot, size), make([]byte, 0, len(x.keys)-x.garbage), uint32(size-1)
	for _, s := range x.slots {
		if s.key == 0 {
			continue
		}
		i := s.hash & mask
		for slots[i].key != 0 {
			i = (i + 1) & mask
		}
		key := x.keyOf(&s)
		keys = append(keys, byte(len(key)))
		slots[i] = slot{s.hash, uint32(len(keys)), s.target}
		keys = append(keys, key...)
	}
	x.slots, x.keys, x.garbage = slots, keys, 0
}

// withID inserts an id into a sorted list.
func withID(list []uint32, id uint32) []uint32 {
	i, _ := slices.BinarySearch(list, id)
	return slices.Insert(list, i, id)
}

// withoutID deletes an id from a sorted list that has it.
func withoutID(list []uint32, id uint32) []uint32 {
	i, _ := slices.BinarySearch(list, id)
	return slices.Delete(list, i, i+1)
}
