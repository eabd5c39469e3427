// Command hostile attacks a node of its own and measures the effect on a well-behaved client.
//
// The good client publishes to one queue at a fixed rate with stored:flushed, and consumes its own messages. The
// attacks run one at a time, each in its own process. Most use a key that the node trusts.
//
//	go run ./fuzz/hostile
//	go run ./fuzz/hostile -list
//	go run ./fuzz/hostile -attacks half-open,strangers -passes 5
//
// For each attack the report shows the good client's latency before and during it, the node's resource use, and the
// refusals that the attacker got. Latency counts from when a message was due, so a stall shows in full. Passes are
// interleaved, so a busy machine affects all attacks alike. Two rows are baselines: `calm` does nothing and shows the
// natural variation, and `burn` only uses the CPU.
//
// A real attacker is on another machine, so here it gets one CPU at idle priority (-processors, -yield). Each attack
// waits for the machine to be idle (-patience), and latency is ignored while other processes use it.
//
// The exit status is 1 if the good client had an error, a limit was exceeded, the node did not release memory,
// goroutines, files or connections, or a p99 more than doubled. Latency is not checked if the p99 of `calm` rises by
// more than half. The long tier runs every attack briefly and checks everything except latency.
//
// The fix for a successful attack gets a directed test in broker/tests. See docs/operations/quotas.md.
package main
