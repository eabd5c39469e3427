// Package broker is for users who embed a node in a program. It configures the node's parts, and starts and stops them.
//
// [Embed] is the one call that most programs need. [Open] starts a node without a client.
//
// A [Node] is one process with one data directory and one key pair. It serves queues over QUIC to the clients whose
// keys it trusts. Its parts are:
//
//   - the store and the host (packages wal and raftstore), which run the logs;
//   - the registry (internal/registry), the state machine of the control log, which lists the nodes and queues;
//   - the cluster manager (internal/cluster), which joins the cluster and opens the replicas placed on this node;
//   - one engine.Queue per open replica, which proposes commands and computes evidence;
//   - the session server (internal/session), which serves clients, and redirects or forwards them to a queue's leader;
//   - the admin API (package admin), which sees the node through internal/operations.
//
// # Guarantees
//
//   - An acknowledgement names the evidence that was achieved when it was sent, never what was requested. It is not
//     sent before the evidence covers the request. A request that the queue cannot offer is refused.
//   - Every message that was read from a producer ends in exactly one of: evidence, refused (not stored), below
//     request, indeterminate. A connection that ends before the answer also means indeterminate.
//   - A settle is answered when it is committed, applied, and as durable as the queue is.
//   - A change of the registry has no effect on a disk before it is flushed.
//   - Memory is bounded: per producer by its window, per queue by the group's inbox, and per consumer by its unsettled
//     messages. Large bodies pass through in pieces.
//
// # Concurrency
//
// Any goroutine may call a Node. Only its group's shard changes a queue's state.
//
// # Failures
//
// A client's error ends its stream with one error frame. When a group turns read-only, its queue refuses messages and
// the other queues keep serving. When storage fails as a whole, Failed is closed and the process must exit.
package broker
