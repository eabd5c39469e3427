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
package engine
