// Package memory divides a node's memory budget, and bounds the messages that the node holds for its clients.
//
// The messages are counted in two pools, which all protocols share: one for those on their way to a queue, and one for
// those on their way to a consumer. Consumers that do not read therefore stop no publisher, and publishers cannot keep
// consumers from emptying the queues. Raft and the admin API use neither pool, so they never wait for one.
//
// # Holders
//
// A holder of a pool is an AMQP connection, a stream of the client protocol or an HTTP request. It may have half of
// what is free of the pool's first three quarters, so the largest holder is the first to wait. Whatever the others
// hold, it may have 32 KiB. Beyond that it goes on with one message at a time. A message of up to 256 KiB may use the
// pool's last quarter. For any other, the holders take turns, and one at a time exceeds the pool.
//
// Each stream of the client protocol may also hold its smallest window, and one inline message or 64 KiB of a body,
// even if the pools are full. An AMQP connection that waits may hold one frame of 128 KiB.
//
// # Receive windows
//
// An unread stream never blocks another stream on its connection. Each stream has its own window, and the connection's
// window is larger than all of them together.
//
// A new connection reserves a sixteenth of what is left of the streams' part of the memory budget, and keeps it until
// it ends. That sets the limit for each of its 80 streams. A window starts at 256 KiB, or at the limit if that is
// smaller. One stream moves at most one window per round trip.
//
// Unread data on streams therefore takes at most that part, plus 5 MiB per connection.
//
// A channel has the limits of a stream, and a window of its own. That doubles each time half of it is read. A
// connection's share of the channels, and a window's share of the budget, are at most a sixteenth of what is left.
// Unread data on channels therefore takes at most their part of the budget, plus 64 KiB per channel.
package memory
