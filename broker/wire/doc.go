// Package wire owns the frames of the client protocol, the evidence levels and the table of error codes.
//
// A stream is a sequence of frames. Each has a type, a payload length and a payload; the first two are QUIC varints.
// docs/internals/client-protocol.md specifies every frame.
//
// What clients and nodes must agree on belongs in this folder: frames, error codes, and the meaning of a header or a
// routing key. The subfolders are amqp (the codec and the properties of AMQP 0-9-1), routing (which queues a key
// reaches), compression and retry. The headers of one feature each are in copies, deaths, foreign, headernames and
// schedule.
//
// # Guarantees
//
//   - Decoding is strict. An unknown type, an undefined value, a length above its limit or trailing bytes give a
//     *FormatError. So do Stored without a level and Replicated with fewer than two replicas.
//   - Decoding checks each length against its limit, and allocates at most the bytes that arrived.
//   - Parse returns the frame that was given to Append.
//   - Evidence is only partially ordered: Covers compares persistence and replicas separately.
//
// Frames are plain values. One goroutine at a time may use a Reader. After an error from a Reader the stream is
// unusable, because the start of the next frame is unknown.
package wire
