package control

import (
	"maps"
	"slices"

	"weida/internal/varint"
)

// Retired is a replica that has left its placement and that its node must still destroy, or a connector that it must
// still stop. The node does not open the group again before that.
//
// A node that was down during a deletion finds its replica here, so the queue's name can be used again at once.
type Retired struct {
	Kind    Kind
	UID     uint64
	Replica Replica
}

// retire records replicas that their nodes must destroy. It skips those on a disk that the node no longer has.
func (t *placementTable) retire(k Kind, uid uint64, rows []Replica, nodes *nodeTable) {
	for _, r := range rows {
		if n := nodes.get(r.Number); n != nil && n.Status.Disk == r.Disk {
			t.retired.add(Retired{k, uid, r})
		}
	}
}

// RetiredOf returns the retired replicas of a resource.
func (s *State) RetiredOf(uid uint64) []Retired { return slices.Clone(s.placements.retired.byUID[uid]) }

// retiredSet holds the replicas that their nodes must still destroy. The zero value is empty.
type retiredSet struct {
	byUID map[uint64][]Retired // the resource itself may be gone
	count int
}

func (t *retiredSet) add(r Retired) {
	insert(&t.byUID, r.UID, append(t.byUID[r.UID], r))
	t.count++
}

// remove deletes a replica that has been destroyed, and reports whether it was retired.
func (t *retiredSet) remove(c *Gone) bool {
	list := t.byUID[c.UID]
	i := slices.IndexFunc(list, func(r Retired) bool { return r.Kind == c.Kind && r.Replica.Replica == c.Replica })
	if i >= 0 {
		t.shrink(c.UID, slices.Delete(list, i, i+1))
	}
	return i >= 0
}

// forgetNode drops a node's retired replicas, except those on the disk that it has now.
func (t *retiredSet) forgetNode(number uint64, disk string) {
	for uid, list := range t.byUID {
		t.shrink(uid, slices.DeleteFunc(list, func(r Retired) bool {
			return r.Replica.Number == number && r.Replica.Disk != disk
		}))
	}
}

func (t *retiredSet) shrink(uid uint64, rest []Retired) {
	t.count -= len(t.byUID[uid]) - len(rest)
	if t.byUID[uid] = rest; len(rest) == 0 {
		delete(t.byUID, uid)
	}
}

// onNode reports whether a node has a retired replica.
func (t *retiredSet) onNode(number uint64) bool {
	for _, list := range t.byUID {
		if slices.ContainsFunc(list, func(r Retired) bool { return r.Replica.Number == number }) {
			return true
		}
	}
	return false
}

func (t *retiredSet) append(b []byte) []byte {
	b = varint.Append(b, uint64(t.count))
	for _, uid := range slices.Sorted(maps.Keys(t.byUID)) {
		for _, r := range t.byUID[uid] {
			b = appendReplica(varint.Append(appendText(b, string(r.Kind)), uid), &r.Replica)
		}
	}
	return b
}

func (t *retiredSet) read(d *decoder, nodes *nodeTable) {
	last := uint64(0)
	for range d.count(2 + replicaSizeMin) {
		r := Retired{Kind: Kind(d.text()), UID: d.Uint(), Replica: d.replica()}
		switch {
		case d.Err != nil:
			return
		case r.Kind != KindQueue && r.Kind != KindConnector || r.UID < last || nodes.get(r.Replica.Number) == nil:
			d.Fail("a retired replica is out of order or on an unknown node")
			return
		}
		t.add(r)
		last = r.UID
	}
}

// GroupRetired reports whether a group's queue has been deleted for good.
func (s *State) GroupRetired(uid uint64) bool {
	_, known := s.names[uid]
	return !known && uid <= s.version && uid > controlGroup
}

// controlGroup is the id of the control log's group, the smallest there is.
const controlGroup = 1
