// Package rabbitmq is the connector driver for RabbitMQ's classic queues, quorum queues and streams, over AMQP 0-9-1.
//
// # Sinks
//
// What a sink does when RabbitMQ:
//
//   - returns a message: stops with Unroutable and retries. A message that was routed by its own key is unfit.
//   - nacks a message, or blocks the connection for an alarm: stops with RemoteRefused and retries. Later messages may
//     have overtaken a nacked one.
//   - refuses a body above max_message_size, or would refuse headers above frame_max: treats the message as unfit.
//
// With managementURL, the sink reads the queue's type, durability and members. For an exchange it takes the weakest of
// the queues that it may reach, also through other exchanges, up to 100 destinations. A member that is still joining
// counts as a member. Without an answer from that API, the sink learns only a queue's type: it asks for a consumer that
// RabbitMQ refuses. This needs the read permission and takes no message, but RabbitMQ logs a channel error. The sink
// repeats it at each check, unless its evidence is accepted. A source does it once per connection.
//
// # Sources from queues
//
// A quorum queue counts deliveries against its delivery-limit:
//
//	event                                                                  deliveries that it costs
//	the source cannot start, as with a missing queue or a wrong spec       none
//	weida's queue is full or unavailable, or a message is unfit            at most one
//	weida's queue takes a window of messages too slowly                    one for each connection that RabbitMQ ends
//	the node restarts, the spec changes, or the network fails              one each time
//
// RabbitMQ ends a connection after consumer_timeout, or sooner if the source has stopped reading because 8 MiB wait
// (16 MiB with AMQP 1.0). A smaller window avoids that with a slow queue. With a full one, the source connects again
// only after the queue has taken the oldest message. The costs add up only for a message that is not stored in between,
// as when a node keeps restarting while its queue is full.
//
// # Sources from streams
//
// A source from a stream stores each message once, so loss: none is allowed. It resumes at the last offset that weida's
// queue has. With another spec.queue, it therefore begins at startAt again. It cannot reject an unfit message; the
// condition gives the startAt that skips it. It stops with PositionLost in four cases:
//
//   - startAt is beyond the stream's end, so the source would skip messages. RabbitMQ shows no end, so the source waits
//     up to 10 s for the message before startAt, and at an empty stream for the next message. It checks again only
//     after its spec changes or its node restarts.
//   - Retention may have removed unread messages. The condition gives the startAt with which to go on.
//   - The stream was created again or has lost its end. Delete the connector and create it again. The source notices
//     this by comparing the last stored message, so an identical message at that offset hides it. AMQP shows no id of a
//     stream, so a source that has stored nothing yet cannot notice it, and begins at startAt in the new stream.
//   - Retention has removed the last stored message, so the source cannot compare it. The condition gives the startAt
//     with which to go on.
//
// Retention can remove a stream's newest message too. The source waits at an empty stream, and decides when the next
// message arrives.
//
// Not every offset is a message. RabbitMQ's tracking entries take offsets too: one begins each new segment, unless the
// stream tracks no publisher or consumer. It tracks every AMQP publisher. AMQP does not show what a removed offset was,
// so the source stops at a gap before the oldest message. If the gap is a single offset, it was most likely such an
// entry.
//
// # Sources from weida
//
// A source can also read the AMQP listener of a weida cluster. It reads a stream by offset, as above. Unread messages
// that are cut or damaged stop it with PositionLost, once it has stored those before them. It waits at an empty stream.
// It knows the stream by its id, which a passive declare with the argument x-weida-identify returns in place of the
// name. It moves nothing from a stream that was created again, or restored from a backup that ends before its position,
// until you do what the condition says. It goes on after several restores in a row, if each backup reaches its
// position. A startAt counts only for the first stream that the source finds with it, so a restored source notices a
// new stream too, once it has connected to the old one. On a work queue it is an ordinary consumer, even if the queue
// has history.
//
// # Headers
//
// Numbers, booleans and times become text, and tables become JSON. An array of several strings is a repeated header,
// and any other array becomes JSON. The header amqp.properties keeps the types, if weida's limit leaves space. A sink
// without routeByKey sends weida-key as a header, which a source prefers to the routing key. A sink sends a value that
// does not fit its property as a header.
package rabbitmq
