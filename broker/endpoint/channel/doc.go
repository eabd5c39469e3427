// Package channel carries many channels on one QUIC stream, for the client and for the node. A [Channel] has the
// methods of a stream and a window of its own, so the code that serves a stream serves a channel too, and a channel
// that is not read delays no other.
//
// A [Mux] has one goroutine that reads the stream and one that writes it. Neither ever waits for a channel. Two calls
// let a busy channel work without waking a goroutine of its own:
//
//   - [Channel.SetReceiver] has the reading goroutine handle the channel's frames.
//   - [Channel.TryAppend] gives frames to the writing goroutine without waiting.
//
// Whatever has to wait is left to the channel's own goroutines, which call Read and Write.
package channel
