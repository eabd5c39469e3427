// Package sessiontest runs random AMQP sessions under faults, on three real nodes in virtual time. It has only tests.
//
// # Events and their promises
//
//   - a quota or a rate holds a client, which exits or renews its token: Its messages are stored, and a renewed
//     connection stays.
//   - a node or a link is cut off for up to 10 s: No connection ends, no open delivery returns, and exclusive queues
//     and requesters get all copies.
//   - a longer cut, or a restart of the publisher's node during one: They get all confirmed copies, or their connection
//     ends.
//   - subscribers of a hashing, alternate or delayed exchange come, are killed, or pause with their node: The bindings
//     of its due time route each message, and a key stays with its subscriber.
//   - a token or a password ends, an operator closes a connection, or one node or all stop: No message uses an attempt,
//     and no maximum length drops one.
//
// A seed does not fix the order of goroutines, so a failure prints its history. TestManySessions runs for -duration,
// and the long tier checks that it finds known bugs.
package sessiontest
