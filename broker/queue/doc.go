// Package queue owns the state machine of one queue: its messages, subscriptions and producers. It decides which
// message is delivered to which subscription, when it is settled, and how a repeated publish is answered.
//
// A State is driven only by the queue's log. The same commands in the same order give the same state, effects and
// snapshot on every replica. One effect may differ: a replica restored from a snapshot lacks the digests of what
// PublishFrom stored, and reports Duplicate where another reports SeqConflict.
//
// What happens to a message inside a queue belongs in this folder, whatever the protocol. The subfolders are engine
// (runs the state machine on a node, with evidence and time), mover (dead letters, redrives and other moves between
// queues), quota (the bytes of quotas), search and traffic (counts that are not replicated).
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
//
// # Messages are stored as runs
//
// The state machine keeps messages as runs in a copy-on-write B+tree. A run of messages with one length, one producer
// and consecutive references and sequences needs no memory per message. Other runs cover at most 64 offsets. They hold
// a presence bitmap and packed columns of differences.
//
// A snapshot is a view of the tree. Taking it costs constant time, and it is written while Apply continues. Its bytes
// depend only on the messages, not on the runs, so all replicas produce identical snapshots. A sorted slice would need
// a copy for each snapshot. A map would cost about 100 bytes per message.
//
// The queue remembers 1,024 sequences per producer, starting at the lowest unanswered one. That equals the producer's
// window, so it covers every message that the producer can still ask about. The ids of retired producers are kept while
// they have messages in the queue, up to the limit on producers.
//
// # The index of a history is stored as bodies
//
// Kept messages stay where they were written. A block of up to 8,192 has an index of about three bytes for each, which
// every replica derives from the log. The leader proposes that index as a body, and each replica compares the digest.
// The state then keeps one row for the block. Checksums, scrub, repair, compaction and installs need nothing new, and
// the store's format stays. An index of at most 64 bytes stays in its row, so a small limit or a slow queue adds no
// entries.
//
// Indexes and a few refused or repeated bodies belong to the open block, so refs form long runs. Refused bodies beyond
// a sixteenth of a block are freed: they count for no limit, and a flood of them must not fill the disk.
//
// Age counts in queue time, which already withstands one wrong clock. Wall times serve only for seeking. The next
// message closes a block that is old, and a cut may take the open one. An idle queue therefore writes one entry for
// each cut and no other.
//
// A reader has one stream, with credit in bytes. Large bodies travel on it in pieces, so a reader can resume within
// one, and a slow reader holds none of its connection's body streams.
//
// # Priorities are packed by offset
//
// A priority is a header of the message, so whatever copies a message keeps it. The leader also puts it into the
// publish command, because the state machine reads no bodies.
//
// A set of ranges for each priority would need a range for almost every message once priorities are mixed. Instead a
// block of 64 offsets has five words for their priorities, and two that mark the ready messages
// (broker/queue/priorities.go). An index has one bit for each block and priority, so the next message is found without
// a scan. That costs about one byte per message. A queue without priorities has no blocks, and its snapshots have no
// field for them.
//
// Draining by priority leaves gaps between all remaining messages. Lists of bodies are therefore packed in memory, at
// about three bytes for each run (raftstore/internal/codec/runlist.go), and a purge hands over the freed bodies as one
// view.
//
// # Message groups take turns by ticket
//
// A group's name is a header, and the publish command has 64 bits of its SHA-256. Two names with one hash become one
// group, which breaks no order. A group admits as many messages as its concurrency, and links the others in a list
// (broker/queue/groups.go). No command scans the backlog.
//
// An admitted message gets a rising ticket, and the lowest ticket is assigned next. The lowest offset would not be
// fair: fifty old backlogs would keep ten workers from ever reaching a new group. With tickets, that group waits for
// one turn of each other.
//
// # Idempotency keys
//
// Keys are kept in the order of their publishes, in chunks of 256 entries of 36 bytes (broker/queue/keys.go). A
// snapshot shares the chunks, and expiry drops them whole. The index is a chained hash table that grows one bucket at a
// time, and is rebuilt when a snapshot is read. No command therefore visits all keys. A Go map would take more than
// twice the memory, and a snapshot would have to copy it.
//
// # Deadlines are stored by offset
//
// A queue needs the deadline of a given message, and the earliest of all. One trie by offset answers both, because each
// node holds the lowest time below it (broker/queue/column.go). That costs about 10 bytes per deadline. A heap with an
// index by offset would cost several times as much, and a snapshot would have to copy it.
//
// The time to live of a queue needs no entry per message. Publish times rise with the offset, so only the lowest
// waiting message can be the next to expire, or the lowest of each span of spared. A queue keeps at most 4,096 publish
// times. Beyond that it merges neighbours into the later one, so a message expires late by about 1 % of its age at
// most, and never early.
//
// # A consumer that timed out gets only first attempts
//
// Credit is an absolute count, so a hung consumer may have much of it left. It would take its timed-out messages back
// and use up their attempts. Cutting it off would idle a consumer that lost only one delivery. So while a healthy
// consumer is attached, it gets one new message at a time, and only one for which no other consumer has credit. Its
// next settle ends that restriction (broker/queue/assign.go).
//
// # Scheduled messages
//
// A message with a due time is scheduled: it gets its offset at once, and its place and its time to live when it is due
// (broker/queue/schedule.go). The header weida-due says so, and copies, moves and backups therefore need no field of
// their own. A backup writes the due time into that header as a time of day. The queue compares such a time with that
// of its Ticks, because queue time stands still during a restore.
//
// When a scheduled message arrives, it gets the next number, and the queue records the next offset (order.go).
// Deliveries, moves and backups take the order from those two. A backup writes the number in place of the due time. It
// gives that to the ordinary messages behind it too, because a restore loads by offset. They all arrive after the load,
// and new publishes wait until then.
//
// A move sends what is left of a delay, so that no wall clock matters. It also writes the source's due time into the
// header. The target keeps the order of those times, however long each message has taken (schedule_follow.go).
//
// # Resume withdraws what never arrived
//
// A resumed subscription lists its open deliveries, and the client withdraws those that its application has not seen.
// The queue then assigns them again with the same attempt. Sending them again directly would need a second path beside
// assignment, with its own credit and order. The log needs no list of what the client holds.
//
// A repeated settle must not be confused with one that came after a timeout. A subscription remembers its timeouts,
// which are rare, and takes any other delivery that has ended for one that its consumer settled. Leases have no lasting
// subscription, so the queue remembers a hash of each recent settle of a lease instead.
//
// A withdrawn message keeps its attempt number, so offset and attempt do not identify a delivery that is withdrawn. On
// a stream the session tells them apart, and for a lease the token of its poll.
//
// # A queue counts a compressed message by its original
//
// Limits, reported sizes and duplicate detection use the original bytes. A retry is then a duplicate under any codec,
// and whether a restore or a redrive fits its target does not depend on how well it compresses.
//
// A compressed body is a list of independent blocks, so decoding takes the same memory for any body. The protocol and
// the store both announce a body's length before its bytes, so the compressed blocks wait in memory. Beyond a limit,
// the rest of the body follows uncompressed. The alternatives were to compress twice or to write a temporary file.
package queue
