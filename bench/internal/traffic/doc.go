// Package traffic runs the workloads of ordinary applications against a cluster that speaks AMQP 0-9-1. Every worker
// has a connection of its own, and the connections go to the nodes in turn. Durable queues are quorum queues, messages
// are persistent, and the size of each body is drawn from a range.
//
// bench traffic runs them with amqp091-go, on three nodes of weida and three of RabbitMQ with its default settings. A
// second cluster of RabbitMQ has TLS between its nodes. All clusters stay up, and take turns. Durable queues are quorum
// queues, and messages are persistent. Each client has its own connection, and the connections go to the nodes in turn,
// so most are forwarded to a leader. Bodies have 60 to 450 random bytes unless the table says otherwise.
//
//   - confirm-each, publishers-500: 1 or 500 publishers each wait for a confirm before the next message.
//   - bodies-100KB, bodies-8MB: The same with 16 publishers of 75 to 125 KB, and 100 of 7.6 to 8.4 MB.
//   - prefetch-1, workers-50: 1 or 50 workers with a prefetch count of 1 acknowledge each message of a backlog.
//   - workers-2000, workers-10000: The same with a fleet. The last one also reports the nodes' peak memory.
//   - backlog: Three workers with a prefetch count of 300 take 200,000 messages of 200 to 1,800 bytes.
//   - get: One client repeats basic.get and basic.ack.
//   - steady: The time from a publish to its delivery, at 1,000 messages a second.
//   - rpc, rpc-new-queue, rpc-direct: One caller waits for each reply: in one temporary queue, in a new one for each
//     call, or with a new consumer of direct reply-to for each call.
//   - connect-publish: Eight clients connect, declare the queue, publish one message and disconnect.
//   - declare-100: 100 clients each declare a new durable queue at the same time.
//   - fanout-50, broadcast-200: 50 durable or 200 temporary queues are bound one by one, and get 100,000 copies.
package traffic
