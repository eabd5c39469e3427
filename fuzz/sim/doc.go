// Command sim runs whole clusters in one process and injects faults that it draws from a seed. It owns the simulated
// clock, network and clients, and the checker that judges a run.
//
//	go run ./fuzz/sim --seeds 2000          run many seeds and print statistics; --jobs 2 uses two cores
//	go run ./fuzz/sim --seed 17 --verbose   replay one seed and print its transcript
//	go run ./fuzz/sim --runs work           run only one kind of run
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
// Some types repeat the rules of production code, and must follow a change to them: consumer, consumerStream and poller
// (broker/client, broker/session), router (broker/session/exchange) and closer (the closing of dormant replicas).
//
// # Runs
//
// Each seed has these runs. The file of each, such as workrun.go, says what it adds to the faults of faults.go.
//
//	plain        queues without a delivery policy
//	work         delivery policies, dead letters and wrong clocks
//	written      replicated queues that acknowledge before they flush
//	maintenance  planned events, which must cost no attempt
//	keys         idempotency keys
//	exchanges    clients that publish to exchanges
//	cycles       a cycle of dead-letter queues, and a queue with a lifetime
//	fanout       dead letters that go to several queues
//	due          the queue of a delayed exchange
//	rollback     disks that are put back to earlier states
//	growth       a cluster that grows from one node, on disks of different sizes
//	history      queues with history, a stream and their readers
//	levers       an operator who pauses queues, closes consumers, and removes and moves messages
//	handover     an auto-delete queue that has lost its consumer and still gets hashed messages
//	redo         nodes with a redo file
//	closing      replicas that close while their queues are unused
//	pools        queues that share one flushed or written group, and close, leave and are made again
//
// # Checks
//
// The checker sees what clients were told, what each replica applied, and the disks; check.go lists its rules. Outside
// of a rollback or a redo run, disks never lose flushed data and bytes never rot, so every message that is confirmed as
// flushed must survive. After the faults end, the cluster must converge within a bound. Then its final state is checked
// and its queues are deleted.
//
// A failed run prints its seed, the end of its transcript and the command that replays it. More checks guard the
// simulator itself: it must notice each deliberate bug in mutation.go, and each fault in matrix.go and each case in
// coverage.go must happen.
package main
