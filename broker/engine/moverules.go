package engine

import (
	"weida/broker/control"
	"weida/internal/cluster/feature"
)

// moveRules says what the cluster version lets a Mover do. The version may rise at any time, so the Mover chooses its
// rules before each step. It does so after it has seen the move under way, whose entry may prove a higher version.
type moveRules struct {
	plans          bool // a move may leave out some of the oldest dead messages
	routes         bool // a dead letter may reach any number of queues, also weaker ones
	largeHeaders   bool
	parks          bool // a move whose target does not answer may be set aside
	drops          bool // a message that no binding matches may be dropped
	replies        bool // a dead letter may go to an address of direct reply-to
	severalReplies bool // or to several
	holds          bool // a delayed exchange keeps a dead letter in its own queue
	owes           bool // the remaining targets of a message may be recorded
	handsOver      bool // a target may route a message again
	marksReturns   bool // a dead letter that returns to a queue with a history is marked
}

func (m *Mover) chooseRules() {
	version := m.q.proposer.known()
	m.rules = moveRules{
		plans: version >= control.MaintenanceVersion, routes: version >= feature.RoutedDeadLetters,
		largeHeaders: version >= feature.LargeHeaders, parks: version >= feature.ParkedMoves,
		drops: version >= feature.UnroutableDrops, replies: version >= feature.DeadReplies,
		severalReplies: version >= feature.SeveralDeadReplies, marksReturns: version >= feature.MarkedReturns,
		owes: version >= feature.OwedMessages, holds: version >= feature.DelayQueues,
		handsOver: version >= feature.HandOver,
	}
}
