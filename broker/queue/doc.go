// Package queue owns the state machine of one queue: its messages, subscriptions and producers. It decides which
// message is delivered to which subscription, when it is settled, and how a repeated publish is answered.
//
// A State is driven only by the queue's log. The same commands in the same order give the same state, effects and
// snapshot on every replica. One effect may differ: a replica restored from a snapshot lacks the digests of what
// PublishFrom stored, and reports Duplicate where another reports SeqConflict.
//
// # Guarantees
//
//   - Offsets have no gaps and follow the commit order. Only the restore of a history skips some.
//   - The ready message with the highest priority is assigned first, and within a priority the lowest offset. A message
//     keeps its priority while it is present.
//   - Message groups take turns instead, and each has at most Policy.GroupConcurrency messages that are ready or under
//     delivery. With 1, a message is assigned only after all earlier ones of its group are dead or removed. See
//     groups.go.
//   - A message is assigned to one subscription at a time, and never beyond its credit. Credit is an absolute limit on
//     deliveries: it starts at 0, and only a withdrawal or an Attach with a token lowers it. One command assigns at
//     most AssignMax messages; CanAssign reports that another is needed.
//   - An accepted or rejected message is never assigned again. Any other is assigned again until it is dead,
//     with the next attempt unless it was withdrawn.
//   - A settle names an offset, an attempt and a term. It changes nothing unless they match the open delivery.
//   - A paused queue assigns nothing; see pause.go.
//   - Only a settle, a purge, a Remove, the end of a move, or its death without a dead-letter queue removes a message.
//     At a limit, new messages are refused; OverflowMoverID describes the one exception. Only a policy with a maximum
//     length drops the oldest instead; see maxlength.go. Such a dead letter is also removed if it is unroutable.
//   - A message is not assigned before its delay has ended, or after its time to live.
//   - A scheduled message joins the queue when it is due. Its order and its time to live count from then, and not from
//     its offset and its publish. With Policy.Delays it is dead then instead. See schedule.go.
//   - A producer's sequence identifies one message. While it is at or above the producer's low, a repeated publish
//     gets the offset and term of the first, however late it comes. A repeat with another digest is refused. A refused
//     sequence is not remembered and can be used again, unless it has become a dead letter; see maxlength_reject.go.
//   - An idempotency key identifies one message too. A publish with a remembered key gets the offset and term of the
//     first, or is refused if its digest is another. The queue remembers the keys of its last Policy.Keys stored
//     messages that have one, each for Policy.KeyWindow, whether or not the message is still present.
//   - A claimed producer id has one holder. A Claim by another instance raises the epoch, and publishes of earlier
//     epochs are refused.
//   - History has every message since it was set, except for the oldest ones that a limit or a CutHistory has removed.
//     A limit never removes a message early. See history.go.
//   - Counts always balance: In = Present() + Removed().
//
// # Parts
//
// State has these parts: backlog, expiries, messageGroups, subscriptionTable, producerTable, keyTable, moves, lifetime,
// pause, losses, history and readerTable. A part points to no other part, and its files have its section of a snapshot.
// State.Apply passes a command to its part or to the file of its topic, such as publish.go, attach.go, settle.go or
// tick.go, and then assigns messages (assign.go). Every message leaves the backlog through State.release.
//
// # States of a message
//
// A present message is ready, delayed, unsettled or dead. An attempt fails by a release, by its deadline, or by the
// loss of its consumer. The message is then dead if that was attempt Policy.MaxAttempts or it has expired. Otherwise it
// is delayed for the release's delay or the backoff; the loss of a consumer has none. A reject makes it dead at once. A
// ready or delayed message dies when it expires.
//
// With Policy.DeadLetter, a dead message waits for a move. Without, it is removed and counted; those that were waiting
// when the policy changed go on waiting. A move fixes its messages and a sequence for each, so any leader can repeat it
// and the target drops the copies. Only EndMove, AbortMove and ParkMove take a message out of a move. A queue stores a
// mover's sequences without gaps, so the mover's next sequence tells which messages of a move have arrived. A dead
// message with several targets has one move for each; see copies.go, owed.go and move_parked.go.
//
// A publish can restore a message of a backup with its age (see expiries.go), or as dead. backlog_origins.go says
// whose origin headers a redrive may trust.
//
// # Time
//
// The queue time is in milliseconds. Only Tick moves it, and never backwards. A deadline is the queue time plus a
// duration, exactly; the caller rounds. A Tick fires at most FireMax deadlines, and NextDeadline says when the next one
// has work. What happened before the first Tick counts as happening then.
//
// # Deadlines of deliveries
//
// A delivery that times out has used its credit. Its subscription is stalled until it settles or extends anything, or
// attaches again. While another consumer is attached, has given credit and is not stalled, a stalled one gets only
// first attempts, one at a time, and only those for which no other has credit. Under Policy.SingleActiveConsumer it
// moves to the end of the line instead, and the next one starts when no other delivery is open.
//
// A Lease attaches a poll. Its deliveries belong to its identity and always have a deadline. They outlive the poll and
// the leader, and SettleLease ends them.
//
// # Withdraw and resume
//
// A delivery that no handler has seen can be withdrawn. The message is then ready again, and the delivery has used no
// attempt. A subscription with a token keeps its open deliveries while its consumer reconnects, and they do not time
// out meanwhile. A settle that repeats one whose answer was lost has the effect Repeated. See resume.go and
// settle.go.
//
// # Versions
//
// Command.Extended reports the commands that need cluster version 5. After the first of them, a state writes snapshots
// of version 4. command_codec.go defines the encoding of commands, and snapshot.go describes that of snapshots.
// From cluster version 7 on, a new field of either is a tag in extension.go.
//
// # Memory
//
// Messages are stored in runs in which offset, ref and sequence rise together. A uniform run costs almost nothing per
// message. Otherwise a run holds up to 64 messages, with a column for each field that differs, and a ready message
// costs at most 16 bytes. A large message is a run of its own, about 150 bytes. An unsettled message costs about 50
// bytes more, and a returned one 30. A producer costs about 260 bytes, plus 8 for each remembered sequence (at most
// SequencesMax) and 32 for each consecutive range of them. A delay, a time to live, a deadline and being blocked each
// cost about 10 bytes per message, and being dead 30. Publish times take at most about 100 KiB, a tombstone about 25
// bytes, an idempotency key about 43, and a message group about 250. Priorities cost under two bytes for each offset
// from the first message that has one to the last. A scheduled message costs about 10 bytes until it is due, and then
// 50.
//
// # Use
//
// The zero State is an empty queue. It is not safe for concurrent use, and no method blocks. Any goroutine may read a
// View while Apply continues. View.Pieces writes a snapshot and a Restorer reads it back, both incrementally. Effects
// do not alias the state, except for Effect.Large, Effect.Scattered and Message.Large, which are immutable.
//
// # Errors
//
// If a command cannot be decoded, the caller must stop applying the log, because this build does not understand it. A
// snapshot that no log can produce is refused with the rule that it breaks. A panic that starts with "bug:" means
// that the caller or this package broke an invariant.
package queue
