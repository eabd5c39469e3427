// Command crash injects faults into a loaded cluster of real nodes and checks every acknowledgement that it gave.
//
//	go run ./fuzz/crash --nodes 3 --queues 20 --duration 5m --faults kill,powercut,partition,pause,bitflip,diskfull \
//	  --fs ext4 --seed N
//
// It starts `weida serve` processes and creates queues with one and with several replicas. Producers publish, consumers
// accept, release, reject and crash, and an operator creates, moves and deletes queues and transfers leadership. Two
// producers publish through exchanges whose bindings change. AMQP clients on each node publish and consume too. With
// --jobs, AMQP workers also fail, republish and retry while their clients are rotated, and every job is accounted for.
//
// The fault schedule depends only on the seed and the options. It never damages more than a minority of disks, so
// every loss is a bug, except one that a written queue reports after a power cut of its majority. At the end all faults
// are healed, every queue is drained, the nodes are stopped, and package history checks the run.
//
// After a failure, crash-artefacts-SEED keeps the history, the schedule, the nodes' output and
// their data directories. Power cuts, full disks and partitions need root. `weida verify` tests a cluster of your
// own.
//
// # Faults
//
// These are the values of --faults:
//
//   - kill. What happens: One node, a majority or all nodes get kill -9.
//   - pause. What happens: A process is stopped with SIGSTOP for up to 8 s.
//   - restart. What happens: A node shuts down cleanly and starts again.
//   - powercut. What happens: The disks of one node, a majority or all nodes lose power. None, some or all of the
//     unflushed sectors survive. On xfs the unit is a 4 KiB block, because xfs does not always mount with a torn block.
//     Needs: root, FUSE, loop devices, --fs ext4 or xfs.
//   - partition. What happens: Nodes are cut off from others, with or without their clients, in one or both directions,
//     or with one node that both sides reach. Alternatively, up to 30 % of packets are lost. Needs: root, ip, iptables.
//   - diskfull. What happens: A node's disk is full for a while. Needs: root, --fs tmpfs, ext4 or xfs.
//   - bitflip. What happens: One bit flips in one file of a node. On a stopped node, a file may also lose its end or
//     all of its contents.
//   - rollback. What happens: A node's data directory is temporarily replaced by a copy that is one start older.
//   - emptied. What happens: A node temporarily starts with an empty directory, with or without its key.
//   - limits. What happens: A node temporarily has few spare file descriptors or little memory (GOMEMLIMIT).
//
// A fault that the machine cannot inject makes the run inconclusive. --plan prints the schedule without running it.
// During a run the test also creates, deletes and moves queues, changes their replica counts and moves leaders. With
// five nodes it sometimes drains one.
//
// bitflip, rollback and emptied affect only one node, which holds no single-replica queue. Every queue therefore keeps
// a majority of intact replicas.
//
// Eight queues in twenty have durability: written, and two of those change between written and flushed. They may lose
// confirmed messages when a majority of their replicas loses power, and the checker then requires a data-loss event
// that covers each one. Half of the cuts also remove the node's watermark file, as a reboot does. A run with both
// bitflip and powercut has only flushed queues, because a written queue would wait for its damaged replica until an
// operator recovers it.
//
// Nine queues in twenty have compression, five s2 and four zstd. Half of their messages have bodies that compress, in
// all three size classes. After the drain, each gets one more body of each class, which the disks must hold compressed.
// A run with a release in --bin has no compressed queues, idempotency keys or exchanges.
//
// In two queues of three, one producer has idempotency keys instead of an id. It resends messages whose outcome is
// unknown, and some confirmed ones. Each must be stored once.
//
// --redo N gives the last N nodes a redo file. The run fails if one of them never uses it. The report counts the starts
// that replayed records.
//
// After rollback or emptied, the cluster must not accept the process as the original node. The node's registration must
// not change, and the process must wait or exit with status 13.
//
// # Exchanges
//
// Two more producers publish to a topic exchange, one with an id and one with idempotency keys. Their messages have
// mixed priorities, and reach up to eight of the first ten queues, directly or through a fanout exchange with a cycle.
// Eight bindings are removed and added every few seconds. A further queue, small, holds only eight messages and often
// has no consumer, so many publishes end as partial. The producers retry each message until it is stored, and repeat
// some that are.
//
//   - Q16: An answer names each queue that was bound throughout the publish, once. No queue has a copy unless it was
//     bound. The outcome and the evidence follow from those of the copies.
//   - Q17: After the faults, a retry completes every partial or indeterminate message.
//   - the others: They apply to each copy: it is stored once, with its priority, on as many disks as its evidence says.
//     The order of a producer's copies (Q5) is not checked.
//
// A change of a binding counts from when every node has applied it, because a node that is cut off routes by its older
// bindings. A kill or a power cut makes the latest changes uncertain again, because a node restarts from its stored
// commit index.
//
// # AMQP
//
// Each node has an AMQP producer with confirms, and an AMQP consumer for each of two further flushed queues. They take
// a tenth of --rate. Messages reach one queue or both, through a topic exchange or the default exchange. A consumer
// holds each delivery for up to 2 s, and the queues' leaders are moved every few seconds. These clients stay with their
// node in a partition, and leave a stopping one after 0.5 s. A run with a release in --bin has none.
//
//   - A confirmed message is delivered from every bound queue, unchanged.
//   - A message is delivered once from each queue, and no consumer ends. Then or up to 5 s before, a fault hit the
//     consumer's own node, or any node had a partition, a pause or a full disk. A flipped bit or a full disk of its own
//     node counts for the rest of the run.
//   - Of several deliveries of a message, all but one are marked redelivered.
//   - A message of a committed transaction reaches the end of a relay, and none of one that was rolled back.
//
// The relay's workers move messages between two more queues, each with an ack and a publish in one transaction. Its
// first queue has a maximum length of three, so many messages arrive as dead letters instead.
//
// A kill, a power cut or a restart of other nodes therefore excuses no repeat, and neither does a transfer of
// leadership. --faults kill,powercut,restart tests that best. These checks are not part of the recorded history:
// fuzz/internal/ledger holds the messages of all AMQP clients.
//
// # Jobs
//
// --jobs adds an AMQP application, and follows each of its jobs to its end. The application declares 18 queues, and has
// publishers and workers on every node. It publishes one job for every eight messages of --rate.
//
// A job is one of these, and has the given end:
//
//   - acked at once, after a nack, or after its worker has died with all that it held: handled.
//   - republished with an edited header and a stack trace of 9 or 100 kB, and acked after the confirm: handled; the new
//     job is rejected.
//   - rejected into a fanout exchange: stored in one queue, handled in a second and expired in a third; a fourth is
//     bound only at times.
//   - rejected twice in a retry loop: a plain one, with a time to live in both queues, through a written queue, by its
//     own key, or of one queue: handled.
//   - requeued up to the delivery limit: stored in the dead-letter queue, or dropped without one.
//   - rejected without a dead-letter route: dropped.
//   - published with a key whose binding is made, stopped and removed in turn: handled, nacked, returned or dropped.
//
// Meanwhile the application moves to a new client again and again, and its queues change their leaders. One binding and
// one dead-letter route pass to the operator with a take-over. After the faults, the test removes the time to live that
// holds the jobs which would circle by expiry alone.
//
// These rules must hold. Each has its evidence:
//
//   - A job that was confirmed, or seen anywhere, reaches each of its ends with its body and headers. the workers'
//     records, and a peek at the queues that keep their messages.
//   - No queue gets a copy twice, and no other copy is dropped. Each queue's counts of accepted, present, rejected,
//     expired and exhausted messages equal those of the jobs. These counts are replicated, so they outlast a kill.
//   - No rotation stops a binding. No mandatory job is returned, and no other is missing.
//   - A node counts the jobs that it drops as unroutable, or nacks for a stopped or an old binding.
//     weida_amqp_unroutable_dropped_total, weida_routed_stopped_total and weida_routed_outdated_total, before and after
//     every two jobs.
//   - Each path is taken. The report has the number of jobs for each.
//
// The two metrics restart with their process. A reading therefore counts only if the publisher's connection outlives
// it. Unroutable jobs without such a reading have their own row in the report, and are not checked. A job without an
// answer may use up its attempts before any worker sees it, so the count of exhausted messages may include such jobs.
//
// A run with --jobs also has two queues with message groups, of concurrency 1 and 3. Its workers return every eighth
// message. No handler may start while an earlier confirmed message of an ordered group is unfinished, and no group may
// have more begun and unfinished messages than its concurrency. --break group-order and --break group-cap build nodes
// with a bug in each.
//
// It also has a queue with poison messages and workers that hang. An operator keeps pausing it, closing its holders,
// and removing or moving what a search finds. No message may be sent and delivered within one pause. At the end, each
// confirmed message must be acknowledged, counted as removed, or in the target of the moves, once and in the order of
// its group. --break lever-pause and --break lever-move build nodes with a bug.
//
// # Readers
//
// Every run has a stream and a work queue with 1 MiB of history, and a written stream if it has written queues. Each
// has a named reader, one that waits at the end, and one that cuts overtake. A position must have one body, for the
// producer and all readers. Offsets must be consecutive unless a cut is reported, and no cut may leave less than the
// limit. A named reader must begin at its stored position. Only a written stream may report replaced messages, and none
// may report lost ones. --break history-body, history-gap and history-cut build nodes with a bug in each of the first
// three rules.
//
// # Unused queues
//
// The nodes have closeIdleAfter: 2s, unless a release in --bin lacks that key. Three further queues get a producer or a
// consumer for half a second, every few seconds, so their replicas close and open under the faults. One has delayed
// messages, whose delays are long enough to close it while 80 s of the run are left. One is written if the run has
// written queues. The report counts the replicas that a look at each node every second has found dormant.
//
// # Report
//
// The verdict is passed if no rule was violated, and every queue recovered and was drained within --heal (90 s) of the
// last fault. It is inconclusive if the rig has failed, or has left out a fault or had none. Package
// weida/workload/verdict has the exit statuses.
//
// The first table of the report has the counts taken during the run: acknowledgements, deliveries, faults and leader
// changes. With --jobs, a table of their paths follows. The last has the result of the history checker: how often each
// rule (workload/checker/rules.go) was checked and violated.
//
//   - acknowledged: Answers to a commit, including those below the requested evidence.
//   - confirmed: Publishes that got the requested evidence. This includes accepted, which needs no commit.
//   - partial, indeterminate: Messages to an exchange, by the first of these outcomes that they had. The counts of
//     publishes include each copy.
//   - Q2 checks: Confirmed or delivered messages that were unsettled, and so had to be present, when their queue was
//     audited at the end. Other rules cover settled messages.
//
// Rule Q5b requires a consumer's first deliveries of each priority to be in order. It excuses a message that another
// subscription may have withdrawn, because that message has its first attempt again. So has a message whose first
// delivery a power cut undid.
//
// Rule Q12 checks linearizability, which takes exponential time. It is applied only to the queues that receive few
// messages before they are recreated (q006, q016, …). The report lists what was not checked or took more than 5 s.
//
// The run writes to the directory crash-artefacts-SEED. Its run.svg plots the message rate, leader changes and faults.
// After a failure the directory also holds these files:
//
//   - history/: every event as JSON lines; go run ./fuzz/history DIR checks it again.
//   - schedule, faults: the planned faults with the command that repeats them, and the faults that happened.
//   - n1.out, …: the output of each node.
//   - data-n1, … or disks/: the data directories; see Inspect a store.
//   - weida: the binary that ran.
//
// A seed fixes the schedule and the load, but not the timing of the operating system. Reproducing a failure can take
// several runs with the same seed. Include the directory when you report one.
//
// # Disabled rules
//
// With --break, the nodes run without one safety rule. The run exits with status 0 at the first violation, and with 1
// if it finds none.
//
//   - flush-before-ack. Behaviour without it: A replica acknowledges, and an owner confirms, before the flush. Detected
//     in go test by: the simulator and the power cut tests. Detected by --break: Yes, with --faults kill,powercut --fs
//     ext4: settled messages return and offsets are reused (Q7, Q3).
//   - body-before-entry. Behaviour without it: A replica accepts an entry before it has the bodies that the entry
//     names. Detected in go test by: the simulator. Detected by --break: Yes, with --faults kill,pause,partition:
//     queues stop because no replica can follow the leader.
//   - digest. Behaviour without it: A body from a peer is accepted without a check of its digest. Detected in go test
//     by: the simulator. Detected by --break: No. None of the crash test's faults sends a wrong body.
//   - directory-flush. Behaviour without it: The manifest names a new segment whose directory entry is not flushed.
//     Detected in go test by: the simulator and the crash tests of wal. Detected by --break: No. ext4 and xfs persist a
//     new file's name when the file is flushed. The simulated disk promises only what POSIX does.
//   - incarnation. Behaviour without it: Acknowledgements from before a node's restart still count as evidence.
//     Detected in go test by: the simulator. Detected by --break: Unlikely. A confirmation has to fall between a power
//     cut and that node's first response.
//
// # Another cluster
//
// A key with the role client is enough. Queues are created and deleted through the admin ports that the context names.
// These ports require no key and are reachable only from the nodes' own machine.
//
// The test does not read the disks and does not know about damage that you cause. Corrupt the files of at most a
// minority of nodes.
package main
