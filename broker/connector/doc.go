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
// # Guarantees
//
//   - A source from another broker acknowledges a message only after the queue has given the spec's evidence. If the
//     message has a position, such as a Kafka offset, the queue stores it once.
//   - A sink to another broker accepts a message only after that broker has confirmed it.
//   - Both compare the spec with the driver's guarantee before they move anything, and periodically. Neither keeps
//     state on disk.
//   - A file source stores every complete line once. A file sink writes every message at least once.
//   - A source keeps the order, except that the messages in flight can overtake one that the queue refuses temporarily.
//
// # Where to begin
//
// [Connector] has the lifecycle. These files have the rules:
//
//	importer.go, exporter.go  a source and a sink for another broker
//	partition.go, markers.go  how a source keeps its position in the queue
//	importerexchange.go       a source that publishes to an exchange
//	source.go, sink.go        a source and a sink for a file; state.go has their state file
package connector
