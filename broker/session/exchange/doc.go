// Package exchange publishes the messages that a node receives for exchanges. It routes each message by the node's own
// registry, and sends one copy to each queue as a client of the node.
//
// A message takes this path:
//
//  1. Publisher.Route, or a Sender, finds its queues, and checks the request against the offer of each.
//  2. Message.Send appends one copy to the backlog of each target.
//  3. Each target has a goroutine and a producer of its own, so a queue that does not answer stops no other.
//  4. The result of the last copy completes the message.
//
// # Invariants
//
//   - A node routes by its registry for at most RoutesAge after it has compared that with the control leader's, unless
//     it cannot reach that leader (follower.go, outdated.go).
//   - A copy for an exclusive queue is confirmed only if that queue has stored it, or if the control log has a note
//     that names the queue (keeper.go). If the copy is then given up, the queue's connection is closed.
//   - A copy never overtakes one that was confirmed before its own connection began to publish, on any node (order.go).
//
// backlog.go has the limits for a queue that does not answer. docs/internals/design.md gives the reasons for the
// design.
package exchange
