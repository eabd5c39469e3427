// Package engine runs one queue on one node. It owns the queue's proposals, the evidence that answers them, and the
// start and end of this node's leadership. It has no network code, starts no goroutine and takes its time from a
// [Clock], so the broker and the simulator run the same code.
//
// A [Queue] is the side that client streams and the reconciler use, from any goroutine. A [Machine] is the side that
// raftstore drives, on the group's shard.
//
// A publish takes this path:
//
//  1. [Producer.Admit] checks the message against the queue's offer and limits.
//  2. [Producer.Publish] proposes a batch of messages to the queue's group.
//  3. [Machine.Appended] records the index of the batch's log entry.
//  4. [Machine.Apply] applies the committed entry to the queue's state, which assigns offsets.
//  5. [Machine.Moved] derives the entry's evidence from the group's watermarks and answers the [ProducerStream].
//
// Time enters the queue's state only through Ticks. The leader adds one to a proposal that needs it, and proposes one
// when a deadline is due. [Queue.Time] states what that guarantees.
//
// Only the methods that take a context block.
//
// # Queue time
//
// The leader writes a Tick in three cases:
//
//   - A command has a duration; or the queue has an ack timeout, a backoff, a time to live or a waiting receive. The
//     Tick is the first item of each such proposal, so the commands never reach the log without it.
//   - Any other proposal. There is about one Tick a second, for the age of messages and the last activity of clients.
//   - A deadline is due. The Tick is an entry of its own, from the leader's one timer.
//
// Until the next deadline a queue appends nothing, and quiesces like any idle queue. One Tick fires at most 1,024
// deadlines, and the next is proposed when that one is durable. A million due messages therefore take turns with the
// other queues of the shard. Otherwise the timer's Ticks are at least 10 ms apart. A Tick that the log refuses is
// proposed again after a second.
//
// If the monotonic clocks of the nodes run at the same rate, these rules hold:
//
//  1. Nothing ends early. Queue time never runs faster than real time. A duration counts from a moment after the leader
//     received the request, and the leader adds 1 ms for rounding. A step of a wall clock, or skew between nodes,
//     changes nothing.
//  2. A new leader continues from the last Tick. It adds the monotonic time since it applied that Tick. Deadlines are
//     late by the time that the Tick took to reach it.
//  3. Only a leader that missed the last Tick uses its wall clock. It adds the wall time between the Tick and the
//     moment at which it applied it, if that is positive. If it had applied an earlier Tick live, it adds at most what
//     its monotonic clock allows since that one. Without this rule, each restart would begin a day's delay again. A
//     Tick has the upper bound of the cluster's time of day, and the new leader takes the lower bound, so rule 1
//     survives one wrong clock. A leader whose time of day steps writes a new Tick. The first Tick of the new leader
//     says how far the wall clock has advanced it, and the state postpones its keys and its lifetime by as much. A
//     member that has read no peer's clock adds nothing. It adds the time after the first reading, unless it has
//     written a Tick by then. Its Ticks until then have a wall time in the far future, so no later leader adds anything
//     to them. A single node writes such Ticks while its clock is over 5 s behind what the last Tick implies.
//  4. A slow log leaves time to settle. An ack timeout counts from the proposal that made the delivery. Until that
//     proposal is applied, queue time advances by at most half the ack timeout, or by 50 ms if that is more. Other
//     deadlines of the queue are late by as long as queue time stood still. The same holds for the timeouts of open
//     leases. Only the next Tick records such a stop, so the wall time of rule 3 includes a stop after the last one.
//
// A replica has missed a Tick that it read from its disk after a restart or got in a snapshot. It has also missed one
// that was committed while it had no leader; the commit index in the leader's first append shows which those are. No
// clock takes part in this decision, because a skewed clock and an old Tick look the same. A change between one replica
// and several opens the log again in the same process, and keeps the monotonic clock.
//
// A new leader first suspends the consumers of the leader before. Otherwise its first Tick would assign due messages to
// consumers that are gone, and use up their attempts.
//
// # Held accepts
//
// Each entry costs a flush on every replica, and nobody waits for the answer to an AMQP ack. The leader therefore holds
// such accepts for up to 5 ms, and logs them in front of the queue's next proposal
// (broker/queue/engine/heldaccepts.go). A get, or a request with its reply, then takes one entry instead of two. A
// queue with limits holds none, because a publisher may be waiting for the space.
//
// With many queues, the next proposal comes much later, and the acks take half of the disk's requests. A node that
// flushes 250 logs a second, or whose disk is saturated, therefore holds an AMQP consumer's accepts for up to a second.
// Credit is never held. The longer wait does not apply where an accept lets something go on: with message groups, a
// single active consumer, a maximum length, a lifetime or a deletion. Nor does it with an ack timeout, which could pass
// meanwhile. It applies only to a consumer with acks on another node, and to a queue with at least three replicas. That
// node sends an unanswered accept to the next leader, so the failure of one node repeats no further message. The wait
// ends with the consumer's stream, and when the leader's node begins to stop.
//
// # A policy is logged only from a current registry
//
// Before a queue's leader logs a changed delivery policy, it catches up with the control leader. A restarted node could
// otherwise bring back an older time to live, which removes messages. Without a control majority the queue keeps the
// policy that its log has.
//
// # A queue's own log decides that it is unused
//
// Only a queue's log orders its consumers. The leader of an unused queue therefore first commits EndUnused there, which
// takes effect only if no use precedes it, and after which the queue refuses consumers. It then proposes the deletion
// with the version of the resource that it has read. A new leader finds the queue ended, and proposes that again. A new
// lifetime in the spec opens the queue again, and the older deletion then fails by its version.
//
// A declare that matches commits Keep to the queue's log and nothing to the control log. The time without use counts
// from the first Tick after the last use. The consumers of a lost leader are removed before the new leader's first
// Tick, so the time of that removal could be hours behind.
package engine
