// Package jetstream is the connector driver for NATS JetStream.
//
// A source reads a stream through a durable pull consumer, and gives stream sequences as positions. A sink publishes to
// a stream and waits for its acknowledgements.
//
// # Sources
//
// A source stores each message once and in the stream's order, with limits, interest or work-queue retention. At each
// connection, and after a missed delivery, it resets the consumer to its first unacknowledged message. It must be the
// consumer's only reader.
//
//   - If only the consumer is deleted while a source with startAt: end is stopped, it stops with PositionLost. Then set
//     startAt: begin, which can repeat messages, or a new consumer, which skips the existing ones.
//   - A filter that selects few of the stream's messages lowers the rate, because at most 1,024 consecutive sequences
//     are in flight. The source also asks the stream about a gap between two batches.
//
// A server that loses the end of a stream, as in a power cut, gives the lost sequences to new messages. The source
// detects this by the messages' timestamps and stores the new messages. If the connector's node restarted too, the
// source has only the position that it last saved in the consumer's metadata. It then repeats the messages after that
// position, or stops with PositionLost if it meets a stored sequence with other content. To go on, write a new name in
// consumer, which reads the stream again. If the stream has by then grown past its old end, and the queue's
// deduplication window no longer covers the reused sequences, those messages can be taken for duplicates.
//
// # Removed messages
//
// JetStream does not show the subject of a removed message. A source whose filter selects only a part of the stream
// therefore stops only for a message that it has seen waiting; it looks at each connection, and every 10 s. If the
// stream removes its oldest messages before that source has looked at them, the source goes on, and the basis in
// describe says so from then on.
//
// With interest or work-queue retention, acknowledgements remove messages too. The source checks such a stream only if
// it also has a limit that removes messages.
package jetstream
