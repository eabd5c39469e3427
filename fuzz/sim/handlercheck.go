package main

import (
	"fmt"
	"slices"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/internal/lists"
	"weida/raftstore"
)

// This file compares what the handlers saw and were told with what the log did with their deliveries. It exempts a
// delivery that was open in entries which the log has lost. That needs a data-loss event, or a power cut or a failed
// flush of a queue with one replica.

// delivery names a delivery as a client does.
type delivery struct{ offset, attempt uint64 }

// assignment is one delivery in the log. A message that is withdrawn has several with the same attempt.
type assignment struct {
	queue.Effect
	handled bool // a handler has seen it
	// unchecked is set if the log has lost entries while it was open, or has lost its start or its end.
	unchecked bool
	// doubtful is set if the client does not report the settle as confirmed, whatever the node answers.
	doubtful bool

	endedIn  raftstore.Index // 0 while it is open
	endedAt  micros
	verb     queue.Verb // that ended it; 0 after a timeout or the loss of its consumer
	timedOut bool
}

func (a *assignment) delivery() delivery { return delivery{a.Offset, a.Attempt} }

func (a *assignment) same(b *assignment) bool { return a.delivery() == b.delivery() }

func (a *assignment) String() string {
	return fmt.Sprintf("offset %d, attempt %d, of session %x", a.Offset, a.Attempt, a.Session)
}

// assignmentOf returns the last assignment of an attempt, to the effect's session unless that is 0.
func (k *checker) assignmentOf(r *replica, e queue.Effect) *assignment {
	if s := k.ledger(r.id).stored[e.Offset]; s != nil && !k.outdated(r) {
		for _, a := range slices.Backward(s.assignments) {
			if a.Attempt == e.Attempt && (e.Session == 0 || a.Session == e.Session) {
				return a
			}
		}
	}
	return &assignment{Effect: e, unchecked: true}
}

// handled is called when a client starts a handler.
func (k *checker) handled(client fmt.Stringer, a *assignment) {
	switch {
	case a.unchecked:
	case a.handled:
		k.fail("H2 %v starts a second handler for %v", client, a)
	case a.verb == queue.Withdraw:
		k.fail("H2 %v starts a handler for %v, which is withdrawn", client, a)
	}
	a.handled = true
}

// settleAnswered checks the answer to a settle or an extension. current says that the client has not lost its
// subscription, and repeatable that the queue must recognize a repeat.
func (k *checker) settleAnswered(r *replica, a *assignment, verb queue.Verb, code wire.Code, current, repeatable bool) {
	switch {
	case a.unchecked || k.outdated(r):
	case code == wire.OK && verb != queue.Extend && a.verb != verb:
		k.fail("H1 %v confirms verb %d for %v, which ended by verb %d in entry %d", r, verb, a, a.verb, a.endedIn)
	case code != wire.StaleSettle || !current:
	case a.endedIn == 0:
		k.fail("H1 %v refuses verb %d for %v, which is open", r, verb, a)
	case a.verb == verb && repeatable:
		k.fail("H1 %v refuses to repeat verb %d for %v", r, verb, a)
	case a.timedOut && repeatable:
		k.stats.rule(lateSettleRefused)
	}
	if code == wire.OK && (verb == queue.Accept || verb == queue.Reject) && (!a.unchecked || !a.doubtful) {
		k.settled(r, a.delivery())
	}
}

// resumed returns the assignments of the deliveries that a resumed subscription has open.
func (k *checker) resumed(r *replica, open []queue.Delivery) (list []*assignment) {
	if k.note("%v resumes a subscription with %v", r, open); len(open) > 0 && r.queue.Owned() {
		k.stats.rule(resumeAtOwner)
	}
	for _, d := range open {
		list = append(list, k.assignmentOf(r, queue.Effect{Offset: d.Offset, Attempt: d.Attempt, Term: d.Term}))
	}
	return list
}

// notResumed checks a delivery that a handler has, and that its resumed subscription does not list.
func (k *checker) notResumed(client fmt.Stringer, a *assignment) {
	if !a.timedOut && !a.unchecked {
		k.fail("H3 %v has resumed without %v, which has not timed out", client, a)
	}
}

// superseded checks a stream whose subscription goes to another one. A consumer must not be ended by a stream that it
// has given up itself.
func (k *checker) superseded(s *consumerStream) {
	h := k.ledger(s.r.id).model.holders[s.engine.Subscription()]
	if !s.closed && s.token != 0 && h != nil && h.token == s.token && !wait.Closed(s.term.Done()) {
		k.fail("H3 %v is superseded by one of its own streams", s.client)
	}
}

// rewindAssignments exempts the deliveries from the checks that had not ended in the entries up to end.
func (s *stored) rewindAssignments(end raftstore.Index) {
	for _, a := range s.assignments {
		a.unchecked = a.unchecked || a.endedIn == 0 || a.endedIn > end
	}
}

// ranOnce checks at the end of a maintenance run that every message had one handler.
func (k *checker) ranOnce(g raftstore.GroupID) {
	l := k.ledger(g)
	for _, offset := range sortedKeys(l.stored) {
		s := l.stored[offset]
		runs := lists.Count(s.assignments, func(a *assignment) bool { return a.handled })
		if runs != 1 {
			k.fail("M1 %v has had %d handlers", s.m, runs)
		}
	}
}
