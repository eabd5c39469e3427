// Package client is for users who publish, consume and read in Go. It owns a program's connections, finds each queue's
// leader, and reopens lost streams.
//
// This folder has only the Go client, and its tests in clienttest. Package session is the node's side of the protocol.
//
// # Overview
//
// Connect connects from a context file. Client.Publish then stores one message, and Client.Work runs a handler for the
// messages of a queue. The directory examples has a complete program for each. The package builds for Linux, macOS and
// Windows.
//
// Dial connects with the client's key to nodes whose keys it trusts. A Producer publishes to one queue: Publish waits
// for a message's Result, and Send passes it to a callback. The Result's Outcome is ok (with Evidence), refused,
// below_request or indeterminate. ExchangeProducer and PublishToExchange publish to the queues of an exchange. Their
// outcome can also be partial: some queues have stored the message, and the others have refused it.
//
// A Consumer receives Deliveries, each of which is settled by Accept, Release or Reject. It keeps its open deliveries
// through a change of leader, and when it is closed, the messages that it has fetched ahead return to the queue without
// using an attempt. Receive takes messages without a lasting stream, and Settle settles them later, from any
// connection.
//
// A Message can have headers, a delay and a time to live. Delivery.ReleaseAfter delays the next attempt, and
// Delivery.Extend moves the queue's ack timeout.
//
// Inventory, Export and ExportMessages read a queue for a backup.
//
// Peek reads messages without taking them, and Purge empties a queue. Unsubscribe and Retire delete a subscription
// and a producer id. An administrator creates queues; publishing and consuming never do. docs/write-a-program.md
// shows how to use this module from another.
//
// # Guarantees
//
//   - Every message that Send took gets exactly one Result. An indeterminate message is never reported as refused,
//     nor the reverse. A refused retry is indeterminate, unless the refusal shows that no attempt stored the message.
//   - A Producer with an ID resends unanswered messages in order, with the same sequences, and no message is stored
//     twice. After a change of leader, a Producer without an ID resends what was refused, and what has an
//     idempotency key.
//   - Evidence is what the broker achieved. The outcome is ok only if it covers the request. A broker that confirms
//     less, or answers twice, violates the protocol, and the stream ends.
//   - A delivery's body is checked against its digest before its last byte is returned.
//   - Windows bound the memory. A large body is streamed.
//
// # Concurrency
//
// Client, Producer and Consumer are safe for concurrent use. Messages are ordered by their calls to Send. One
// goroutine at a time may iterate over a Consumer's Deliveries. The producer's goroutine calls the done callbacks one
// at a time, before it frees the message's slot in the window. A callback must not block, or call Send, Flush or Close.
//
// # Lifecycle
//
// Close the producers and consumers, then the Client. The next request replaces a connection that has ended. A
// Producer with an ID and a Consumer also reconnect by themselves, within their timeout.
//
// # Errors
//
// The broker's errors are *wire.Error; wire.Codes says what each Code means for the data and what to do. Connecting
// fails with *endpoint.UnreachableError or *endpoint.UntrustedError. *LostError means that a connection ended in use
// and was not replaced, and *ProtocolError that the broker violated the protocol. Calls also return ErrClosed and
// ctx's error. A Producer or Consumer that has ended stays ended; open another one.
//
// docs/internals/client-protocol.md specifies the protocol.
package client
