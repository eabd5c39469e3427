// Command crash injects faults into loaded nodes that are real processes, and checks every acknowledgement they gave.
//
//	go run ./fuzz/crash --nodes 3 --duration 5m --faults kill,powercut,partition,pause,bitflip,diskfull --fs ext4
//	go run ./fuzz/crash --nodes 1 --kills 100
//
// Producers publish, consumers settle and crash, and an operator creates, moves and deletes queues. At the end all
// faults are healed, every queue is drained, the nodes are stopped, and the recorded history is checked. One node that
// is only killed has a load of its own, with stricter rules. `weida verify` tests a cluster of your own.
//
// These invariants hold for every run:
//
//   - The seed and the options fix the schedule and the load, but not the timing of the operating system. It can take
//     several runs with one seed to repeat a failure.
//   - No run damages more than a minority of disks, so every loss is a bug. Only a written queue may lose messages,
//     after a power cut of its majority, and it must report them.
//   - A fault that the machine cannot inject makes the run inconclusive. Power cuts, full disks and partitions need
//     root.
//
// The run writes to crash-artefacts-SEED. Its run.svg plots the message rate, the leader changes and the faults. After
// a failure the directory also has the history, the nodes' output and their data. Include it in a report.
//
// Begin with attackAll in run.go. Each of these files has the rules of its subject:
//
//	schedule.go   the kinds of fault, and when they happen; faults.go injects them
//	queue.go      the queues; operator.go changes them, and drain.go empties them
//	exchange.go   producers that publish through exchanges
//	amqp.go       AMQP clients on each node
//	readers.go    streams and their readers
//	closing.go    queues whose replicas close and open
//	pools.go      queues that share a group
//	jobs.go       the AMQP application of --jobs, beside those of groups.go and levers.go
//	single.go     one node that is only killed
//	broken.go     the safety rules that --break disables
//	result.go     the report
package main
