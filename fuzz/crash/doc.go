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
// After a failure the exit status is 1, and crash-artefacts-SEED keeps the history, the schedule, the nodes' output and
// their data directories. Power cuts, full disks and partitions need root. With --target the command injects no faults
// and loads an existing cluster. See docs/internals/testing.md.
package main
