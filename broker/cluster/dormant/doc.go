// Package dormant keeps the replicas of idle queues closed, and opens them when they are needed.
//
// A node with many replicas closes those of unused queues. Such a replica is dormant: a [Summary] answers for it. Raft
// never reads a summary, and sees a closing as a restart of one replica. A missing or wrong summary therefore cannot
// lose a message.
//
// The invariant: a replica is dormant only while its queue would not change without a client, and while an open leader
// would have nothing to report. A summary gives counts only once it has been compared with a majority of its members.
//
// Read in this order:
//
//   - rules.go: when a replica may be dormant.
//   - closer: how the leader and its followers close, and how nodes compare their summaries.
//   - closed.go: [Replicas], the closed replicas, and what opens them. watch.go and openinglines.go serve it.
//   - startup.go: which replicas stay closed at a start. file.go and tails.go have what it reads.
//   - set.go and parts.go: how reports cover dormant replicas without visiting each.
package dormant
