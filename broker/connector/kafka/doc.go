// Package kafka is the connector driver for Kafka, built on franz-go. docs/connectors/brokers.md has the rules for
// users, and this comment adds the rare cases. source.go and sink.go are the two directions. start.go decides where a
// source begins, and position.go how a record is identified, so that the queue stores it once.
//
// # Sources
//
// A source commits an offset after weida has given the evidence.
//
//	if                                     the source
//	a partition is added                   reads it from its beginning
//	cleanup.policy has compact             needs the loss compaction
//	offsets are missing from the log       stops with PositionLost, unless it has the loss compaction
//	the topic is created again             reports PositionLost once; describe names the event from then on
//	fewer than min.insync.replicas are     stays Ready, and Kafka withholds the new records; after a change of leader,
//	  in sync                                startAt: end waits for them with RemoteRefused
//	a record does not fit the queue, or    stops at the record, unless it has the loss unfit
//	  its key and headers exceed 272 KiB
//	a partition has no leader              reads the others and stays Ready; describe names the partition
//	no partition has a leader, or a        stops reading all partitions, with RemoteUnreachable
//	  leader does not answer
//
// A source that lacks its own offset for any partition needs every leader to start. To pass a batch that the source
// cannot read, reset the partition's offset to the one after it.
//
// # Sinks
//
// A sink has at most 1 MiB, or one larger message, in flight. If Kafka answers slowly, a larger policy.window raises
// the rate of small messages. Messages without a key go to one partition for about 1 MiB at a time.
//
//	if                                     the sink
//	a message exceeds max.message.bytes    treats it as unfit, and writes the other messages of its batch
//	  after compression, or 100 MiB before
//	fewer than min.insync.replicas are     stops with RemoteRefused if it has acks: all; records that Kafka has kept
//	  in sync                                without a confirmation can repeat
//	a partition has no leader, or its      stops writing all partitions, with RemoteUnreachable
//	  leader does not answer
//	partitions are added                   uses them within 10 s
//	the topic is created again             reports RemoteNotFound, checks the new topic, and continues there; it does
//	                                         not repeat what the old topic had confirmed
//	the topic is compacted                 says in describe that a later record with the same key removes an earlier one
//	Kafka loses confirmed records          continues; if it notices that, describe names the partition until a restart
//
// Kafka may elect the last leader after every eligible replica has crashed. That replica can lack what it had not
// flushed, which the loss power-cut covers.
package kafka
