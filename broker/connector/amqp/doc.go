// Package amqp is the connector driver for AMQP 1.0.
//
// # Outcomes
//
// A sink accepts a message in weida only after the outcome accepted. After released, modified or rejected, it becomes
// Degraded and sends the message again, possibly after later ones. A message is unfit if it exceeds the link's size
// limit, or is rejected with decode-error, invalid-field or message-size-exceeded.
//
// AMQP forbids a receiver to accept a durable message that an unexpected termination could lose. A power cut is such a
// termination, so a source takes durable messages only with flushed evidence. With other evidence, it stops at the
// first one as Degraded, with amqp:precondition-failed. It closes its connection without an outcome, because a broker
// may drop a rejected message. It connects again only after its spec changes or its node restarts, because a broker may
// also drop a message that it has delivered too often.
//
// # Values and bodies
//
// A typed value becomes text, and a timestamp becomes RFC 3339. The header amqp-types lists the types, as in
// count=int&sent=timestamp, and a sink restores them. A symbol becomes a string. A message is unfit for a source if an
// application property is a list, map, array or described value. It is unfit for a sink if a header name occurs twice.
//
// The header amqp-body has the form of a body that is not one data section: the lengths of several sections, as in
// data:3,5, or string, binary or null. Delivery annotations and delivery counts are not kept.
//
// # Limits
//
//   - A broker that creates queues on demand may create one for a misspelt address. RabbitMQ does that for its older
//     address formats, so the connector refuses them. Artemis does it by default.
//   - A message is unfit for a source if it has a decimal or a char, which the client library cannot decode. So is one
//     that is malformed, is nested more than 100 deep, has more than 16,384 values, or has a map key that is binary or
//     not a simple value. The source checks this before the library decodes the message.
//   - A source prefetches at most 512 messages, and stops reading while 16 MiB of them wait. While it decodes a
//     message, it needs about five times the message's size. It does not keep the bytes above maxMessageBytes.
//
// # Apache Artemis
//
// A sink without the capability queue or topic first attaches a browser, which receives nothing, to learn the routing
// type. It works without the permission browse. capabilities: queue skips that check: with auto-creation, Artemis then
// adds an anycast queue to a multicast address, and the subscribers get nothing.
//
// A durable message in a durable queue survives kill -9 of a broker that has persistence-enabled. A message with
// durable: "false", or in a queue that is not durable, does not. Artemis answers accepted in all these cases, so the
// spec must name the loss restart, which covers power-cut.
//
// A sink sends _AMQ_DUPL_ID only if the message has it, as one from an Artemis source may. Artemis does not compare
// message-id, so a sink's repeats arrive as duplicates.
//
// What a sink does while an address is full, for each address-full-policy that loses nothing:
//
//   - PAGE: goes on.
//   - FAIL: stops with RemoteRefused, and sends the rejected messages again.
//   - BLOCK: waits for link credit, and reports RemoteUnreachable after a minute without a confirmation.
//
// A source stores the text of a JMS TextMessage in UTF-8, and the bytes of a BytesMessage or an ObjectMessage. An
// ObjectMessage that its client encodes with AMQP's types is unfit, unless the object is a string or binary.
//
// Artemis 2.55.0 fails to dead-letter a large message that has only a body and no other section, and logs AMQ222053. A
// message is large from amqpMinLargeMessageSize, which is 100 KiB by default.
package amqp
