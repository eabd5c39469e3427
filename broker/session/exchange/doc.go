// Package exchange publishes the messages that a node receives for exchanges. It routes each message by the node's own
// registry, and sends one copy to each queue as a client of the node.
//
// A message takes this path:
//
//  1. Publisher.Route, or a Sender, finds its queues, and checks the request against the offer of each.
//  2. Message.Send appends one copy to the backlog of each target.
//  3. Each target has a goroutine and a producer of its own, so a queue that does not answer stops no other.
//  4. The result of the last copy completes the message.
//
// # Backlogs and bindings
//
// The node has a backlog and a producer for each queue. If a queue answers nothing for a second, its backlog is cut to
// a quarter of what a client's stream may have in flight, so the stream has room for other queues. After 4.5 s its
// copies end, and further ones are refused until a producer can be opened again.
//
// A change of a binding cannot wait for a node that is stopped or paused. While messages arrive, a node therefore asks
// the control leader for its version twice a second, and a message waits if the last answer is older than a second.
// Without a control leader one message waits for a second, and the others pass.
//
// # Copies for exclusive queues
//
// The invariant: a copy is confirmed only if its exclusive queue has stored it, or the control log has a note that
// names the queue. The node clears its note when all kept copies are stored. If it gives one up, the note stays, and
// the node sends that queue nothing more until it has reported the gap. Dead letters wait in their source instead of a
// backlog, and are left out only after such a note. The same holds for one that a full queue refuses. If the failed
// link is the one to the control leader, another node proposes the note. A copy without a note fails like one for any
// unavailable queue.
//
// Each node reads the notes once a second. What it finds decides whose connections it closes:
//
//   - a report, a note that has stayed for 15 rounds, or a note of a node that has restarted: that queue's.
//   - that the others have deleted the queue: that queue's.
//   - no link to the control leader for 15 rounds: those of all its exclusive queues.
//   - a node that is down or has restarted, and no note: none.
//
// Waits are counted in rounds, so a pause of the counting process uses up only one.
//
// A publisher may go on at another node. Before a node sends a copy, it therefore asks each other node with a note for
// the queue when it has confirmed its oldest kept copy. A copy that began later waits, and is kept too if that takes
// long. The order of the notes would be simpler. But it fails a publisher that moves to a node whose note is the older
// one.
//
// The asking node converts that time with a fresh reading of the other's clock. The result is late by at most the delay
// of a reply, which is less than a client needs to connect. Busy nodes would take turns for every copy, so after 256
// turns a copy may pass those of the last 100 ms. It never passes one that was confirmed before its own connection
// began to publish. The node catches up with the control log for the first copy of each connection, so that it knows
// every such note.
//
// An absent queue keeps its keys in a hashing exchange, because another queue would get later messages of a key first.
// Such a copy is not handed to the producer while the node is down, so it has certainly not arrived. When the queue is
// deleted or given up, the node routes those copies again. Each later hashed message first completes that.
//
// A kept copy is left out of a message's evidence if another queue has stored the message. Otherwise the evidence is
// Accepted, and a native publisher that wants more gets indeterminate.
//
// # A node that is cut off routes by a borrowed registry
//
// A node routes by its registry for one second after it has compared that with the control leader's. If the leader does
// not answer, it asks the other nodes. One that has caught up sends a snapshot, unless the versions are equal. Only
// routing reads that snapshot, and only until the node's own log has reached it.
//
// The node that changes a binding waits for all nodes that it reaches, which may not include the borrower. A lender
// therefore answers it only when its last loan is a second old. Refusing to confirm would need no snapshot. But any new
// binding would then stop all publishers of the node.
//
// A node without a lender cannot tell whether it is cut off or the cluster has no majority, and publishing must go on
// in the second case. It therefore writes the bindings that it uses into the file outdated-routes, with a time up to
// which it may use them. When it has caught up, also after a restart, it reports the queues that are older than that
// time and have a new binding. A node that never returns has only the warning in its log.
//
// A control leader that was paused for a second may have been replaced. For 1.5 s it therefore does not count its own
// registry as current, and borrows too. A round with a majority would be exact, but each login and declare would need
// one.
package exchange
