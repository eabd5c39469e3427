// Package dormant describes the replicas that a start may leave closed.
//
// A node with many replicas records a summary of each idle one. At the next start, a replica is dormant if its summary
// still holds. It is opened when something needs it, and its summary answers for it until then. Raft never reads a
// summary, so a missing or wrong one cannot lose a message.
//
// The invariant: a replica is dormant only while its queue would not change without a client, and while an open leader
// would have nothing to report. A replica gets a summary if:
//
//   - its log is flushed and applied, and the planned leader has quiesced; a leader also knows that all members have
//     that log
//   - the queue has no consumer, deadline, dead letter, pause, notice, lifetime or history
//   - it has three replicas or no messages, because an open replica survives a damaged entry, and a closed one does not
//
// These events end the dormancy:
//
//   - a client, an operator's action, or a Raft message: An open replica thus opens all others, so one missing summary
//     is enough.
//   - another replica that is open, or dormant at another entry: The nodes compare their lists each second. Raft does
//     not reach a replica behind a cut link, or one whose disk was put back.
//   - a change of the queue's record, of the nodes or of the cluster version: The reconciler has work.
//   - 2 s without a link to the leader's node, or 30 s without one to any member: The group has to elect, or to report
//     the absence.
//   - a full disk: Opening needs space, and the status has to say which queues suffer.
//   - damage, which a scrub of the closed log finds: Only an open replica is repaired.
//
// The summaries of a node that starts alone may be outdated, because the others have elected meanwhile. It asks them,
// and opens every replica if they have gone on without it. A dormant leader without links to a majority reports no
// counts.
//
// The first request opens one replica, whose pre-vote opens the others. A node keeps that pre-vote until its replica is
// open, so the request waits for no timer. An open replica never becomes dormant again: quiescent, it costs only
// memory.
package dormant
