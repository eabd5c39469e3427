// Package queue owns the state machine of one queue: its messages, subscriptions and producers. It decides which
// message is delivered to which subscription, when it is settled, and how a repeated publish is answered.
//
// A State is driven only by the queue's log. The same commands in the same order give the same state, effects and
// snapshot on every replica. One effect may differ: a replica restored from a snapshot lacks the digests of what
// PublishFrom stored, and reports Duplicate where another reports SeqConflict.
//
// What happens to a message inside a queue belongs in this folder, whatever the protocol. The subfolders are engine
// (runs the state machine on a node, with evidence and time), mover (dead letters, redrives and other moves between
// queues), pool (many queues in one group), quota (the bytes of quotas), search and traffic (counts that are not
// replicated).
//
// # Guarantees
//
//   - Offsets have no gaps and follow the commit order. Only the restore of a history skips some.
//   - The ready message with the highest priority is assigned first, and within a priority the lowest offset. Message
//     groups take turns instead (groups.go).
//   - A message is assigned to one subscription at a time, and never beyond its credit. It is not assigned before its
//     delay has ended, after its time to live, or while the queue is paused.
//   - An accepted or rejected message is never assigned again. Any other is assigned again until it is dead,
//     with the next attempt unless it was withdrawn.
//   - A settle names an offset, an attempt and a term. It changes nothing unless they match the open delivery.
//   - Only a settle, a purge, a Remove, the end of a move, or its death without a dead-letter queue removes a message.
//     At a limit, new messages are refused. Only a maximum length drops old ones (maxlength.go).
//   - A producer's sequence identifies one message, and so does an idempotency key. While the queue remembers it, a
//     repeat gets the offset and term of the first publish. A repeat with another digest is refused.
//   - A claimed producer id has one holder. A Claim by another instance raises the epoch, and publishes of earlier
//     epochs are refused.
//   - A history has every message since it was set, except for the oldest ones that a limit or a CutHistory has
//     removed. A limit never removes a message early.
//   - Counts always balance: In = Present() + Removed().
//
// # Where to begin
//
// [State] describes the states of a message and its cost in memory. [State.Apply] passes a command to the file of its
// topic, such as publish.go, attach.go, settle.go or tick.go, and then assigns messages (assign.go). Every message
// leaves through State.release. command_codec.go has the encoding of commands, and snapshot.go that of snapshots. A new
// field of either is a tag in extension.go.
//
// The zero State is an empty queue. It is not safe for concurrent use, and no method blocks. Any goroutine may read a
// [View] while Apply continues.
//
// If a command cannot be decoded, the caller must stop applying the log, because this build does not understand it. A
// snapshot that no log can produce is refused with the rule that it breaks. A panic that starts with "bug:" means
// that the caller or this package broke an invariant.
package queue
