// Package dormant describes the replicas that a node keeps closed.
//
// A node with many replicas closes those of unused queues. Such a replica is dormant: a summary answers for it, and it
// is opened when something needs it. Raft never reads a summary, and sees a closing as a restart of one replica. A
// missing or wrong summary therefore cannot lose a message.
//
// The invariant: a replica is dormant only while its queue would not change without a client, and while an open leader
// would have nothing to report. A replica gets a summary if (rules.go):
//
//   - its log is flushed and applied, and the planned leader has quiesced; a leader also knows that all members have
//     that log. Members whose nodes are down do not count.
//   - the queue has no consumer, open delivery, dead letter, pause, notice, lifetime or history, and no deadline within
//     a minute
//   - it has another copy, because a closed log does not open with a damaged entry. That is two other replicas, or else
//     the summary's snapshot of a queue without messages.
//
// # Closing
//
// The leader closes first, when no stream, poll or request has used it for CloseAfter. It tells nobody through Raft, so
// its followers stay quiescent. Its node then compares the summary with the other members, and each follower with the
// same log closes too. If one cannot, the leader opens again.
// Its next attempt comes later, by a pause that doubles from ten seconds to an hour.
//
// A summary is also recorded for an idle replica that is still open. At the next start, each replica whose summary
// still holds is dormant.
//
// That start reads the tail of each log, unless the previous process has left the log closed (tails.go). Such a tail is
// read later, in case an operator has removed or put back files.
//
// # Opening
//
// These events end the dormancy:
//
//   - a client, an operator's action, or a Raft message: An open replica thus opens all others.
//   - a deadline, OpensAhead before it: Each replica has its own timer, so no member depends on another.
//   - another member with a later log: The nodes compare all summaries whenever their link has come up, and announce
//     the replicas that they open. Raft does not reach a replica behind a cut link, or one whose disk was put back.
//   - the return of a member that the leader had missed: That member has to catch up.
//   - a change of the queue's record, of the nodes or of the cluster version: The reconciler has work.
//   - a step of the cluster's time of day, if the queue has messages or a deadline: The leader has to record it.
//   - a full disk: The leaders have to move, and the status has to say which queues suffer.
//   - damage, which the host's scrubber finds in the closed log: Only an open replica is repaired.
//
// A node that is down opens nothing: the first request elects among the others. A summary gives counts only once it has
// been compared with a majority of its members. A node whose process has paused compares all summaries again.
//
// The first request opens one replica, whose pre-vote opens the others. A node keeps that pre-vote until its replica is
// open, so the request waits for no timer. Openings for which no client waits keep pace with the elections, and with
// the closings that follow.
package dormant
