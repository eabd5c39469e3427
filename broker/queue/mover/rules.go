package mover

import "weida/broker/control/feature"

// moveRules says what the cluster version lets a Mover do. The version may rise at any time, so the Mover chooses its
// rules before each step. It does so after it has seen the move under way, whose entry may prove a higher version.
type moveRules struct {
	holds     bool // a delayed exchange keeps a dead letter in its own queue
	owes      bool // the remaining targets of a message may be recorded
	handsOver bool // a target may route a message again
}

func (m *Mover) chooseRules() {
	reached := m.q.Allows
	m.rules = moveRules{
		holds: reached(feature.DelayQueues), owes: reached(feature.OwedMessages), handsOver: reached(feature.HandOver),
	}
}
