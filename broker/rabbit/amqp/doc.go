// Package amqp is a node's AMQP 0-9-1 listener. It is a Go client of its own node, and acts on behalf of each client
// that logs in. The node forwards the streams to the queue's leader, so any node serves any queue.
//
// One goroutine reads each connection, and calls a method of channel for each AMQP method. These calls and the hooks
// that end a channel or a connection hold connection.turn, so they never run at the same time. Frames may be sent from
// any goroutine, and sending never blocks.
//
// Only the present message of a connection ever waits, and no input outlives its connection. A connection that ends has
// either had its messages stored, or appears in the status.
//
// # Where to begin
//
// docs/reference/amqp.md has the rules for users. channel.dispatch passes each method to its part, and lists what the
// methods cost. Each of these files has the timers and the rare cases of its topic:
//
//	publish.go, confirm.go, transaction.go  publishes and their outcomes
//	debt.go, publish_quota.go, hold.go      publishers beyond a quota or a rate
//	consume.go, deliver.go, settle.go       consumers; package credit has the prefetch counts
//	room.go                                 queues that drop the messages for which no consumer has credit
//	read.go, read_position.go               readers of a history
//	lifetime.go, exclusive.go, missed.go    temporary queues
//	replyto.go, replywaiting.go             direct reply-to
//	stop.go, spare.go                       the end of a connection or of the node
package amqp
