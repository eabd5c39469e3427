package amqp

import (
	"time"

	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
	"weida/internal/host/wait"
)

// Other nodes confirm copies for this node's exclusive queues while they cannot reach it. AMQP has no way to report a
// gap, so a queue that may never get such a copy loses its connection. docs/internals/design.md has the invariant.

const (
	// missedRound is the time between two looks at the notes. A pause of this process counts as one round.
	missedRound = time.Second
	// missedRounds is how many rounds a note may stay, and for how many this node may be cut off.
	missedRounds = 15
)

// noteKey names the control.CopyNote of one queue.
type noteKey struct{ queue, node, incarnation, id uint64 }

// watchCopyNotes closes the connections whose exclusive queues may have missed a copy, until the server closes.
//
//	what it finds                                          whose connections it closes
//	a report of a gap, or a note of a restarted node       that queue's
//	a note that has stayed for missedRounds                that queue's
//	that the other nodes have deleted the queue            that queue's
//	no link to the control leader for missedRounds         those of all exclusive queues of this node
//	a node that is down or has restarted, and has no note  none
func (s *Server) watchCopyNotes() {
	var ages map[noteKey]int
	for cutOff := 0; wait.Tick(s.ctx, missedRound); {
		cutOff++
		if !s.o.IsCutOff() {
			cutOff = 0
		}
		var missed []control.Queue
		s.declarer.Read(func(state *control.State) {
			missed, ages = overdueNotes(state, ages)
			if cutOff > 0 && cutOff%missedRounds == 0 {
				missed = state.ExclusiveQueues(func(*control.Queue) bool { return true })
			}
		})
		for i := range missed {
			if q := &missed[i]; q.Spec.IsExclusive() {
				s.CopyMissed(q.Metadata.Name, q.Spec.Lifetime.Exclusive)
			}
		}
	}
}

// overdueNotes returns the queues with a note that has stayed too long, or whose node has lost the copies. It takes and
// returns the rounds for which each note has stayed.
func overdueNotes(state *control.State, before map[noteKey]int) (queues []control.Queue, ages map[noteKey]int) {
	ages = make(map[noteKey]int)
	for _, note := range state.CopyNotes() {
		key := noteKey{note.Queues[0], note.Node, note.Incarnation, note.ID}
		ages[key] = before[key] + 1
		node, isMember := state.NodeOf(note.Node)
		if ages[key] >= missedRounds || !isMember || node.Status.Incarnation > note.Incarnation {
			q, _ := state.QueueOf(key.queue) // a note ends with its queue
			queues = append(queues, q)
		}
	}
	return queues, ages
}

// CopyMissed closes the connections that read an exclusive queue, if that is on this node. s may be nil.
func (s *Server) CopyMissed(queue string, owner control.Exclusive) {
	if s == nil || owner != s.o.Exclusive(owner.Connection) {
		return
	}
	requesters := s.replies.connectionsOf(owner.Connection)
	for _, c := range s.openConnections() {
		if c.id == owner.Connection || requesters[c] {
			c.failAfterInput(frame.ConnectionError(frame.ConnectionForced, "the exclusive queue %.100q may have missed "+
				"messages, because it was full or another node could not reach it; connect again", queue))
		}
	}
	s.replies.retire(owner.Connection) // the note stays with the queue, so later requesters need a new one
}
