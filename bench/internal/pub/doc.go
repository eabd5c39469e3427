// Package pub is `bench pub`, which compares the rate of publishes with the raw disk and with QUIC alone.
//
// The Go client and the node are separate processes that share all cores. They talk over loopback with the default TLS
// and QUIC settings.
//
// For each queue count and body size, the benchmark starts one new node per level of evidence. A round runs the disk
// probes, the QUIC probes and then one pass for each level. The first round is a warm-up. The report gives the median,
// minimum and maximum of the other rounds. The passes are those of bench sweep, with the same checks of the evidence
// and of the nodes' counts. They differ in that each producer has a fixed window, and all messages have the same body.
//
//   - accepted, stored:written, stored:flushed: A closed loop with one producer per queue. The --in-flight unanswered
//     messages are divided among the queues.
//   - QUIC framed: Frames of the size of a publish, each answered by a frame of the size of its evidence. Streams,
//     connections and frames in flight are the same as above, but there is no queue or disk.
//   - QUIC calls: The same, but each exchange has its own goroutine, which waits for the answer before it sends again.
//   - QUIC bulk: Bytes sent through one stream and discarded.
//   - fdatasync, 4 KiB and 256 B: One writer on one preallocated file, with a flush after each write.
//
// The report has these columns:
//
//   - msgs/s, min, max: messages confirmed with the requested evidence.
//   - msgs/flush: messages per flush round of the node (weida_flush_rounds_total).
//   - /device flush: messages per flush of the device, including flushes for other programs.
//   - broker µs, client µs: CPU time of each process per message.
//   - others: the share of CPU time that other programs used; distrust the rates unless it is small.
//   - × framed, × calls, × bulk, × fdatasync: the rate as a multiple of that probe in the same rounds; × fdatasync uses
//     the 4 KiB probe.
//   - RSS: the node's memory after all passes.
//
// --profile takes the case of 1 queue, 256 B and stored:flushed if that is measured, and otherwise the last one.
//
// # Latency
//
// In the closed loop, latency starts when the client accepts the message.
//
// The open loop sends at a fixed rate, whether or not the node keeps up. Latency starts at the time when a message was
// due, so a stall counts against every message that it delays. The column late is the share of messages that were sent
// more than 1 ms after they were due. If it is not small, the benchmark itself was short of CPU. The sender checks the
// clock every 0.1 ms and sends all due messages together. These small batches cost more CPU per message than the closed
// loop does.
//
// # Replicated queues
//
// The three nodes of --replicas 3 share one disk. The broker's CPU time and flush rounds are sums over the three nodes.
// The last table gives the CPU time per message of each node and of the client. Other programs disturb that figure less
// than they disturb the rates.
//
// A rate is best compared with QUIC calls, because a publisher waits for each answer. QUIC framed packs dozens of
// frames into a packet, so it shows the capacity of the transport when no caller waits.
package pub
