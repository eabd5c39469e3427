// Package broker is for users who embed a node in a program. It configures the node's parts, and starts and stops them.
//
// [Embed] is the one call that most programs need. [Open] starts a node without a client.
//
// A [Node] is one process with one data directory and one key pair. It serves queues over QUIC to the clients whose
// keys it trusts. This package has the node's Config, its ports, the wiring of its parts and its shutdown.
//
// # Subjects
//
// Each subfolder is one subject, and imports only those before it. The store below them is in raftstore and wal.
//
//   - wire has frames, error codes, headers, routing keys and the AMQP codec.
//   - endpoint has QUIC, keys and the links between nodes.
//   - client is the Go client.
//   - control is the registry: the specs of all resources, and their placement.
//   - api has the admin API's types and its client.
//   - queue has the state machine of a queue, its engine and the mover of dead letters.
//   - access has logins, permissions and the limits of clients.
//   - session serves the client protocol, and publishes to exchanges.
//   - connector moves messages to and from files and other brokers.
//   - cluster has membership, upgrades and this node's replicas.
//   - admin has the HTTP routes, the metrics and the console.
//   - rabbit has the AMQP listener, RabbitMQ's management API and the import of its definitions.
//   - nodecall makes calls between nodes.
//
// Package brokertest starts a node for an application's tests. The folder tests has weida's own tests of whole nodes.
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
