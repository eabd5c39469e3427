// Package mover takes messages from one queue to another exactly once: dead letters, the due messages of a delayed
// exchange, redrives, selected messages and hand-overs. It decides where each goes and when its original may leave.
//
// A [Mover] runs on the leader of the source, which is an [engine.Queue]. It reaches the registry and the target
// through a [Port]. It has no network code and starts no goroutine, so the simulator runs it too.
//
// docs/internals/design.md gives the reasons for the steps of a move:
//
//	open the target ─▶ BeginMove ─▶ publish, until the target confirms ─▶ EndMove
//
// BeginMove fixes the messages, the target's uid and their sequences in the log. Every leader therefore publishes the
// same messages with the same sequences, and the target drops the copies.
//
// A mover publishes only after a commit in this queue that follows its opening of the target. A deposed leader's
// producer is therefore either fenced by the new leader's, or never publishes.
//
// # Where to begin
//
// [Mover.Step] takes one step, and lists what happens when a move fails. advance.go publishes a move. These files
// choose the messages and their targets:
//
//	plan.go, route.go        dead letters, which may have several targets
//	due.go                   the messages of a delayed exchange
//	redrive.go, selected.go  the moves that an operator asks for
//	handover.go              the hashed messages of a queue that has lost its last consumer
//	overflow.go, owed.go     cycles of full queues, and targets at another team's quota
package mover
