// Package cluster owns a node's membership of its cluster and the replicas that are placed on the node.
//
// [Manager] builds the parts and connects them:
//
//   - [Peers] keeps the links to the other nodes, and makes calls over them.
//   - joiner opens the control log. It asks the cluster for a replica of it first, if the node has no sound one.
//   - membership and displacement notice that the node was removed, or that another process has taken its place.
//   - linker keeps the links in line with the members, and ownAddress decides the address that the node registers.
//   - [Replicas] opens, closes, sets aside and destroys the replicas of queues. [Queues] lists the open ones.
//   - closedReplicas opens the replicas of the node's start, and the dormant ones, when they are asked for.
//   - reconcilerRuntime and connectorRuntime carry out the decisions of the reconciler in package control.
//   - [Movers] moves dead letters to their dead-letter queues, and back.
//   - owners tells the registry which auto-delete queues have lost their last consumer.
//   - expirer deletes the queues that have been unused for longer than their lifetime allows.
//   - orphans removes the producer ids and subscriptions of deleted queues and connectors.
//   - [Revocations] takes back the deliveries of clients that have lost their permission.
//   - nodeLog logs what happens to the other nodes, and peerExits keeps the reasons for which they have exited.
//   - versionKeeper raises the cluster version.
//
// A node without seeds is a cluster of its own. It has no Peers, and owns the control log without Raft.
//
// What a node does as a member belongs in this folder: joining, upgrades, and opening and closing its replicas. The
// subfolders are registry (this node's copy), recovery (from a lost majority), dormant (replicas that stay closed),
// slownode, clocks and cgroup.
//
// # Copies of a data directory
//
// Each start draws a nonce, by which peers recognize a copy. These cases need care:
//
//   - a crash between drawing the nonce and registering it: The next start remembers the nonce, so it is accepted.
//   - a copy of a running node's directory: Peers first probe the earlier process for up to a second. If it answers,
//     the newcomer exits. Otherwise the earlier process exits when it resumes. The newcomer links with no peer until
//     all have answered it or a second has passed, because a peer without a link to the earlier process would accept
//     it. A restart after kill -9, or beside a silent peer, can wait that second for its links.
//   - a cold start without a control majority: What the peers remember decides. Two copies that meet different peers
//     can both run until one is registered or meets a peer of the other.
//   - 1,024 starts without a registration: The node is refused and must be added again.
//   - a snapshot of a virtual machine with its memory, or a single node: Not detected.
package cluster
