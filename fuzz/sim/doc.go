// Command sim runs whole clusters in one process and injects faults that it draws from a seed. It owns the simulated
// clock, network and clients, and the checker that judges a run.
//
//	go run ./fuzz/sim --seeds 2000          run many seeds and print statistics; --jobs 2 uses two cores
//	go run ./fuzz/sim --seed 17 --verbose   replay one seed and print its transcript
//	go run ./fuzz/sim --runs work           run only the queues with delivery policies
//	go run ./fuzz/sim --written             run only the replicated queues that acknowledge before they flush
//	go run ./fuzz/sim --runs maintenance    run only planned events, which must cost no attempt
//	go run ./fuzz/sim --runs keys           run only the producers with idempotency keys
//	go run ./fuzz/sim --runs exchanges      run only the clients that publish to exchanges
//	go run ./fuzz/sim --runs cycles         run only a cycle of dead-letter queues, and a queue with a lifetime
//	go run ./fuzz/sim --runs fanout         run only a queue whose dead letters go to several queues
//	go run ./fuzz/sim --runs rollback       run only disks that are put back to earlier states
//	go run ./fuzz/sim --runs growth         run only a cluster that grows from one node, on disks of different sizes
//	go run ./fuzz/sim --runs history        run only queues with history, a stream and their readers
//	go run ./fuzz/sim --runs redo           run only nodes with a redo file
//	go run ./fuzz/sim --runs closing        run only queues whose replicas close while they are unused
//	go run ./fuzz/sim --mutations all       disable each safety rule in turn and report which check notices
//
// # What is real
//
// Each of three or five nodes runs the production code of the queue engine (broker/queue/engine, broker/queue), the
// reconcilers (broker/control), Raft (raftstore) and the log (wal, segment, fsync). Disks are in memory, lose power
// (fsync/memfs) and fail (fsync/faultfs). The simulator replaces QUIC sessions with producerStream and consumerStream,
// and the control group with an ideal log (registry).
//
// Ticks, flushes, packets and faults are events of one clock, and run one at a time. A seed therefore always gives the
// same run. crypto/rand.Reader is seeded during a run, so a process runs one cluster at a time.
//
// # Faults
//
// While the faults last, any of these may happen at any time, to any number of nodes at once:
//
//   - A process is killed, also in the middle of a file system call. Everything that it wrote is kept.
//   - The power fails. Any subset of the unflushed sectors, sizes and names is kept, and sectors may be misplaced.
//   - A disk is full, fails a flush, or flushes a thousand times more slowly.
//   - Packets are lost, delayed, duplicated, reordered or given a wrong body. Connections are cut in one direction or
//     both. A transfer ends at any byte. Nodes learn of a death at different times, or wrongly believe a leader down.
//   - A node pauses. Its ticks run at half or twice their speed, or jump.
//   - Clients reconnect, crash, take over each other's producer ids, or stop in the middle of a large body.
//   - An operator moves a queue between one, three and five replicas on any nodes, moves its leader, or restarts a node
//     in order. The cluster version rises from the lowest at which a node serves.
//
// Outside of a rollback or a redo run, disks never lose flushed data and bytes never rot, so every message that is
// confirmed as flushed must survive. After the faults end, the cluster must converge within a bound. Then its final
// state is checked and its queues are deleted.
//
// # Consumers
//
// A third of the consumers and pollers behave as the client of a release does. The others have tokens, and follow
// broker/client and broker/session: they resume, withdraw what no handler has seen, repeat unanswered
// settles, and stop in order. Their streams also end under the same leader, and one that they have given up may
// overtake the next. A change to those rules must be repeated in consumer.go, consumerstream.go and poller.go.
//
// # Work runs
//
// Each seed has sixteen runs. In the plain one no queue has a delivery policy. The work run (workrun.go) has the same
// faults and adds these:
//
//   - Messages have headers, priorities, delays and times to live. Consumers release with a delay, extend, reject and
//     hang. Pollers lease messages, and settle them with later leaders.
//   - The real mover.Mover takes dead messages to a queue that may be full or without a leader. Leaders die just after
//     a target has confirmed a message.
//   - An admin changes policies, redrives, purges, and ends subscriptions and producer ids. A producer that has lost
//     its id sends old messages again.
//   - In half of the runs, every node's wall clock is wrong by its own amount, and steps in both directions by up to a
//     day. In the others, one node's clock steps by 15 minutes to a day, and that may end nothing early. Monotonic
//     clocks have different origins and the same rate.
//
// # Written runs
//
// The written run (writtenrun.go) has queues of three and five replicas whose durability is written. It has the faults
// of the plain run and adds these:
//
//   - All processes are killed at once. Their watermarks are kept.
//   - A minority of a queue's nodes, a majority or all nodes lose power at once. A third of the cuts keep the
//     watermarks, as the power-cut rig does.
//   - A bare majority confirms messages. Then its followers lose power, and the leader is cut off or paused.
//   - A recovering replica, or the node that it copies from, is killed or loses power.
//   - An operator changes the durability in both directions. Producers rest, so that queues park.
//
// One written run in five has the policies and the dead-letter queues of a work run.
// In two of seven seeds no majority ever loses power, and in one no node does. The checker (losscheck.go) knows which
// replicas have lost power and not recovered. It allows a loss or a data-loss event only after they were a majority.
//
// # Maintenance runs
//
// The maintenance run (maintenancerun.go) has none of the faults above. Nodes restart in order, leaders move or are
// killed, queues change their nodes and their number of replicas, and workers stop in order. At most one node is down
// at a time. Jobs take up to 15 s, and their workers extend them after each third of the ack timeout. The queues allow
// one attempt. Every job must run exactly once, no delivery may fail or time out, and no consumer may end.
//
// In one seed of four, the control leader moves the replicas instead (repairrun.go). A node is lost, and returns during
// or after its repair. Then a node is drained, and the cluster is rebalanced.
//
// # Keys runs
//
// The keys run (keysrun.go) is a plain, a work or a written run in which most messages have idempotency keys. Producers
// without an id send such a message again until it is answered. They also repeat confirmed messages, and reuse keys for
// other bodies. Queues remember as few as five keys, for as little as 300 ms.
//
// # Exchange runs
//
// The exchange run (exchangerun.go) has the faults of the plain run, and kills leaders just after they have confirmed a
// copy. An operator changes bindings, deletes an exchange, and revokes the permissions of a binding's creator. Callers
// (caller.go) retry by sequence or by key, through any node. A node routes by its own control.State, and uses the real
// packages routing and copies. The rest of router.go follows broker/session/exchange, and must repeat a
// change to its rules. The checker finds the queues of a key with its own code (topology.go).
//
// # Cycle runs
//
// The cycle run (cyclerun.go) is a work run whose two queues are each other's dead-letter queue, in half of the seeds
// through an exchange whose binding comes and goes. Both may be full. A backup holds their moves at times. A third
// queue has a lifetime. It is used now and then, and its leader proposes its end at any time. The deletion that follows
// is not simulated.
//
// # Fan-out runs
//
// The fan-out run (fanoutrun.go) is a work run whose dead letters go through an exchange to three queues. These may be
// full, written, or have fewer replicas, and the binding of one comes and goes. Each dead letter must arrive exactly
// once in the two others. In a third of the seeds, the cluster version rises during the run. In most, an
// exclusive queue is bound too (exclusive.go). It must get every dead letter, or end.
//
// In the due run (duerun.go), the source is the queue of a delayed exchange. No message may leave it before its time.
//
// # Rollback runs
//
// The rollback run (rollbackrun.go) puts a node's disk back to an earlier state, once or twice, among other faults.
// Mostly it arranges that the node then meets only one that was down. A queue may so get two histories, and the checker
// follows neither: the rules R1 to R3 judge what is confirmed, delivered and reported. Afterwards an operator replaces
// the diverged replicas, and every replica leads once. In one seed of five, the state of one replica is then changed.
//
// # Growth runs
//
// The growth run (growthrun.go) begins with one node, and adds four or five. One disk is smaller than a queue. A
// learner dies as it is about to vote. Two nodes are lost, one after the other's repair, and a queue is deleted
// meanwhile. Then a node is drained and the cluster is rebalanced, under the faults of the plain run. Every change must
// end, unless no node has room. The real package status must then be unhealthy, and name a command (waitcheck.go).
//
// # History runs
//
// The history run (historyrun.go) is a plain, a work or a written run whose queues keep history, with a stream beside
// them. Limits and an admin cut it. Each queue has a reader that keeps up, and one that cuts overtake. At the end,
// every replica reads its whole history.
//
// # Lever runs
//
// The run levers (leverrun.go) is a work run in which an operator pauses queues, closes consumers, revokes their
// permissions, and removes and moves messages.
//
// # Hand-over runs
//
// In the run handover (handoverrun.go), an auto-delete queue has lost its consumer and still gets hashed messages. Each
// must reach the other queue of the exchange once, although that may be full and leaders die.
//
// # Redo runs
//
// The redo run (redorun.go) is a plain, a work or a written run whose nodes draw a small redo file, or none, at each
// start. A bit flips in the ring of a node that is down, which must cost nothing. After a power cut, the ring of one
// node is removed, zeroed or shortened. A replicated queue must then lose nothing, and an owner must report its loss.
//
// # Closing runs
//
// In the closing run (closingrun.go), clients visit the queues now and then for 150 s, and leave messages with delays
// and times to live of up to 100 s. The faults of the plain run come less often, and a node may be down for 40 s. Nodes
// close replicas by the rules and the times of package dormant. The rest of closer.go follows the comparison of
// summaries in broker/operations, and must repeat a change to its rules. It announces no opening, and wall clocks are
// right. After the faults, all replicas must close with the whole log.
//
// # Checks
//
// The checker sees what clients were told, what each replica applied, and the disks; check.go lists its rules. For each
// answer with flushed evidence, the oracle opens copies of the disks as a power cut would leave them. As many of them
// must hold the entry and its bodies as the evidence says. For written evidence it opens copies of the disks as they
// read now. A node that has lost power counts only until the leader's node learns that it is down. To be quick, a
// written run proves one answer in four.
//
// The model (policycheck.go, resumecheck.go, movecheck.go) follows every message through the log. It compares the true
// time of each proposal with the durations that the users asked for, and allows only the error that engine.Queue.Time
// documents. It also records how each delivery ended, and handlercheck.go compares that with what the handlers saw and
// were told.
//
// After each tick, the checker compares the replicas that have quiesced with the true logs and links (quiescecheck.go).
// The mutations whose names begin with quiet let a replica quiesce too early.
//
// A failed run prints its seed, the end of its transcript and the command that replays it. More checks guard the
// simulator itself: it must notice each deliberate bug in mutation.go, and each fault in matrix.go and each case in
// coverage.go must happen.
//
// The rules for consumers exempt a delivery that was open in entries which the log has lost. That needs a data-loss
// event, or a power cut or a failed flush of a queue with one replica. A run with --written --seed 1 --seeds 30 fails
// unless it has recoveries from the leader, recoveries from the best log and real losses.
//
// In the run redo, a node gets a small redo file, or none, at each start. The run flips bits in that file and destroys
// it. The mutations whose names begin with ring disable its rules.
//
// TestGrownClusterMeetsEachFaultTwice and TestDrainBesideASmallDisk in fuzz/cluster repeat the run growth with real
// processes. No replica may be placed on a disk that is too small for it. The disks of fuzz/crash have different sizes
// too.
package main
