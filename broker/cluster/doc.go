// Package cluster owns a node's membership of its cluster and the replicas that are placed on the node.
//
// [Manager] builds the parts and connects them. Begin with manager.go.
//
//   - [Peers] keeps the links to the other nodes. A [LeaderCall] reaches the node that leads a queue.
//   - joiner opens the control log. It asks the cluster for a replica of it first, if the node has no sound one.
//   - membership and displacement notice that the node was removed, or that another process has taken its place.
//   - linker keeps the links in line with the members, and ownAddress decides the address that the node registers.
//   - [Replicas] opens, closes, sets aside and destroys the replicas of queues. [Queues] lists the open ones.
//   - poolReplica runs the queues of a pool in its one replica.
//   - reconcilerRuntime and connectorRuntime carry out the decisions of the reconciler in package control.
//   - [Movers] moves dead letters to their dead-letter queues, and back.
//   - owners, expirer and orphans end what is no longer used: temporary queues, producer ids and subscriptions.
//   - [Revocations] takes back the deliveries of clients that have lost their permission.
//   - nodeLog logs what happens to the other nodes, and peerExits keeps the reasons for which they have exited.
//   - versionKeeper raises the cluster version.
//
// A node without seeds is a cluster of its own. It has no Peers, and owns the control log without Raft.
//
// The subfolders are registry (this node's copy), recovery (from a lost majority), dormant (the replicas that are
// closed), slownode, clocks and cgroup.
package cluster
