// Package kafkaquorum shows a cluster's groups to Kafka's admin clients, on a read-only TCP port without
// authentication. It answers ApiVersions, Metadata, DescribeQuorum, DescribeCluster and DescribeTopicPartitions. The
// control group is the topic __cluster_metadata, and each queue is a topic with one partition.
//
// Anybody may connect, so the cost of the port is bounded. All requests share one survey of the cluster, and one
// request at a time is decoded and answered.
package kafkaquorum
