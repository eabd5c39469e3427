// Package queue owns the state machine of one queue: its messages, subscriptions and producers. It decides which
// message is delivered to which subscription, when it is settled, and how a repeated publish is answered.
//
// A State is driven only by the queue's log. The same commands in the same order give the same state, effects and
// snapshot on every replica. One effect may differ: a replica restored from a snapshot lacks the digests of what
// PublishFrom stored, and reports Duplicate where another reports SeqConflict.
//
// # Guarantees
//
//   - Offsets have no gaps and follow the commit order.
//   - A message is assigned to one subscription at a time, lowest offset first, and never beyond its credit. Credit is
//     an absolute limit on deliveries: it starts at 0 and only rises. One command assigns at most AssignMax messages;
//     CanAssign reports that another is needed.
//   - An accepted or rejected message is never assigned again. Any other is assigned again, with the next attempt.
//   - A settle names an offset, an attempt and a term. It changes nothing unless they match the open delivery.
//   - Only a settle or a purge removes a message. At a limit, new messages are refused.
//   - A producer's sequence identifies one message. While it is at or above the producer's low, a repeated publish
//     gets the offset and term of the first, however late it comes. A repeat with another digest is refused. A refused
//     sequence is not remembered and can be used again.
//   - A claimed producer id has one holder. A Claim by another instance raises the epoch, and publishes of earlier
//     epochs are refused.
//   - Counts always balance: In = Ready + Unsettled + Accepted + Rejected + Purged.
//
// # Memory
//
// Messages are stored in runs in which offset, ref and sequence rise together. A uniform run costs almost nothing per
// message. Otherwise a run holds up to 64 messages, with a column for each field that differs, and a ready message
// costs at most 16 bytes. A large message is a run of its own, about 150 bytes. An unsettled or returned message costs
// about 30 bytes more. A producer costs about 260 bytes, plus 8 for each remembered sequence (at most SequencesMax)
// and 32 for each consecutive range of them.
//
// # Use
//
// The zero State is an empty queue. It is not safe for concurrent use, and no method blocks. Any goroutine may read a
// View while Apply continues. View.Pieces writes a snapshot and a Restorer reads it back, both incrementally. Effects
// do not alias the state, except for Effect.Large and Message.Large, which are immutable.
//
// # Errors
//
// If a command cannot be decoded, the caller must stop applying the log, because this build does not understand it. A
// snapshot that no log can produce is refused with the rule that it breaks. A panic that starts with "bug:" means
// that the caller or this package broke an invariant.
//
// There is no dead-lettering, time to live, delay or priority.
package queue
