// Package peer owns the links between nodes: the QUIC connections, their handshake, and the streams that carry
// raftstore's messages and the calls between nodes. Links implements raftstore.Transport.
//
// Two nodes share two connections, however many groups they have in common. The node with the smaller fingerprint dials
// both, to the UDP port that clients also use.
//
//	Raft connection     an exchange: one shard's messages of one round     one stream per shard
//	                    an exchange that its shard's stream cannot take    one bidirectional stream each
//	                    the heartbeats of all groups, one frame per tick   one stream
//	payload connection  inline bodies and requests for bodies              one stream per shard
//	                    a transfer (large body or snapshot), or a call     one bidirectional stream each
//
// # Guarantees
//
//   - No frame is read before both sides have verified each other's key, cluster, node ID, disk and incarnation. Once a
//     later incarnation is known, nothing from an earlier one is delivered.
//   - The frames of one group are delivered in order. A frame waits only for a gap in its own group's sequence, and for
//     at most one heartbeat interval. The missing frames then count as lost.
//   - A stalled stream delays no other. No stream waits for a group, and an exchange on a stream of its own has a
//     deadline. Unread exchanges never fill the connection's flow-control window.
//   - At most Options.RaftStreams exchanges are in flight to a node. Further frames are merged into later exchanges,
//     and beyond Options.PendingBytes the oldest are dropped. Stats counts both.
//   - Every length from the wire is checked against a limit, and memory per node is bounded in both directions.
//
// # Use
//
// Call New and Set, then endpoint.Listen with Links.Peers, then Start with the listener. Close ends all connections and
// waits for the package's goroutines. The caller then closes the listener.
//
// Links is safe for concurrent use. Raft, Beat and Payload copy their data and never block. The Receiver is called from
// the links' goroutines, and must not call Set or Close. Its PeerUp and PeerDown calls for one node do not overlap.
//
// # Failures
//
// A frame that cannot be sent is dropped and counted; Raft sends it again. A lost link is redialled, at once if it had
// been stable and then with backoff. A link is lost after endpoint.PeerIdleMax of silence, or sooner if an ICMP error
// says that the peer's port is closed and a probe gets no answer. If the peer cannot be dialled, the link goes through
// a tunnel (tunnel.go).
//
// docs/internals/peer-protocol.md specifies the bytes on the streams.
//
// # Each shard keeps a stream for its Raft exchanges
//
// A new stream for each exchange costs a goroutine on both nodes, a response and the packets that acknowledge them. A
// shard therefore queues its exchanges on a long-lived stream, without blocking and without a response. A lost packet
// delays that shard's later exchanges until it is retransmitted. It delays no heartbeat and no other stream. The
// receiver never waits for a group while it reads, so a slow group stalls no other.
//
// An exchange takes a stream of its own when the shard's stream has no flow-control credit for it. Later exchanges do
// the same until all such streams are answered, so that none overtakes an earlier one.
//
// # Raft exchanges are sent in order
//
// QUIC normally interleaves all streams that have data. Under load every exchange would then finish late, and frames
// would wait for gaps until they counted as lost. Exchanges are therefore sent in the order in which they were opened
// (non-incremental, in the terms of RFC 9218). A stream without flow-control credit is skipped.
//
// Shard streams have a higher urgency and take turns. Heartbeats have the highest. On the payload connection, long
// transfers have a lower urgency than queue payloads.
package peer
