package control

import (
	"weida/broker/control/feature"
	"weida/internal/varint"
)

const numberOwners = 70

// Owners says which auto-delete queues have lost their last consumer, and which are in use again. Routing treats the
// former as ownerless; see routing.Table.SetOwnerless. It needs cluster version 12.
//
// Every node routes by the registry, but only a queue's leader knows its consumers, so that leader proposes this. A
// consumer that may resume still counts, so a change of leader moves no keys. While the registry names any queue, each
// leader compares it with its own queues four times a second. That corrects a late entry of an earlier leader.
type Owners struct {
	Gone, Back []uint64 // the uids of queues
}

// CollectsResults reports whether an auto-delete queue states an expiry of its own, and has no binding. Celery collects
// results in such a queue, and cancels its consumer after each. The queue must stay, and stay a route, meanwhile.
func (s *State) CollectsResults(q *Queue) bool {
	if q.Spec.Lifetime.Expires == 0 {
		return false
	}
	for range s.exchanges.routes.To(q.Metadata.UID, "", "") {
		return false
	}
	record := q.Spec.PolicyRecord()
	return !record.Definition.has(keyExpires) || record.Own.has(argumentPrefix+keyExpires)
}

// setOwners applies an Owners. It changes no resource.
func (s *State) setOwners(c *Owners) Result {
	r := requirement{"ownerless queues need", feature.OwnerlessQueues}
	if err := r.check(KindCluster, "", s.ClusterVersion()); err != nil {
		return Result{Err: err}
	}
	routes := &s.exchanges.routes
	for _, uid := range c.Gone {
		routes.SetOwnerless(uid, s.findUID(KindQueue, uid).queue != nil)
	}
	for _, uid := range c.Back {
		routes.SetOwnerless(uid, false)
	}
	routes.SetVersion(s.version)
	return Result{}
}

func (c *Owners) append(b []byte) []byte {
	b = append(b, numberOwners)
	for _, uids := range [][]uint64{c.Gone, c.Back} {
		b = varint.Append(varint.Append(b, uint64(len(uids))), uids...)
	}
	return b
}

func (d *decoder) owners() *Owners {
	c := new(Owners)
	for _, uids := range []*[]uint64{&c.Gone, &c.Back} {
		for range d.count(1) {
			*uids = append(*uids, d.Uint())
		}
	}
	return c
}

func (s *State) writeOwnerless(add func([]byte)) {
	for _, uid := range s.exchanges.routes.Ownerless() {
		add(varint.Append(nil, uid))
	}
}

func (s *State) readOwnerless(d *decoder) {
	uid := d.Uint()
	if s.findUID(KindQueue, uid).queue == nil || s.exchanges.routes.IsOwnerless(uid) {
		d.Fail("the queue is unknown or repeated")
	}
	s.exchanges.routes.SetOwnerless(uid, true)
}
