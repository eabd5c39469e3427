// Package kafka is the connector driver for Kafka, built on franz-go.
//
// # Sources
//
// A source reads every partition, and a partition that is added later from its beginning. It reads only committed
// transactions, and keeps the order within a partition. It commits an offset after weida has given the evidence. The
// topic id, partition, leader epoch and offset identify a record, so the queue stores it once. Kafka before 2.8 has no
// topic ids, and the source then needs the loss duplicates.
//
//   - The topic's cleanup.policy has compact. It needs the loss compaction, because Kafka may remove a record before
//     the source reads it.
//   - Offsets are missing from the log, as after an earlier compaction. It stops with PositionLost, unless it has the
//     loss compaction. Aborted transactions are no loss; the source fetches their batches once more to tell them apart.
//   - The topic is deleted and created again. It reports PositionLost once, because the old topic may have had unread
//     records, and then reads the new topic from its beginning. A source that was stopped or Degraded does so when it
//     connects. The node logs the event, and the basis in describe names it until the connector is deleted.
//   - A partition has fewer replicas in sync than min.insync.replicas. It stays Ready. Kafka withholds the partition's
//     new records until enough replicas have them. After a change of leader in that state, startAt: end waits for them
//     too, with RemoteRefused.
//   - A record does not fit the queue, or its key and headers exceed 272 KiB. It stops at the record. With the loss
//     unfit, it continues, and the record stays only in the topic.
//   - A partition has no leader. It reads the other partitions and stays Ready. The basis in describe names the
//     partition. A source that lacks its own offset for any partition needs every leader to start.
//   - No partition has a leader, or a leader that Kafka names does not answer. It stops reading all partitions, with
//     RemoteUnreachable.
//
// # Where a source starts
//
// Kafka deletes a group's offsets with the topic, and after offsets.retention.minutes without a commit (7 days by
// default). A running source commits at least every few minutes. Deleting the connector leaves the group to expire.
//
// What a source does if its group has:
//
//   - the source's offsets: continues there.
//   - no offsets, and the connector has never run with this topic name and queue: applies startAt.
//   - no offsets, and the topic was created again: reads it from its beginning.
//   - no offsets, otherwise: continues where the queue ends. It reads a partition of which the queue has had nothing
//     from offset 0. It stops with PositionLost if Kafka has removed any of those records, or of the last ones that
//     were in flight together.
//   - offsets that were reset forwards: continues there.
//   - offsets that were reset to before the queue's end: stops with PositionLost, unless the reset follows a loss in
//     Kafka. To store the older records, delete the connector and create it again with that group. The queue then also
//     gets those again that it has had.
//
// Further rules:
//
//   - A source without its own offsets asks the queue about each partition, which takes one commit each.
//   - A new group skips removed records only if the node has reported PositionLost since it started. Otherwise the
//     source reports it first, and needs another new name.
//   - The queue remembers which topics a source has read, so startAt: end skips records once. A source that loses its
//     offsets may store the records that it had skipped. To skip again, reset the offsets forwards. A topic of the same
//     name in another Kafka cluster counts as created again.
//   - Before Kafka 2.8, the queue cannot say where it ends, and a source without offsets reads from offset 0 again. It
//     does not report a topic that was created again. Records in a format before Kafka 0.11 are also read again, but
//     stored once.
//
// To pass a batch that the source cannot read, reset the partition's offset to the one after it.
//
// # Sinks
//
// A sink keeps the order of messages with the same key, apart from repeats after a failure. Messages without a key go
// to one partition for about 1 MiB at a time. The sink has at most 1 MiB, or one larger message, in flight, and waits
// for Kafka's answer before it sends more. If Kafka answers slowly, a larger policy.window raises the rate of small
// messages.
//
//   - Kafka refuses a message alone: it exceeds max.message.bytes after compression or 100 MiB before, or it has no key
//     and the topic is compacted. The message is unfit. The other messages of its batch are written.
//   - Fewer replicas than min.insync.replicas are in sync. With acks: all, it stops with RemoteRefused until enough
//     are. Kafka may keep records that it did not confirm, so those can repeat.
//   - A partition has no leader, or its leader does not answer. It stops writing all partitions, with
//     RemoteUnreachable.
//   - Partitions are added. It uses them after its next check, within 10 s. A key may then go to another partition, and
//     has no order across the two.
//   - The topic is deleted and created again. It reports RemoteNotFound, checks the new topic's configs, and continues
//     there. It does not repeat what the old topic had confirmed.
//   - The topic is compacted. The basis in describe says that a later record with the same key removes a confirmed one.
//   - Kafka loses confirmed records, as in an unclean election. It continues. If Kafka gives one of their offsets to a
//     later record of the sink, the basis names the partition until the connector restarts.
//
// For a config that the topic does not set, a broker reports its own default. Other brokers and the controller may have
// other defaults. For min.insync.replicas, a sink therefore asks the leaders and their in-sync followers, and takes the
// lowest value. No broker reports the controller's default for unclean.leader.election.enable.
//
// No config prevents an unclean election that an operator requests. Kafka may also elect the last leader after every
// eligible replica has crashed. That replica can lack what it had not flushed, which the loss power-cut covers.
package kafka
