package control

import (
	"maps"
	"slices"

	"weida/internal/varint"
)

// The balance of leaderships leaves a queue alone whose leader an operator has chosen. The choice ends when another
// node is designated, as in a drain, and when a rebalance begins. All of this needs feature.ChosenLeaders.

// noteChosenLeader records or ends the choice, after a queue's Place was admitted. It reports whether a new choice
// was recorded.
func (s *State) noteChosenLeader(c *Place) bool {
	lead := c.Want[slices.IndexFunc(c.Want, func(w Spot) bool { return w.Lead })].Number
	switch {
	case s.chosenLeaders[c.UID] == lead:
	case c.Reason == MoveChosenLeader:
		insert(&s.chosenLeaders, c.UID, lead)
		return true
	default:
		delete(s.chosenLeaders, c.UID)
	}
	return false
}

// queuesToBalance returns the queues without a chosen leader, in order of uid.
func (s *State) queuesToBalance() []*Queue {
	return slices.DeleteFunc(s.queues.byUID(), func(q *Queue) bool { return s.chosenLeaders[q.Metadata.UID] != 0 })
}

// writeChosenLeaders adds a uid and a node's number for each choice, in order of uid.
func (s *State) writeChosenLeaders(add func([]byte)) {
	for _, uid := range slices.Sorted(maps.Keys(s.chosenLeaders)) {
		add(varint.Append(nil, uid, s.chosenLeaders[uid]))
	}
}

func (s *State) readChosenLeader(d *decoder) {
	uid, number := d.Uint(), d.Uint()
	if s.findUID(KindQueue, uid).queue == nil || s.chosenLeaders[uid] != 0 || number == 0 {
		d.Fail("the queue is unknown or repeated, or the node is missing")
		return
	}
	insert(&s.chosenLeaders, uid, number)
}
