// Package kafkaquorum shows a cluster's groups to Kafka's admin clients, on a read-only TCP port without
// authentication. It answers ApiVersions, Metadata, DescribeQuorum, DescribeCluster and DescribeTopicPartitions. The
// control group is the topic __cluster_metadata, and each queue is a topic with one partition.
//
// Anybody may connect, so the cost of the port is bounded. All requests share one survey of the cluster, and one
// request at a time is decoded and answered.
//
// # Requests
//
// ApiVersions has the versions 0 to 4, Metadata 0 to 13, DescribeQuorum 0 to 3, DescribeCluster 0 to 2, and
// DescribeTopicPartitions 0. Any other request or version ends the connection, but a later ApiVersions gets
// UNSUPPORTED_VERSION. Metadata never creates a topic.
//
// DescribeQuorum 3 follows the draft KIP-1204, which puts CommittedVoters between CurrentVoters and Observers. Kafka
// 4.4.0 has no version 3, so its clients use version 2. If Kafka releases another version 3, limit its clients to
// version 2.
//
// Versions 0 to 2 keep the control group's leader in CurrentVoters while a change removes it, because
// kafka-metadata-quorum.sh fails on a leader that is not a voter. That leader votes until the change is complete.
//
// # Topics
//
// A queue that is named __cluster_metadata is the topic queue/__cluster_metadata. A queue that is named like that
// topic gets one more queue/, and so on. A topic's id is the queue's uid, so a queue that is created again has a new
// id.
//
// The answers have these values:
//
//   - broker, leader and replica ids: node numbers
//   - leader epoch: the Raft term, or 2,147,483,647 if the term is larger; recovery raises a term by over a million
//   - HighWatermark, LogEndOffset: the commit index and a replica's last index, plus one; they count log entries, not
//     messages
//   - CurrentVoters, CommittedVoters: the voters with and without an uncommitted change
//   - Observers: the learners
//   - ReplicaDirectoryId: the id of the replica's disk
//   - Nodes: the messaging ports, under the name WEIDA; they do not speak Kafka's protocol
//   - replicas in Metadata: voters and learners; while there is no leader, the nodes that the registry names
//   - in-sync replicas: the voters that keep up with the leader
//   - offline replicas: those whose nodes did not answer
//
// Without a leader, Metadata answers LEADER_NOT_AVAILABLE, and DescribeQuorum NOT_LEADER_OR_FOLLOWER with the reason.
// DescribeQuorum answers INVALID_REQUEST for a queue with one replica, and for the control group of a node without
// seeds.
//
// # Brokers
//
// A broker's address is its kafka.advertise. Without that, the node that answers has the address at which the
// connection arrived. Another node has its kafka.listen, or the host of its messaging port if it listens on all
// interfaces. One that listens on loopback is left out, unless both nodes and the client use loopback.
//
// Kafka's Java client reports no leader for a partition unless that leader is among the brokers. DescribeCluster, and
// Metadata for topics by id, therefore name every node that answered. A node without an address gets that of the
// listener that answers. On request, DescribeCluster adds the nodes that did not answer, as fenced.
//
// # Limits
//
// A DescribeQuorum request may have 10,000 partitions, and a page of DescribeTopicPartitions has up to 10,000 topics. A
// connection ends after 10 minutes without a request, and if a request or a response takes 10 s. All connections share
// a tenth of one CPU, and at most 1,000 requests a second pass.
//
// A survey waits up to 2 s for a node. It is reused for three times as long as it took, at least 250 ms and at most 5
// s.
package kafkaquorum
