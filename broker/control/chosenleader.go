package control

import (
	"maps"
	"slices"

	"weida/internal/lists"
	"weida/internal/varint"
)

// The balance of leaderships leaves a queue alone whose leader an operator has chosen. The choice ends when another
// node is designated, as in a drain, and when a rebalance begins. All of this needs feature.ChosenLeaders.

// noteChosenLeader records or ends the choice, after a queue's Place was admitted. It reports whether a new choice
// was recorded.
func (t *placementTable) noteChosenLeader(c *Place) bool {
	lead := c.Want[slices.IndexFunc(c.Want, func(w Spot) bool { return w.Lead })].Number
	switch {
	case t.chosenLeaders[c.UID] == lead:
	case c.Reason == MoveChosenLeader:
		insert(&t.chosenLeaders, c.UID, lead)
		return true
	default:
		delete(t.chosenLeaders, c.UID)
	}
	return false
}

// withoutChosenLeaders returns a new list with the queues whose leaders the balance may move.
func (t *placementTable) withoutChosenLeaders(queues []*Queue) []*Queue {
	return lists.Filter(queues, func(q *Queue) bool { return q.HasGroup() && t.chosenLeaders[q.Metadata.UID] == 0 })
}

// writeChosenLeaders adds a uid and a node's number for each choice, in order of uid.
func (t *placementTable) writeChosenLeaders(add func([]byte)) {
	for _, uid := range slices.Sorted(maps.Keys(t.chosenLeaders)) {
		add(varint.Append(nil, uid, t.chosenLeaders[uid]))
	}
}

func (t *placementTable) readChosenLeader(d *decoder, find func(Kind, uint64) object) {
	uid, number := d.Uint(), d.Uint()
	if find(KindQueue, uid).queue == nil || t.chosenLeaders[uid] != 0 || number == 0 {
		d.Fail("the queue is unknown or repeated, or the node is missing")
		return
	}
	insert(&t.chosenLeaders, uid, number)
}
