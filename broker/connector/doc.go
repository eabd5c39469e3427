// Package connector runs one connector, which moves messages between a queue and something outside weida.
//
// With the protocol "file", a source publishes the lines of a local file, and a sink appends messages to one. Every
// other protocol is a driver for another broker; see package driver. A connector is an ordinary user of broker/client,
// and needs nothing from the control group while it runs. Its spec states the evidence that it gives and the losses
// that it accepts; spec.go and remotespec.go check both.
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
package connector
