// Package amqp is a node's AMQP 0-9-1 listener. It is a Go client of its own node, and acts on behalf of each client
// that logs in. The node forwards the streams to the queue's leader, so any node serves any queue.
//
// One goroutine reads each connection, and calls a method of channel for each AMQP method. These calls and the hooks
// that end a channel or a connection hold connection.turn, so they never run at the same time. Frames may be sent from
// any goroutine, and sending never blocks.
//
// docs/reference/amqp.md has the rules for users. The sections below add their timers and rare cases.
//
// # Order and cost of methods
//
// A method with a reply first waits for its channel's earlier publishes and acks. A basic.get is stored together with
// the acks of earlier gets instead. A slow method delays only its own connection, but a wide fan-out competes with
// others for the CPU. The time of each method grows with:
//
//   - a close, a settle or basic.recover: the open deliveries of the channel, which take about 1 KiB each.
//   - a declare, a bind or an unbind: its arguments; a change also takes commits of the control group.
//   - a deletion or a purge: the bindings or the messages that it removes.
//   - basic.publish: its size, its routing, and its queues. Each further queue counts 128 bytes among the connection's
//     messages without an outcome.
//   - basic.consume, basic.cancel, basic.get: commits of the queue.
//   - basic.qos: the consumers of the channel, if it changes their count.
//   - tx.commit, tx.rollback: the publishes and settles of the transaction.
//
// # Declares
//
// A declare or bind that matches succeeds without a majority of the control group. If the client could have made the
// binding or the dead-letter route, it is recorded once, so that they outlast the client that made them. If the control
// leader fails during a change, the node sends it to the next leader.
//
// A new queue lists in acceptedArguments the values that the rest of its spec does not show, such as
// declared:x-delivery-limit=-1. Such an entry is only read back, and makes no declare match. A stream with
// x-queue-type=none there matches a declare without a type.
//
// A consumer counts in declare-ok through a change of leader, and until the messages that return at its end are ready
// again. An exclusive one keeps others out for as long.
//
// # Temporary queues
//
// Kept copies arrive in the order of their connection. A publisher that reconnects, to any node, stays behind its
// confirmed messages. Two connections that publish side by side have no common order in AMQP; here their copies can
// swap if they are at most a second apart. A node that is cut off from all others cannot know what they keep. From the
// first copy of a new connection on, it holds back that client's copies for an exclusive queue, until a link is back or
// the queue's connection is closed.
//
// The time at which an auto-delete queue is deleted depends on its last consumer. If that consumer:
//
//   - is cancelled, or its channel or connection is closed by the client, with no message unsettled: before the reply.
//     A later publish is unroutable, and a declare makes a new queue.
//   - is cancelled with messages unsettled, and the client then settles them: with the last settle, and before the
//     reply to a close. If a client has declared the queue since the cancel, it gets the 5 s.
//   - is closed with unsettled messages, or ends by an exception, a lost connection, a node's stop or an operator: 5 s
//     after it has become unused, unless a consumer comes first. After a declare, it waits for its next consumer or its
//     expiry, like a new queue, unless it has x-expires and no binding.
//
// During those 5 s the queue is no route, unless it has x-expires and no binding. The deletion waits for the queue's
// dead letters. If they have not left within 3 s, the queue gets the 5 s.
//
// A declare holds a queue whose x-expires is at most a minute. The queue stays until the node has waited that long for
// the declaring connection, and at least 1 s. The time in which the node serves that connection's methods and publishes
// does not count, up to a minute. A queue with a dead-letter route also waits up to 15 s for that connection's first
// publish to it. A slow cluster therefore does not expire a queue between its declare, bind and publish. Such a declare
// is refused with 506 if no leader of the queue answers for 30 s.
//
// # Direct reply-to
//
// Each waiting reply counts 4 KiB. A responder's node asks after each 1 MiB for a requester, or that often on average
// if it has answered more than 16,384 requesters meanwhile. If all requesters of the node together have one reply
// waiting for each 24 KiB of its memory budget, or 131,072, the bound is 1 MiB. Replies in a transaction pass the
// bound, because a responder repeats a request whose commit fails.
//
// A dead letter reaches an address too, if the dead-letter exchange is the default one. The address is either the
// queue's x-dead-letter-routing-key, which needs publish on that name, or a key of the message, which needs no
// permission. The copy in the node's queue replaces the original, whatever that one's replicas, because the requester
// ends with that node. While the requester is at its bound, its dead letters wait in their queue, and the others pass
// them. Once it has gone, they are dropped, also with at-least-once, and count as dead-lettered.
//
// # Publishes
//
// Without confirms or a transaction, a message for an unknown name waits up to 30 s for the control leader, unless 32
// KiB of input follow it. In a transaction, a message counts 1 KiB beside its size, and each distinct list of more than
// 16 routed queues 128 bytes a queue. Integers of the types L and U, which some clients cannot read, are delivered as l
// and s.
//
// # Prefetch
//
// What a basic.qos applies to, if it is one:
//
//   - that a basic.consume follows within 200 ms: that consumer and later ones. Declares and binds in between extend
//     the wait, to at most 2 s.
//   - that restores the count, other than 0, from before such a pair: later consumers.
//   - that none follows: the running consumers too, as Celery needs. A higher count holds after that wait. A lower one
//     holds at once, but a queue that drops messages may use the former room until then. From then on, a step to
//     between half and twice the count does not wait. The next basic.consume undoes a channel's first such change: a
//     lower count at any time, and a higher one within 5 s.
//   - with global: all consumers of the channel together, beside their own counts. If the channel stays full for 50 ms,
//     the messages that wait for it return to their queues. Its queues then take turns. A later basic.qos without
//     global ends this count, unless amqp.globalPrefetch is kept.
//
// A message does not overtake the room that a client has made. The following wait until the leaders have the credit of
// certain consumers, for at most 5 s:
//
//   - basic.qos-ok for a count that sets or ends the global one: all consumers of the channel.
//   - any other basic.qos-ok: those whose queue has a maximum length, or a time to live of at most a second.
//   - a publish to such a queue, or with an expiration of 0: the connection's consumers of that queue, after their
//     earlier acks. In a transaction that requeues nothing, its own acks count too.
//
// Such a queue could also drop a message that returns to it. Its consumer therefore gets all its assigned messages
// before basic.cancel-ok, if it reads them within 5 s, and keeps them through a change of leader. It also gets those
// that were assigned before a lower count, except for a surplus beyond 200 that the leader has not sent. The same holds
// for a consumer that has had a message with an expiration of at most a second.
//
// The node fetches at most 2 MiB of a consumer's bodies ahead. What a consumer is assigned, if it:
//
//   - begins on a backlog, or has been behind for a second: 256 messages ahead, and fewer if they are large. The others
//     return, unless the queue has a maximum length or they live for at most a second.
//   - has no prefetch count, and has read nothing for a second: about 256 messages ahead. The others return to the
//     queue, whose limits then apply.
//   - has no prefetch count, and its queue has an ack timeout or a delivery limit: 256 messages ahead, unless the queue
//     has a maximum length or a time to live of at most a second.
//
// # A node that stops or dies
//
// A node that stops sends its confirms, and closes with 320 no sooner than 100 ms after the last one. A connection that
// consumes closes after its own last ack, and any other after the node's last. It still stores what a publisher without
// confirms sends until that answers connection.close, for up to 2 s.
//
// A handler may be waiting for a reply when its node stops. Consumers of replies therefore go on until the node's jobs
// are acked, for at most five sixths of amqp.stopWait. Exclusive queues end last, and the node waits for their acks
// too. A consumer counts as one of replies if both of these hold:
//
//   - Its queue expires or is auto-delete, or a connection to the node has named it in reply_to.
//   - Its latest message had a correlation_id and no reply_to. A temporary queue needs no message yet.
//
// The deliveries of a dead node return after about 15 s. If it restarts sooner, they return ahead of the first message
// of any new consumer. If they keep another consumer from becoming the exclusive or the active one, they return as soon
// as a majority has lost the node. Deliveries are also spared if the client gives up while its node is paused for over
// a second.
//
// # Large bodies
//
// If damage shows after the first 256 KiB of a body, the connection ends. If a queue loses its leader in the middle of
// a large body, the output of that channel waits for the rest. Heartbeats and the other channels go on after 5 s, so
// their frames then lie between those of the body.
//
// A reader gets a body above 16 MiB piece by piece, and one above 64 KiB while memory is short. The connection ends if
// the rest of that body is cut or deleted.
//
// # Named readers
//
// The position passes the messages that a filter leaves out, and a gap before them. If the reader ends before a
// delivery has reported that gap, the position goes back by the gap's size from the oldest message, so the next reader
// is told. If the node dies instead, only the queue's count of missed messages shows the gap.
//
// # Publishers beyond a limit
//
// Every protocol asks clientlimit for the rates first and quota for room afterwards, in two steps. The rates come
// before a large body is read, and a quota needs the message's queues. A refusal gives back the room, but never the
// rate.
//
// The invariant: one goroutine handles the frames of a connection in order, and only the present message waits. A
// connection that ends has either had its messages stored, or appears in the status. No input outlives its connection.
//
// While a message waits, the node looks 32 KiB ahead. It stores the message on debt when the wait would do harm:
//
//   - The channel has no confirms, and the 32 KiB are full. Reason: The socket's window stays open. Debt up to: 32 MiB.
//   - The channel has no confirms, a quota is full, and another method or routing key follows. Reason: That may be the
//     consume that makes room, or a message for another team. Debt up to: 32 MiB.
//   - The token ends within 2 s. Reason: The next one may be behind the message. Debt up to: 32 MiB.
//   - The connection has deliveries, and works for the full quota. Reason: Its acks make the room. This also replaces a
//     nack. Debt up to: 32 MiB.
//   - The client has hung up, or the node ends the connection. Reason: The last messages and acks count, and precede
//     those of the next connection. Debt up to: 64 MiB.
//
// The debt belongs to the quota or to the client's rates, so further connections get no more. Half of a rate repays it,
// and the client's other publishes go on with the other half. The debt of a quota falls with its use. Nodes report what
// they have borrowed, because the workers' reserve has to begin above it. A flood could otherwise keep a quota from
// draining.
//
// When the debt is used up, the node stops reading, and the connection is stalled. No bound can save a publisher that
// ignores both confirms and connection.blocked, so the status names its client. A quota's stalled connection gets a
// heartbeat each second, because a killed process shows only as a failed write. If the last input exceeds the 64 MiB,
// the node handles none of the rest. An ack must not count when the result before it is lost.
//
// A message waits only for a quota of its publisher's own team. The full quota of a subscriber to a shared exchange
// refuses that subscriber's copy. Where the names and permissions leave the team in doubt, the copy uses the debt
// first. A commit and a source connector's acknowledgement confirm every copy, so they can leave none out. A
// transaction therefore borrows from the subscriber's quota before it fails or waits, and a source waits.
package amqp
