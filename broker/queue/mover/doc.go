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
// # Several targets
//
// A message with several targets has one move for each, so all of these rules hold per target. In all but the last,
// EndMove keeps the message and records the target in the source's state, as ranges of offsets. The last one removes it
// if a copy is on as many replicas as the source. EndDead does that if the remaining targets are unbound instead. A
// move takes every message that its target lacks, so each target gets them in the order of their deaths. If one of them
// has further targets, the move keeps them all, and EndDead removes the others.
//
// Full queues in a cycle would wait for each other. Around any cycle, some queue is at least as full as the next. Its
// mover may then use the producer id weida-mover/overflow/UID, which a target with dead messages exempts from its
// limits. Such moves even out the queues, and publishers get room only below a limit, so the cycle does not grow.
//
// # When a move fails
//
// Step 1 is the opening of the target, and step 2 is BeginMove.
//
//   - The target is missing, unreachable or being deleted before step 2. No move begins. The dead messages can be
//     purged, or follow a new policy.
//   - The target is full. The move is taken back, so that other targets go on. One dead letter is tried again at least
//     every 3 s.
//   - A target of a dead-letter exchange fails during a move, or does not answer for 2 s. ParkMove makes the messages
//     dead again and keeps their sequences, so that moves to other targets go on. The mover opens the target in the
//     background. The next BeginMove to it resumes the parked move. The 2 s double each time, so a slow target still
//     gets its messages.
//   - The target of a redrive does not answer before the move begins. The mover opens the target in the background, and
//     moves dead letters meanwhile. The redrive fails after 8 s.
//   - A target is at the quota of another team. Once the other targets have their copies, Owe records the remaining
//     ones. Up to 64 MiB of such messages count against no limit or quota of the source.
//   - A weaker exclusive target does not answer for 15 s. The mover notes the gap, which closes the queue's connection,
//     and leaves the target out.
//   - A message is too large for the target, or cannot be read. The mover opens the target again. If that has the
//     message from an earlier leader, EndMove removes it. Otherwise AbortMove takes the move back, and the next
//     BeginMove lists the other messages. The leader keeps such messages in memory, and tries them again at least once
//     a minute.
//   - The client that named the dead-letter queue loses its permission. No move begins. One under way ends as in the
//     next row.
//   - The policy names another dead-letter queue during a move, or none. The old target confirms the messages that it
//     has stored, and AbortMove takes the others back. They wait while the old target cannot be opened.
//   - The policy has no dead-letter queue any more. Messages that were dead before go on waiting, without a mover,
//     until one is named or the queue is purged.
//   - The target is deleted during a move. AbortMove takes the unconfirmed messages back. A new queue of that name has
//     another uid, and gets them by a new move.
//   - The source is deleted. Its drain includes its dead messages. The target's leader then ends the producer id.
//   - The source's log is taken back, by a recovery or by a power cut of a written queue. Step 1 keeps new sequences
//     above the used ones. A move whose sequences the target refuses is aborted and begun again. A message may then
//     arrive twice, but is not lost.
//
// The reason for a wait is kept in the leader's memory, so trouble adds nothing to the control log. A mover's goroutine
// and the node's connection for movers end one second after the last move.
//
// # An operator's actions are commands of the queue
//
// A pause, a closed consumer, a removal and a move are entries of the queue's own log. They therefore outlast a change
// of leader, need no control group, and have one order with the deliveries. Whether a message is held is decided when
// the command is applied, so a removal never takes a message that a worker has just got.
//
// A move of selected messages is the move above. BeginMove also records where each message was: ready, delayed, dead or
// behind others of its group. AbortMove puts it back there.
//
// A search changes nothing and is in no log. Each request reads a bounded part of the queue, and names the offset at
// which the next one goes on.
//
// # Delayed exchanges
//
// A delayed message takes these steps through the delay queue of its exchange X:
//
//   - publish: Routing stops at a delayed exchange if the message asks for a delay. The delay queue gets that copy,
//     scheduled and with x-delay negated. The header weida-held keeps its time to live and its own due time.
//   - due: The queue makes the message dead, so it is never ready, and the order of deaths is that of the due times.
//   - route: The mover routes it from X by the bindings of that moment, with one move for each target. It adds no
//     header of a dead letter. Its producer id, weida-mover/due/UID, vouches for no origin.
//
// These rules apply:
//
//   - an exclusive or weaker target: Its copy replaces the original, as the answer to a publish would.
//   - a full or silent target: The message waits for it, and the others get their copies. The queue then records that
//     it owes the message to that target, and routes it no more. A subscriber that restarts meanwhile does not get it
//     again.
//   - an owed target ends: The debt ends too. If a hash had chosen that target, the message goes to the next queue of
//     its key.
//   - many messages wait: The leader remembers how many of the first ones wait for blocked targets, and a plan begins
//     behind them.
//   - bindings: The mover's registry is as recent as that of a publish.
//   - no route: The message waits, and is reported. An AMQP listener notes in weida-held that a message has a route to
//     a lasting queue. For an AMQP message without that note, the mover lets its registry catch up and routes again.
//     It then drops and counts the message, unless a stopped binding matches. It does the same with a dead letter that
//     its own queue would drop.
//   - the life of the queue: The control leader creates it, with three replicas once the cluster has three members. A
//     publisher waits for that. A refusal by this queue never counts as "unbound".
//   - X is deleted: The same entry deletes the queue.
//   - X ends with its last binding: The queue stays for the next exchange of that name. Due messages that may be dropped
//     wait five minutes for one, and as long again for their bindings. The queue expires only when it is empty.
//   - a backup: The queue names X as its dead-letter exchange, so it is copied before its targets, or held in a cycle.
//     A restore sets restoring until all bindings exist, and the mover waits for that.
//
// Only the role admin reaches the queue by its name. It takes no policy and no defaults, and lists leave it out. A
// quota that covers X covers its bytes. The price is that all delayed messages of an exchange pass one leader, and are
// stored twice.
//
// # An ownerless queue is named in the control log
//
// Every node routes by the registry, and only a queue's leader knows that an auto-delete queue has lost its last
// consumer. That leader therefore proposes Owners, and again when a consumer or a declare returns. A consumer that may
// resume still counts, so a change of leader moves no keys. While the registry names any queue, each leader compares it
// with its queues four times a second, which corrects a late entry of an earlier leader. A dead letter or a due message
// with only ownerless targets waits.
//
// A hash gives a message to one queue only, and the owner may have been silent for 15 s. The leader therefore hands
// over those messages: its mover asks the routes for each one's successor, and moves it there like one that an operator
// has selected.
//
//   - It does that before it proposes Owners, so that later messages of a key stay behind. It does so again for those
//     that were on their way meanwhile, and before the deletion.
//   - The queue's log records which messages a node has routed. Any producer can write the header that names an
//     exchange, and could otherwise publish into queues without the permission.
//   - That record is cleared when a last consumer leaves that was not suspended. Its backlog would overtake the
//     deliveries that it still holds, and be missing if it reconnects.
//   - A message without a successor loses its record too, because an alternate exchange may have it.
package mover
