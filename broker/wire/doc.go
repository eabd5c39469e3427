// Package wire owns the frames of the client protocol, the evidence levels and the table of error codes.
//
// A stream is a sequence of frames. Each has a type, a payload length and a payload; the first two are QUIC varints.
// docs/internals/client-protocol.md specifies every frame.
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
