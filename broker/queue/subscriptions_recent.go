package queue

import (
	"encoding/binary"

	"weida/internal/varint"
)

const (
	// recentMax and recentTime end a generation of a recentSet. The time is in milliseconds.
	recentMax  = 1 << 15
	recentTime = 60_000
)

// recentSet remembers a key for at least recentTime, unless recentMax others follow it sooner. When the young
// generation ends, it replaces the old one.
type recentSet struct {
	young, old tree[struct{}]
	since      uint64 // the queue time of the young generation's first Tick; 0 before that
}

func (r *recentSet) has(key uint64) bool {
	_, young := r.young.get(key)
	_, old := r.old.get(key)
	return young || old
}

func (r *recentSet) add(key uint64) {
	if r.young.len == recentMax {
		r.old, r.young, r.since = r.young, tree[struct{}]{}, 0
	}
	treePut(&r.young, key, struct{}{})
}

// age is called at each Tick. The first one after a generation began gives it its time.
func (r *recentSet) age(now uint64) {
	if r.since != 0 && now-r.since >= recentTime {
		r.old, r.young, r.since = r.young, tree[struct{}]{}, 0
	}
	if r.since == 0 && r.young.len+r.old.len > 0 {
		r.since = now
	}
}

func (r *recentSet) freeze() recentSet { return recentSet{r.young.freeze(), r.old.freeze(), r.since} }

// keysPerValue is how many keys one value of a snapshot has, unless it is the last of its generation.
const keysPerValue = 256

// write adds the old generation and then the young one. Each value has recentSet.since, whether it is of
// the young generation, and keys of eight bytes each.
func (r *recentSet) write(add addValue) {
	var b []byte
	more := true
	for _, generation := range []*tree[struct{}]{&r.old, &r.young} {
		n := 0
		generation.from(0, func(key uint64, _ *struct{}) bool {
			if n%keysPerValue == 0 {
				b = varint.AppendBool(varint.Append(b[:0], r.since), generation == &r.young)
			}
			b = binary.BigEndian.AppendUint64(b, key)
			if n++; n%keysPerValue == 0 || n == generation.len {
				more = add(b)
			}
			return more
		})
		if !more {
			return
		}
	}
}

func (r *Restorer) leaseSettles(d *decoder) string {
	set := &r.s.subs.leaseSettles
	since, generation := d.Uint(), &set.old
	if d.Bool() {
		generation = &set.young
	}
	switch n := len(d.Rest) / 8; {
	case since > r.s.clock.now || set.young.len+set.old.len > 0 && since != set.since:
		return "the time is out of range"
	case n == 0 || n > keysPerValue || generation.len%keysPerValue != 0 || generation.len == recentMax:
		return "a value has too few or too many keys"
	case generation == &set.old && set.young.len > 0:
		return outOfOrder
	}
	set.since = since
	for len(d.Rest) >= 8 {
		key := binary.BigEndian.Uint64(d.Take(8))
		if last, _, ok := generation.floor(1<<64 - 1); ok && key <= last {
			return outOfOrder
		}
		treePut(generation, key, struct{}{})
	}
	return ""
}
