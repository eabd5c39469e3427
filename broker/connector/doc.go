// Package connector runs one connector, which moves messages between a queue and something outside weida.
//
// With the protocol "file", a source publishes the lines of a local file, and a sink appends messages to one. Every
// other protocol is a driver for another broker; see package driver. A connector is an ordinary user of broker/client,
// and needs nothing from the control group while it runs. Its spec states the evidence that it gives and the losses
// that it accepts; spec.go and remotespec.go check both.
//
// Whatever moves messages to or from a file or another broker belongs in this folder. The subfolder driver has the
// interface, which kafka, rabbitmq, jetstream and amqp (AMQP 1.0) implement. The tests with a node are in
// connectortest.
//
// # Other brokers
//
// A source (importer.go) acknowledges a message only after the queue gave the spec's evidence. If the message has a
// position, that is its sequence, and the queue stores it once; see partition.go. A sink (exporter.go) accepts a
// message only after the other broker confirmed it. Both compare the spec with the driver's guarantee before they move
// anything, and periodically. Neither keeps state on disk.
//
// # Exchanges
//
// A source may publish to an exchange. A message then counts as stored when all its copies are, and keeps its sequence
// until then, so a retry adds only the missing copies. See exchange.go and importerexchange.go. The queues' leaders
// remove the producers of such a source after its deletion, and Forget does not.
//
// # File sources
//
// Every complete line of the file is stored in the queue once, with at least the spec's evidence. The producer id is
// connector-UID, and a line's number is its sequence. At a start the queue reports the producer's next sequence. The
// source sends again the lines that may have been in flight, and the queue recognises those that it has.
//
// A state file saves the search through the file, detects a replaced file, and records where a source with startAt:
// end began. Losing it neither loses nor duplicates a line.
//
// Lines arrive in order, except that lines in flight overtake one that the queue refuses temporarily. A line that was
// stored with less evidence than requested is not sent again; Status counts it.
//
// # File sinks
//
// Delivery is at least once. A message is accepted only after its record is flushed and the state file covers it. The
// next start truncates whatever a crash left after that position, so the file holds only whole records. The sink must
// therefore be the file's only writer.
//
// Before it accepts messages, the sink reads their records back from the file that has its name. If they are not there,
// the file was rotated: the messages stay in the queue, and the sink opens that name again.
//
// # Lifecycle
//
// Run returns when its context ends, or when a source that does not follow its file reaches the end. It may be called
// again, also by another process or on another node that has the directory. A lock file keeps out a second file
// connector with the same uid. When the resource is deleted, Forget removes the connector's state.
//
// Any goroutine may call Status. Run and Forget must not overlap with themselves or each other.
//
// # Failures
//
// Run retries for ever, with a bounded exponential backoff, and Status reports the error. It gives up only on an
// invalid spec (*SpecError). A file connector's memory is bounded by the number of messages in flight, whatever their
// length. A connector to another broker holds whole bodies: windowBytes, and the message or batch that exceeds it.
//
// # Positions
//
// A position is a number that the other broker gives each message, such as a Kafka offset or a JetStream sequence.
//
// A source acknowledges a message only after the queue gave the spec's evidence. If a message was stored with less, the
// source publishes it again. Messages keep their order, except that those in flight can overtake one that the queue
// refuses temporarily. While the queue is full or unavailable, a source without positions keeps its connection and its
// unacknowledged messages. If the other broker ends that connection, the source connects again only after a change of
// its spec, or after the queue has taken its oldest message, which is then stored twice.
//
// A message with a position is stored once across crashes. Each partition is one producer with an id,
// connector-UID-HASH, and the position is its sequence. Three limits follow:
//
//   - Only messages within 1024 consecutive positions are in flight together, so a sparse selection moves more slowly.
//   - Rewinding the other broker stores nothing again. To read messages again, recreate the connector.
//   - Each partition counts against the queue's limit of producers, until the connector is deleted.
//
// A Kafka or JetStream source registers two more such producers, which publish nothing: one for the name of its topic
// or stream, and one for its id. They tell any node that startAt no longer applies, and whether the topic was created
// again. A source without them and without a position takes its start for the first. That is so if they were deleted
// while it was stopped. After the topic was created again, one more producer keeps that report in the basis.
//
// An exchange stores no position. Instead, each copy tells its queue the position below which all copies are stored,
// and each queue recognizes its own repeats. A source that starts asks all queues that the exchange can reach, with any
// key. If it needs a position and none of those that answer has one, it waits for the others. A first start therefore
// needs them all.
//
// Each partition counts against the limit of producers in each queue that it reaches. A source with positions also
// registers up to four producers that publish nothing in the oldest bound queue. The queues' leaders remove all of them
// within about a minute after the connector is deleted.
//
// # Deletion and restore
//
// If a connector of any protocol is deleted while its node is down, the queue's leader removes its producers or its
// subscription. It checks after each deletion, and once a minute. A file connector's small files .weida-connector-UID.*
// then stay in the connector directory, and you may remove them.
//
// A restored cluster may use the connector directory of its original, once that has stopped. The .owner files there
// name the connector that last used a state or wrote a sink's file. A connector that finds another owner starts as a
// new one.
package connector
